//! [`Throttle`]: limits the reads that invalidations cause.

use std::time::Duration;

use crate::time::Timestamp;

/// The number of invalidations that are followed at once, and the time after which one more is. A server whose tracking table is
/// full answers each read with an invalidation.
const BURST: u32 = 8;
const INTERVAL: Duration = Duration::from_millis(100);

/// A token bucket of [`BURST`] tokens, which gains one in each [`INTERVAL`].
#[derive(Debug, Default)]
pub(super) struct Throttle {
    full_at: Timestamp,
}

impl Throttle {
    /// Returns the time until there is a token.
    pub(super) fn delay(&self, now: Timestamp) -> Duration {
        self.full_at.since(now).saturating_sub(INTERVAL * (BURST - 1))
    }

    pub(super) fn try_take(&mut self, now: Timestamp) -> bool {
        let has_token = self.delay(now).is_zero();
        if has_token {
            self.full_at = self.full_at.max(now) + INTERVAL;
        }
        has_token
    }
}
