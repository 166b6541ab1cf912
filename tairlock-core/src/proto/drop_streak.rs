//! [`DropStreak`]: the guards that one thread drops in a row, each of which would cost a round trip.

use std::time::Duration;

use crate::time::Timestamp;

/// The number of round trips that a thread makes in a row.
const MAX_ROUND_TRIPS: u32 = 100;
/// The longest time between two drops of a row. A thread that works in between needs more.
const MAX_GAP: Duration = Duration::from_micros(50);

/// The guards that a thread of blocking code drops in a row.
///
/// A dropped guard waits for its release. A thread that drops thousands of guards leaves most of the releases to the lease
/// manager, which sends them in batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DropStreak {
    count: u32,
    ended_at: Timestamp,
}

impl DropStreak {
    /// Creates the streak of a thread that has dropped no guard since its last acquire.
    #[must_use]
    pub(crate) const fn new() -> Self {
        Self { count: 0, ended_at: Timestamp::from_nanos(0) }
    }

    /// Begins a drop, and returns whether it waits for its release.
    pub(crate) fn begin(&mut self, now: Timestamp) -> bool {
        let is_next = now.since(self.ended_at) <= MAX_GAP;
        self.count = if is_next { self.count.saturating_add(1) } else { 1 };
        self.count <= MAX_ROUND_TRIPS
    }

    /// Ends the drop.
    pub(crate) const fn end(&mut self, now: Timestamp) {
        self.ended_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 1,000 drops wait for their release, with `gap` between them.
    fn waiting(gap: Duration) -> usize {
        let (mut streak, mut now) = (DropStreak::new(), Timestamp::from_nanos(1 << 40));
        let mut drops = || {
            now = now + gap;
            let waits = streak.begin(now);
            now = now + Duration::from_millis(1);
            streak.end(now);
            waits
        };
        (0..1_000).filter(|_| drops()).count()
    }

    #[test]
    fn many_guards_in_a_row_wait_for_a_few_releases() {
        assert_eq!(waiting(Duration::from_micros(1)), 100);
        assert_eq!(waiting(Duration::from_micros(100)), 1_000);
    }
}
