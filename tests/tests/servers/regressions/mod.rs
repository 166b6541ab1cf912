//! Faults that a hunt has found on real servers: one file each, named by its symptom.

mod acquire_fails_with_listener_error;
// The feature brings tokio's signal handlers.
#[cfg(all(feature = "http", target_os = "linux"))]
mod call_interrupted_by_child_process;
mod call_waits_for_each_release;
mod candidates_quit_after_brief_error;
mod confirmation_stopped_by_side_command;
mod cut_reply_taken_for_another_protocol;
mod extension_returns_late;
mod lasting_error_after_limit_of_clients;
mod lease_lost_beside_open_connection;
#[cfg(feature = "tokio")]
mod lease_without_its_thread;
mod lock_kept_by_unpolled_waiter;
#[cfg(feature = "tokio")]
mod no_time_for_a_reply;
mod open_connection_left_unused;
mod opening_misled_by_brief_error;
mod oversized_update_sent_again_and_again;
mod permit_granted_but_not_stored;
mod places_lost_without_publish;
mod renewal_overwrites_another_key;
mod resize_undone_by_late_release;
mod script_never_sent;
#[cfg(all(feature = "tls", feature = "tokio"))]
mod silent_port_gets_no_remedy;
mod update_lost_after_failover;
mod update_starved_by_nearer_client;
mod value_of_another_kind_blames_command_set;
mod waiters_passed_by_later_callers;
mod write_reported_as_not_executed;
