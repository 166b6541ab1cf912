//! [`Patience`]: the time for which a write that the primary has executed keeps waiting for replicas.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use crate::{Confirm, time::Timestamp};

/// The permission to wait for replicas beyond the default timeout of a [`Confirm`].
///
/// Only the connection that has written a value knows that the write was executed. Once it stops
/// waiting, a read must find the write's mark, which a TairString lacks and a later write replaces.
#[derive(Clone, Debug)]
pub struct Patience {
    until: Timestamp,
    /// The time that is added once the primary has executed the write.
    extra: Duration,
    deadline: Timestamp,
    caller: Weak<()>,
}

impl Patience {
    /// Returns the patience of a write that is sent `now`, and whose call ends at `deadline`. It
    /// also ends when `caller` is dropped. A timeout that the user has stated is never exceeded.
    pub(crate) fn new(
        confirm: Confirm,
        caller: &Arc<()>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Option<Self> {
        // After a failover, the last quarter is needed to read the value on the new primary.
        let time = deadline.since(now) / 4 * 3;
        (!confirm.has_timeout() && time > confirm.effective_timeout()).then(|| Self {
            until: now + time,
            extra: Duration::ZERO,
            deadline,
            caller: Arc::downgrade(caller),
        })
    }

    /// Gives a write that the primary has executed this `extra` time, for the end of a pause.
    pub(crate) fn beyond(self, extra: Duration) -> Self {
        Self { extra, ..self }
    }

    /// Returns the end of the call.
    pub(crate) const fn deadline(&self) -> Timestamp {
        self.deadline
    }

    /// Returns the time that is left at `now`, by the client's clock.
    pub(crate) fn left(&self, now: Timestamp) -> Duration {
        if self.caller.strong_count() == 0 {
            Duration::ZERO
        } else {
            (self.until + self.extra).since(now)
        }
    }

    /// As [`left`](Self::left), within the time of the call. A write that is held back has only
    /// that, and fails without an effect, so that calls do not pile up in a pause.
    pub(crate) fn left_in_call(&self, now: Timestamp) -> Duration {
        self.left(now).saturating_sub(self.extra)
    }
}
