//! The options of `#[distributed_lock]`, in one table.
//!
//! A new option is a row here. Unless it is a setter of `Lock`, it is also used in `expand.rs`.

use super::values::{
    AdoptPermits, ConfirmOption, Flag, Keys, Lease, MaxHold, MinHold, Mode, OnBusy, OnLost,
    PermitCount, PollInterval, Ttl, Wait, When,
};
use crate::syntax::{
    key_template::Key,
    on_cancel::OnCancel,
    option_table::option_table,
    option_values::{Crate, Name, OrElse, Using},
};

option_table! {
    "an option is `name = value`; the lock's name is an option too: `key = \"order:{order_id}\"`";
    // name                value          an example                               also known as
    "key"       key:       Key,           "key = \"order:{order_id}\"",            ["id", "resource", "lock"];
    "keys"      keys:      Keys,          "keys = [\"from:{from}\", \"to:{to}\"]", ["locks", "multi", "resources"];
    "mode"      mode:      Mode,          "mode = read",                           ["read", "write", "shared", "exclusive", "rw", "access"];
    "permits"   permits:   PermitCount,   "permits = 3",                           ["semaphore", "permit", "concurrency", "max_concurrent", "parallel"];
    "adopt_permits" adopt_permits: AdoptPermits, "adopt_permits = true",           ["adopt", "accept_permits"];
    "ttl"       ttl:       Ttl,           "ttl = 30",                              ["lease_time", "expire", "expiry", "expires", "duration", "px", "ex"];
    "wait"      wait:      Wait,          "wait = \"500ms\"",                      ["timeout", "wait_time", "acquire_timeout", "max_wait"];
    "renew"     renew:     Flag,          "renew = false",                         ["renewal", "extend", "watchdog", "keep_alive"];
    "max_hold"  max_hold:  MaxHold,       "max_hold = \"5m\"",                     ["max_time", "limit", "at_most", "lock_at_most_for"];
    "min_hold"  min_hold:  MinHold,       "min_hold = \"30s\"",                    ["min_time", "at_least", "lock_at_least_for"];
    "fence"     fence:     Flag,          "fence = true",                          ["fencing", "fencing_token"];
    "confirm"   confirm:   ConfirmOption, "confirm = Confirm::connected_of(2)",        ["replicas", "sync", "replicated", "durable", "wait_replicas"];
    "fair"      fair:      Flag,          "fair = false",                          ["fairness", "queue", "fifo"];
    "poll_interval" poll_interval: PollInterval, "poll_interval = \"100ms\"",      ["poll", "interval", "retry_delay", "retry_interval", "sleep"];
    "reentrant" reentrant: Flag,          "reentrant = true",                      ["recursive", "nested", "reentry"];
    "name"      name:      Name,          "name = \"settlement\"",                 ["label", "span", "metric"];
    "when"      when:      When,          "when = amount > 100",                   ["condition", "only_if", "unless", "if"];
    "on_busy"   on_busy:   OnBusy,        "on_busy = skip",                        ["skip", "if_busy", "skip_if_busy"];
    "on_lost"   on_lost:   OnLost,        "on_lost = finish",                      ["if_lost", "on_loss", "cancel"];
    "on_cancel" on_cancel: OnCancel,      "on_cancel = finish",                    ["on_drop", "shield", "spawn", "detach"];
    "using"     using:     Using,         "using = self.client",                   ["client", "with", "on", "pool", "connection"];
    "lease"     lease:     Lease,         "lease = lease",                         ["guard", "handle"];
    "or_else"   or_else:   OrElse,        "or_else = |error| Outcome::Busy",       ["on_error", "fallback", "default", "otherwise"];
    "crate"     krate:     Crate,         "crate = my_crate::tairlock",            ["crate_path", "path"];
}

impl Options {
    pub(crate) fn finishes_on_cancel(&self) -> bool {
        self.finish().is_some()
    }

    /// Returns `on_cancel`, if it lets the body finish.
    pub(crate) fn finish(&self) -> Option<&OnCancel> {
        self.on_cancel.as_ref().map(|provided| &provided.value).filter(|value| value.finish)
    }
}
