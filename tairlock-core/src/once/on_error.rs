//! [`OnError`]: what an `Err` of a run's body says about its work.

/// What an `Err` of a run's body says about its work. Only the program can know that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnError {
    /// The work was not done, or may be repeated, so the next caller runs the body. The outcome is
    /// unknown only if the run [is marked](super::OnceAttempt::is_unknown).
    Retry,
    /// The work may have been done, as by a mail that times out and still arrives. Later callers get
    /// [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown), unless the body has called
    /// [`clear_unknown`](super::OnceAttempt::clear_unknown).
    Unknown,
}
