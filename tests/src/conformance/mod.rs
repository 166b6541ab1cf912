//! The conformance suite: cases that every server and every driver passes, each written once.

mod acquire;
mod capability;
mod config;
mod contention;
mod elections;
mod fences;
mod hold_limits;
mod inspect;
mod loss;
mod once;
mod passing_on;
mod permit_turns;
mod permits;
mod several;
mod transactions;
mod values;
mod versions;
mod ways;

pub use self::capability::Capability;
use crate::{
    LONG_TIMEOUT,
    driver::{Config, Driver, ElectionOptions, LockOptions, TestClient, TestGuard, ValueOptions},
    targets::ROUND_TRIPS,
    test_server::TestServer,
};

/// The shortest TTL in milliseconds. A reply has a third of it, which must be enough on a busy machine.
const SHORTEST_TTL: u64 = 2_400;

/// The shortest TTL on a quorum, where a member has only a ninth of it for its vote.
const QUORUM_TTL: u64 = 4_800;

/// The shortest TTL at a distance, in milliseconds: what the guide asks for at a round trip of 150 ms.
const DISTANT_TTL: u64 = 3_600;

/// The context of a case: a server, a driver, and a key prefix that no other trial uses.
#[derive(Clone, Copy)]
#[allow(missing_debug_implementations, reason = "a driver has nothing to show")]
pub struct Context<'a> {
    /// The server under test.
    pub test_server: &'a TestServer,
    /// The driver under test.
    pub driver: &'a dyn Driver,
    /// The prefix of every key of this trial.
    pub name: &'a str,
}

impl Context<'_> {
    /// A new client, with long timeouts and everything else at its default.
    #[must_use]
    pub fn client(&self) -> Box<dyn TestClient> {
        self.client_with(&Config::default())
    }

    /// A new client.
    #[must_use]
    pub fn client_with(&self, config: &Config) -> Box<dyn TestClient> {
        let limit = Some(LONG_TIMEOUT);
        let (response, connect) = (config.response.or(limit), config.connect.or(limit));
        self.driver
            .client(self.test_server, &Config { response, connect, ..config.clone() })
            .unwrap_or_else(|error| panic!("connecting: {error}"))
    }

    /// This trial's key called `key`.
    #[must_use]
    pub fn key(&self, key: impl AsRef<[u8]>) -> Vec<u8> {
        self.recorded([self.name.as_bytes(), b":", key.as_ref()].concat())
    }

    /// Returns `key`, which a user's server deletes after the case. Every key must pass here.
    fn recorded(&self, key: Vec<u8>) -> Vec<u8> {
        if let TestServer::Own(own) = self.test_server {
            own.record(&key);
        }
        key
    }

    /// Returns the name of `key` in leases and errors. On a user's server, clients have a prefix.
    fn stored(&self, key: &[u8]) -> Vec<u8> {
        if let TestServer::Own(own) = self.test_server { own.stored(key) } else { key.to_vec() }
    }

    /// A TTL of at least so many milliseconds, for a case that waits for a renewal or an expiry.
    #[must_use]
    pub fn ttl(&self, ms: u64) -> u64 {
        if self.test_server.is_quorum() {
            return ms.max(QUORUM_TTL);
        }
        let is_near = self.test_server.round_trip() < ROUND_TRIPS[0] / 2;
        ms.max(if is_near { SHORTEST_TTL } else { DISTANT_TTL })
    }

    /// Whether a proxy delays the server's replies, or the server is a user's.
    #[must_use]
    pub fn is_distant(&self) -> bool {
        !self.test_server.round_trip().is_zero()
    }

    /// The number of rounds of a loop; an eighth of `count` at a distance, where each one takes hundreds of times as long.
    #[must_use]
    pub fn rounds(&self, count: u32) -> u32 {
        if self.is_distant() { count.div_ceil(8) } else { count }
    }

    /// A request for this trial's key called `key`.
    #[must_use]
    pub fn options(&self, key: &str) -> LockOptions {
        LockOptions::new(self.key(key))
    }

    /// This trial's election called `name`.
    #[must_use]
    pub fn election(&self, name: &str) -> ElectionOptions {
        ElectionOptions::new(self.key(name))
    }

    /// This trial's value called `key`.
    #[must_use]
    pub fn value_options(&self, key: &str) -> ValueOptions {
        ValueOptions::new(self.key(key))
    }
}

