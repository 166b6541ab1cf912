//! [`BackgroundWaits`]: when a client waits for the replicas in the background.

use super::{POLL_INTERVAL, remembered::Remembered};
use crate::time::Timestamp;

/// The number of waits in a row without evidence, after which the task ends until the next write.
const MAX_FAILURES: u8 = 3;

/// The next step of the background task of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundStep {
    /// It runs a wait [in the background](super::ReplicaWait::move_to_background).
    Wait,
    /// It asks again at this time.
    Sleep(Timestamp),
}

/// While a grace timer runs, the client sends one wait a second, because time that nobody watches
/// may not count. While it writes, it also counts replicas that are hidden or outnumber the timers.
#[derive(Debug, Default)]
pub(super) struct BackgroundWaits {
    has_task: bool,
    is_count_requested: bool,
    /// The earliest time of the next wait.
    next: Timestamp,
    failures: u8,
}

impl BackgroundWaits {
    /// Records a write at `now`, and returns whether the driver must start the task.
    pub(super) fn on_write(&mut self, number: &Remembered, now: Timestamp) -> bool {
        self.is_count_requested |=
            now >= self.next && number.accepted().is_some() && number.uncounted().is_some();
        let is_needed = self.is_count_requested || number.misses_replica();
        is_needed && !std::mem::replace(&mut self.has_task, true)
    }

    /// Records that a caller's wait has done the work of a watch, which would take its connection.
    pub(super) fn on_watched(&mut self, now: Timestamp) {
        self.next = now + POLL_INTERVAL * 2;
    }

    /// Records that a wait in the background has brought evidence.
    pub(super) const fn on_evidence(&mut self) {
        self.failures = 0;
    }

    /// Returns the task's next step. With `None`, the task ends.
    pub(super) fn next(&mut self, number: &Remembered, now: Timestamp) -> Option<BackgroundStep> {
        let is_needed = std::mem::take(&mut self.is_count_requested) || number.misses_replica();
        if !is_needed || self.failures >= MAX_FAILURES {
            (self.has_task, self.failures) = (false, 0);
            return None;
        }
        if now < self.next {
            return Some(BackgroundStep::Sleep(self.next));
        }
        self.next = now + POLL_INTERVAL;
        self.failures += 1;
        Some(BackgroundStep::Wait)
    }
}
