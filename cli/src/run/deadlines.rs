//! The times at which a command is ended unless its lease is renewed before.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tairlock::Lease;
use tairlock_core::time::Timestamp;

/// The times of the signals. The processes of one machine share the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(from = "[u64; 3]", into = "[u64; 3]")]
pub(super) struct Deadlines {
    /// The time of SIGTERM.
    pub(super) terminate_at: Timestamp,
    /// The time of SIGKILL.
    pub(super) kill_at: Timestamp,
    /// The end of the lease.
    pub(super) valid_until: Timestamp,
}

impl Deadlines {
    /// Plans the end of a command under `lease`.
    ///
    /// A tenth of the TTL is left for processes to end after SIGKILL, because another client may hold the lock after that.
    pub(super) fn new(lease: &Lease, ttl: Duration, kill_after: Duration) -> Self {
        let valid_until = lease.valid_until();
        let kill_at = valid_until - ttl / 10;
        Self { terminate_at: kill_at - kill_after.min(ttl / 5), kill_at, valid_until }
    }

    /// Returns the time at which the watchdog has failed to do its work.
    pub(super) fn overdue_at(&self) -> Timestamp {
        self.kill_at + self.valid_until.since(self.kill_at) / 2
    }
}

impl From<[u64; 3]> for Deadlines {
    fn from(nanos: [u64; 3]) -> Self {
        let [terminate_at, kill_at, valid_until] = nanos.map(Timestamp::from_nanos);
        Self { terminate_at, kill_at, valid_until }
    }
}

impl From<Deadlines> for [u64; 3] {
    fn from(Deadlines { terminate_at, kill_at, valid_until }: Deadlines) -> Self {
        let nanos = |time: Timestamp| time.since(Timestamp::default()).as_nanos();
        [terminate_at, kill_at, valid_until]
            .map(|time| u64::try_from(nanos(time)).unwrap_or(u64::MAX))
    }
}
