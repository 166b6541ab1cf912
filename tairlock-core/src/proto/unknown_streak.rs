//! [`UnknownStreak`]: the time for which one call retries error replies that tairlock does not know.

use std::time::Duration;

use crate::{BackendError, time::Timestamp};

/// The time after which unknown replies count as lasting, so that even an endless wait reports them.
const LIMIT: Duration = Duration::from_secs(10);

/// The unknown replies that a call has got in a row.
///
/// Their words may mean a switchover of two seconds, or a command that will never work. Only time tells which.
#[derive(Debug, Default)]
pub struct UnknownStreak {
    since: Option<Timestamp>,
}

impl UnknownStreak {
    /// Records the `error` of an attempt. Returns whether it is an unknown reply that has lasted for too long.
    pub(crate) fn has_lasted(&mut self, error: &BackendError, now: Timestamp) -> bool {
        if !error.has_unknown_cause() {
            self.end();
            return false;
        }
        now >= *self.since.get_or_insert(now) + LIMIT
    }

    /// Records the `error` of an attempt. Returns whether a caller that has time left tries again.
    pub fn allows_retry(&mut self, error: &BackendError, now: Timestamp) -> bool {
        !self.has_lasted(error, now) && error.may_pass()
    }

    /// Records an attempt with any other outcome.
    pub(crate) const fn end(&mut self) {
        self.since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_streak_lasts() {
        let mut streak = UnknownStreak::default();
        for (code, millis, has_lasted) in [
            ("NEW", 0, false),
            ("LOADING", 20_000, false),
            ("NEW", 30_000, false),
            ("OTHER", 39_999, false),
            ("NEW", 40_000, true),
        ] {
            let now = Timestamp::default() + Duration::from_millis(millis);
            let error = BackendError::from_server(code, "words");
            assert_eq!(streak.has_lasted(&error, now), has_lasted, "{millis} ms");
        }
    }
}
