//! [`Outage`]: the errors that a long wait hides from its caller, as one report for each run of them.

use std::time::Duration;

use crate::{BackendError, time::Timestamp};

/// The shortest wait whose outages are reported. The caller of a shorter one gets the error soon enough.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// The time for which attempts must fail. A connection that broke while it was idle is no outage.
const GRACE: Duration = Duration::from_secs(1);

/// The state of a wait's current outage.
#[derive(Debug)]
pub(super) enum Outage {
    /// The wait is too short for reports.
    Ignored,
    /// The last attempt was answered.
    None,
    /// Attempts have failed since then.
    Since(Timestamp),
    /// The driver has yet to take the report.
    Due(BackendError),
    Reported,
}

impl Outage {
    pub(super) fn of_wait(wait: Duration) -> Self {
        if wait < LONG_WAIT { Self::Ignored } else { Self::None }
    }

    /// Records the outcome of the last attempt.
    pub(super) fn record(&mut self, error: Option<&BackendError>, now: Timestamp) {
        *self = match (&*self, error) {
            (Self::Ignored, _) => return,
            (_, None) => Self::None,
            // The caller gets such an error if it lasts. A campaign would report it anew with each of its acquires.
            (_, Some(error)) if error.has_unknown_cause() => return,
            (_, Some(error)) if error.is_pause() => return,
            (Self::None, Some(_)) => Self::Since(now),
            (Self::Since(since), Some(error)) if now.since(*since) >= GRACE => {
                Self::Due(error.clone())
            }
            (_, Some(_)) => return,
        };
    }

    /// Takes the error to report, once for each outage.
    pub(super) fn take_report(&mut self) -> Option<BackendError> {
        let Self::Due(error) = self else { return None };
        let error = error.clone();
        *self = Self::Reported;
        Some(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_wait_reports_its_outage() {
        let error = BackendError::new(crate::BackendErrorKind::Unreachable, "down");
        for (seconds, is_reported) in [(59, false), (60, true), (61, true)] {
            let mut outage = Outage::of_wait(Duration::from_secs(seconds));
            outage.record(Some(&error), Timestamp::default());
            outage.record(Some(&error), Timestamp::default() + GRACE);
            assert_eq!(outage.take_report().is_some(), is_reported, "{seconds} s");
        }
    }

    #[test]
    fn unknown_reply_is_left_to_the_caller() {
        let (mut outage, error) =
            (Outage::of_wait(LONG_WAIT), BackendError::from_server("ERR", "new"));
        outage.record(Some(&error), Timestamp::default());
        outage.record(Some(&error), Timestamp::default() + GRACE);
        assert_eq!(outage.take_report(), None);
    }
}
