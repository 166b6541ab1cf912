//! [`Drift`]: the clock of one machine or server.

use std::time::Duration;

use tairlock_core::time::Timestamp;

use super::executor::now;

/// The reading of every clock at the start of a run, in nanoseconds since 1970: 2026-01-01 in UTC.
const ORIGIN: i128 = 1_767_225_600_000_000_000;
const MILLION: i128 = 1_000_000;

/// The errors of a clock. The default shows the true time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Drift {
    /// The error of its rate, in millionths.
    pub ppm: i32,
    /// The milliseconds by which it was set forward.
    pub step_ms: i32,
}

impl Drift {
    /// Returns what the clock shows now.
    #[must_use]
    pub fn now(self) -> Timestamp {
        self.at(now())
    }

    /// Returns what the clock shows at the true `time`.
    #[must_use]
    pub const fn at(self, time: Duration) -> Timestamp {
        let elapsed = time.as_nanos() as i128 * self.rate() / MILLION;
        Timestamp::from_nanos((self.start() + elapsed) as u64)
    }

    /// Returns the true time at which the clock shows `at`.
    #[must_use]
    pub fn when(self, at: Timestamp) -> Duration {
        let elapsed = at.since(Timestamp::default()).as_nanos() as i128 - self.start();
        Duration::from_nanos(((elapsed.max(0) * MILLION + self.rate() - 1) / self.rate()) as u64)
    }

    const fn rate(self) -> i128 {
        MILLION + self.ppm as i128
    }

    const fn start(self) -> i128 {
        ORIGIN + self.step_ms as i128 * MILLION
    }
}
