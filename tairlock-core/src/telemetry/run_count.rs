//! [`RunCount`]: the one place that counts calls of `once` and idempotent requests.

use super::metrics::MetricName;
use crate::Error;

/// The end of a call of `once`, or of an idempotent request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunEnd {
    /// The work's result was stored.
    Done,
    /// The work did nothing, and its record was taken back.
    Undone,
    /// The call has left the outcome unknown.
    Unknown,
    /// Somebody else had changed the record.
    Overtaken,
    /// The call got a stored result.
    Replayed,
    /// The call was refused, because the outcome of an earlier run is unknown.
    Blocked,
    /// Another caller had the lock.
    Busy,
    /// A server, its replicas or the lease failed before the work.
    Failed,
    /// The call did not fit the record, had an invalid option, or came after `close`.
    Rejected,
    /// The call was dropped before the work.
    Cancelled,
}

impl RunEnd {
    const ALL: [Self; 10] = [
        Self::Done,
        Self::Undone,
        Self::Unknown,
        Self::Overtaken,
        Self::Replayed,
        Self::Blocked,
        Self::Busy,
        Self::Failed,
        Self::Rejected,
        Self::Cancelled,
    ];

    /// Returns the end of a call that `error` has kept from the work.
    #[must_use]
    pub const fn of(error: &Error) -> Self {
        match error {
            Error::OutcomeUnknown { .. } => Self::Blocked,
            Error::Busy { .. } | Error::TimedOut { .. } | Error::WouldDeadlock { .. } => Self::Busy,
            Error::FingerprintMismatch { .. }
            | Error::OtherWork { .. }
            | Error::Decode { .. }
            | Error::OtherKind { .. }
            | Error::Config(_)
            | Error::Closed => Self::Rejected,
            _ => Self::Failed,
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Undone => "undone",
            Self::Unknown => "unknown",
            Self::Overtaken => "overtaken",
            Self::Replayed => "replayed",
            Self::Blocked => "blocked",
            Self::Busy => "busy",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Cancelled => "cancelled",
        }
    }
}

/// One call in the metrics. Its drop counts it, so no exit can skip that or count twice.
#[derive(Debug)]
pub struct RunCount {
    name: MetricName,
    end: RunEnd,
}

impl RunCount {
    /// Begins a call, which counts as cancelled unless it gets another end.
    #[must_use]
    pub fn begin(name: Option<&'static str>) -> Self {
        let count = Self { name: MetricName::new(name), end: RunEnd::Cancelled };
        if count.name.is_first_run() {
            Self::register(name);
        }
        count
    }

    /// Creates the series of `name` at zero. To Prometheus, a first sample is no increase, so it
    /// would otherwise miss the first incident.
    pub fn register(name: Option<&'static str>) {
        RunEnd::ALL.into_iter().for_each(|end| MetricName::new(name).ran(end.label(), 0));
    }

    /// Sets the end by which the call is counted.
    pub const fn set_end(&mut self, end: RunEnd) {
        self.end = end;
    }
}

impl Drop for RunCount {
    fn drop(&mut self) {
        self.name.ran(self.end.label(), 1);
    }
}
