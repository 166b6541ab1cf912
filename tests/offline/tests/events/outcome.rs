//! [`Outcome`]: what a user can observe of one call.

use tairlock::{Error, LossReason};

use crate::{features::Driver, scenarios::Event};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Outcome(pub(crate) Caller, pub(crate) Runs, pub(crate) Next);

/// What a caller gets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Caller {
    Success,
    Nothing,
    Panic,
    Closed,
    LostByClose,
    Lost,
    Unreachable,
    MaybeCommitted,
    OutcomeUnknown,
    Busy,
    /// No cell expects this.
    Other(String),
}

/// How often the body of the first caller ran, or that of all callers in a crowd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Runs {
    pub(crate) interrupted: u32,
    pub(crate) completed: u32,
}

/// What the next caller gets, on another machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Next {
    /// Its body runs alone, without a wait for a TTL.
    RunsAlone,
    /// Its body runs alone, 2 s after the first one was cancelled.
    RunsAfterPause,
    /// Its body runs alone, when a key that nobody holds has expired.
    RunsAfterTtl,
    /// Its `wait` ends before a key that nobody holds, because the TTL had grown.
    FindsItBusy,
    Overlaps,
    Replays,
    Unknown,
    /// It reads the effect of so many updates.
    Reads(u32),
    /// No cell expects this.
    Other(String),
}

impl Outcome {
    /// Returns the outcome for `driver`: only a panic interrupts a blocking body.
    pub(crate) fn on(&self, driver: Driver, event: Event) -> Self {
        let Self(caller, mut runs, next) = self.clone();
        if driver == Driver::Blocking && !event.panics() {
            runs.completed += std::mem::take(&mut runs.interrupted);
        }
        Self(caller, runs, next)
    }
}

impl From<Result<(), Error>> for Caller {
    fn from(result: Result<(), Error>) -> Self {
        match result {
            Ok(()) => Self::Success,
            Err(Error::Closed) => Self::Closed,
            Err(Error::Lost { reason: LossReason::Closed, .. }) => Self::LostByClose,
            Err(Error::Lost { .. }) => Self::Lost,
            Err(error @ Error::Backend { .. }) if error.is_transient() => Self::Unreachable,
            Err(Error::MaybeCommitted { .. }) => Self::MaybeCommitted,
            Err(Error::OutcomeUnknown { .. }) => Self::OutcomeUnknown,
            Err(error) if error.is_busy() => Self::Busy,
            Err(error) => Self::Other(error.to_string()),
        }
    }
}