/// Takes a lock that is free.
fn take(client: &dyn TestClient, options: &LockOptions) -> Box<dyn TestGuard> {
    client.acquire(options).unwrap_or_else(|error| panic!("a free lock: {error}"))
}

/// Runs `call` on a thread of its own: a body runs inside its driver's executor, and in the scope of its lock.
fn elsewhere<T: Send>(call: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(call).join().expect("no panic"))
}

/// Asserts that the lock is busy.
#[track_caller]
fn assert_busy(client: &dyn TestClient, options: &LockOptions) {
    match client.try_acquire(options) {
        Ok(None) => {}
        Ok(Some(_)) => panic!("granted although it is held"),
        Err(error) => panic!("busy is no error: {error}"),
    }
}

/// A case of the suite, which panics if it fails.
pub type Case = fn(Context<'_>);

/// The cases of locks, by name.
const LOCK_CASES: &[(&str, Case)] = &[
    ("one holder at a time", acquire::one_holder_at_a_time),
    ("busy lock is no error", acquire::busy_lock_is_no_error),
    ("release reports its outcome", acquire::release_reports_its_outcome),
    ("dropped guard releases", acquire::dropped_guard_releases),
    ("every key expires", acquire::every_key_expires),
    ("lease is renewed while its guard lives", acquire::lease_is_renewed_while_its_guard_lives),
    ("validity is shorter than the ttl", acquire::validity_is_shorter_than_the_ttl),
    ("any bytes are a valid key", acquire::any_bytes_are_a_valid_key),
    ("prefix and label are stored", acquire::prefix_and_label_are_stored),
    ("panic releases", acquire::panic_releases),
    ("close releases all and grants nothing", acquire::close_releases_all_and_grants_nothing),
    ("unrenewed lease expires", loss::unrenewed_lease_expires),
    ("other holders lock is never released", loss::other_holders_lock_is_never_released),
    ("other holders lock is never renewed", loss::other_holders_lock_is_never_renewed),
    ("renewal never creates a key", loss::renewal_never_creates_a_key),
    ("extension outlives the ttl", passing_on::extension_outlives_the_ttl),
    ("detached lease is resumed once", passing_on::detached_lease_is_resumed_once),
    ("detached lease ends with its ttl", passing_on::detached_lease_ends_with_its_ttl),
    ("several locks are all held or none", several::several_locks_are_all_held_or_none),
    ("loss of one of several locks is reported", several::loss_of_one_of_several_locks_is_reported),
    (
        "several locks in any order do not deadlock",
        several::several_locks_in_any_order_do_not_deadlock,
    ),
    ("lease is found by its key without prefix", several::lease_is_found_by_its_key_without_prefix),
    ("overlong prefix is refused", config::overlong_prefix_is_refused),
    ("extension ends with max hold on the server", hold_limits::extension_ends_with_max_hold),
    ("retained key is served to a local waiter", hold_limits::retained_key_is_served_locally),
    ("foreign type is an error", config::foreign_type_is_an_error),
    ("invalid ttl and key are refused", config::invalid_ttl_and_key_are_refused),
    ("max hold ends a stuck lease", hold_limits::max_hold_ends_a_stuck_lease),
    (
        "unrenewed lease expires before max hold",
        hold_limits::unrenewed_lease_expires_before_max_hold,
    ),
    (
        "early release retains the key for min hold",
        hold_limits::early_release_retains_the_key_for_min_hold,
    ),
    (
        "early drop retains the key for min hold",
        hold_limits::early_drop_retains_the_key_for_min_hold,
    ),
    ("release after min hold frees the key", hold_limits::release_after_min_hold_frees_the_key),
    ("lost lease is not retained", hold_limits::lost_lease_is_not_retained),
    ("invalid hold limits are refused", hold_limits::invalid_hold_limits_are_refused),
    ("waiter is served when the lock is free", contention::waiter_is_served_when_the_lock_is_free),
    ("local waiters are served in order", contention::local_waiters_are_served_in_order),
    ("wait ends at its timeout", contention::wait_ends_at_its_timeout),
    ("waiter of another client is served", contention::waiter_of_another_client_is_served),
    ("close ends the waits", contention::close_ends_the_waits),
];

/// The cases of operations that need a single server, which a quorum refuses.
const SINGLE_SERVER_CASES: &[(&str, Case)] = &[
    ("fences increase", fences::fences_increase),
    ("fence is issued only on request", fences::fence_is_issued_only_on_request),
    ("fenced lock excludes and is renewed", fences::fenced_lock_excludes_and_is_renewed),
    ("fence record expires", fences::fence_record_expires),
    ("fence record lasts for its retention", fences::fence_record_lasts_for_its_retention),
    (
        "handed over fence has the waiter's retention",
        fences::handed_over_fence_has_the_waiters_retention,
    ),
    ("stale fence is refused", fences::stale_fence_is_refused),
    ("fences are compared numerically", fences::fences_are_compared_numerically),
    ("foreign type is no fenced value", fences::foreign_type_is_no_fenced_value),
    ("invalid fence record is refused", fences::invalid_fence_record_is_refused),
    ("candidates lead one after the other", elections::candidates_lead_one_after_the_other),
    ("removed leader loses its term", elections::removed_leader_loses_its_term),
    ("observers see each leader", elections::observers_see_each_leader),
    ("invalid payload is refused", elections::invalid_payload_is_refused),
    ("inspect shows the holder", inspect::inspect_shows_the_holder),
    ("inspect shows a foreign value", inspect::inspect_shows_a_foreign_value),
    ("waiting clients are counted", inspect::waiting_clients_are_counted),
    (
        "status shows holders and waiters in order",
        inspect::status_shows_holders_and_waiters_in_order,
    ),
    ("release of one holder spares the next", inspect::release_of_one_holder_spares_the_next),
    ("release of one holder spares the others", inspect::release_of_one_holder_spares_the_others),
    ("force release ends the lease", inspect::force_release_ends_the_lease),
    (
        "inspect and force release refuse foreign types",
        inspect::inspect_and_force_release_refuse_foreign_types,
    ),
    (
        "foreign change is noticed before the renewal",
        loss::foreign_change_is_noticed_before_the_renewal,
    ),
    ("foreign release frees local waiters", contention::foreign_release_frees_local_waiters),
    ("readers exclude writers and no readers", permits::readers_exclude_writers_and_no_readers),
    ("waiting writer is not passed by readers", permits::waiting_writer_is_not_passed_by_readers),
    ("semaphore grants all its permits", permits::semaphore_grants_all_its_permits),
    (
        "permits of the dead are free after their ttl",
        permits::permits_of_the_dead_are_free_after_their_ttl,
    ),
    ("key is one kind of lock", permits::key_is_one_kind_of_lock),
    ("release finds another kind of lock", permits::release_finds_another_kind_of_lock),
    ("writer becomes a reader without a gap", permits::writer_becomes_a_reader_without_a_gap),
    ("resized semaphore hands its permits over", permits::resized_semaphore_hands_its_permits_over),
    (
        "permits have holders fences and hold limits",
        permits::permits_have_holders_fences_and_hold_limits,
    ),
    (
        "writer waits for the last of several readers",
        permit_turns::writer_waits_for_the_last_of_several_readers,
    ),
    (
        "readers are admitted when a writer expires",
        permit_turns::readers_are_admitted_when_a_writer_expires,
    ),
    ("holders end each with its own ttl", permit_turns::holders_end_each_with_its_own_ttl),
    ("dead reader ends beside a live one", permit_turns::dead_reader_ends_beside_a_live_one),
    (
        "large request is served by single releases",
        permit_turns::large_request_is_served_by_single_releases,
    ),
    ("limit is reached under load", permit_turns::limit_is_reached_under_load),
    ("lowered limit admits nobody above it", permit_turns::lowered_limit_admits_nobody_above_it),
    (
        "adopting caller accepts the number in use",
        permit_turns::adopting_caller_accepts_the_number_in_use,
    ),
    ("detached permits are resumed once", passing_on::detached_permits_are_resumed_once),
    ("locks of all kinds are acquired together", several::locks_of_all_kinds_are_acquired_together),
    ("key of several locks has one mode", several::key_of_several_locks_has_one_mode),
    ("repeated lock has the fence of either", several::repeated_lock_has_the_fence_of_either),
    (
        "several values are created changed and removed together",
        transactions::are_created_changed_and_removed_together,
    ),
    ("several values have an expiry each", transactions::have_an_expiry_each),
    (
        "several values are compared although left alone",
        transactions::are_compared_although_left_alone,
    ),
    ("several values keep their sum at every read", transactions::keep_their_sum_at_every_read),
    ("several values are refused with the cause", transactions::are_refused_with_the_cause),
    ("guarded write needs its lock", transactions::guarded_write_needs_its_lock),
    ("guarded write needs a writer", transactions::guarded_write_needs_a_writer),
    ("once stores its result for keep", once::stores_its_result_for_keep),
    ("once tries again after an error", once::tries_again_after_an_error),
    ("once reports an unknown outcome", once::reports_an_unknown_outcome),
    ("once lists unknown outcomes", once::lists_unknown_outcomes),
    ("once keeps the record of a later run", once::keeps_the_record_of_a_later_run),
    ("once computes a cold key once", once::computes_a_cold_key_once),
    ("no increment is lost", |context| ways::both(context, versions::no_increment_is_lost)),
    ("shared updates end as they would alone", |context| {
        ways::both(context, versions::shared_updates_end_as_they_would_alone)
    }),
    ("no increment is lost to removals", |context| {
        ways::both(context, versions::no_increment_is_lost_to_removals)
    }),
    ("version from before a removal conflicts", |context| {
        ways::both(context, versions::version_from_before_a_removal_conflicts)
    }),
    ("fixed initial version may be reused", |context| {
        ways::both(context, versions::fixed_initial_version_may_be_reused)
    }),
    ("versions are exact at their limits", |context| {
        ways::both(context, versions::versions_are_exact_at_their_limits)
    }),
    ("update ends after max attempts", |context| {
        ways::both(context, versions::update_ends_after_max_attempts)
    }),
    ("any bytes are a valid value", |context| {
        ways::both(context, values::any_bytes_are_a_valid_value)
    }),
    ("undecodable value is left unchanged", |context| {
        ways::both(context, values::undecodable_value_is_left_unchanged)
    }),
    ("foreign type is named in the error", |context| {
        ways::both(context, values::foreign_type_is_named_in_the_error)
    }),
    ("only the chosen calls set an expiry", |context| {
        ways::both(context, values::only_the_chosen_calls_set_an_expiry)
    }),
    ("write sets its expiry", |context| ways::both(context, values::write_sets_its_expiry)),
    ("unchanged or failed update writes nothing", |context| {
        ways::both(context, values::unchanged_or_failed_update_writes_nothing)
    }),
    ("default is stored", |context| ways::both(context, values::default_is_stored)),
    ("body under a lock sees the stored value", |context| {
        ways::both(context, values::body_under_a_lock_sees_the_stored_value)
    }),
    ("single attempt sees the stored value", |context| {
        ways::both(context, values::single_attempt_sees_the_stored_value)
    }),
    ("closed client writes nothing", |context| {
        ways::both(context, values::closed_client_writes_nothing)
    }),
];

/// Returns whether `case` needs only plain locks.
pub(crate) fn is_of_locks(case: &str) -> bool {
    LOCK_CASES.iter().any(|(name, _)| *name == case)
}

/// Returns the cases that apply to `test_server`, by name.
pub fn cases(
    test_server: &TestServer,
) -> impl Iterator<Item = &'static (&'static str, Case)> + use<> {
    let single_server = if test_server.is_quorum() { &[] } else { SINGLE_SERVER_CASES };
    LOCK_CASES.iter().chain(single_server)
}
