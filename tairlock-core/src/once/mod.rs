//! Work that runs once: the rules that `once` and the idempotency layer share.
//!
//! Both combine a lock and a versioned value, the *record*. The lock tells whether a run is in progress, and the record how it
//! ended. *Begun* is recorded before the work, so a run that leaves no trace has done nothing.
//!
//! | record | lock | verdict |
//! |---|---|---|
//! | done | not asked for | the stored result |
//! | missing or begun | held by another | in progress |
//! | missing | held by the caller | the work runs |
//! | begun | held by the caller | the outcome is unknown; the work runs again only if the caller allows that |

mod attempt;
mod functions;
mod local;
mod options;
mod record;
mod run;
mod status;

pub use attempt::OnceAttempt;
pub(crate) use functions::Functions;
pub use functions::{Declaration, Instance};
pub(crate) use local::{LocalRecord, LocalRecords};
pub use options::OnError;
pub use options::OnceOptions;
pub use options::Rerun;
pub use record::{OnceRecord, RECORD_SUFFIX};
pub use run::OnceRun;
pub use status::OnceStatus;
pub use status::UnknownPage;

/// The progress of the work, according to its record.
#[derive(Debug)]
pub enum Progress<T> {
    /// There is no record.
    Missing,
    /// A run has begun, and has not recorded its end.
    Begun,
    /// A run has ended with this result.
    Done(T),
}

/// The caller's relation to the lock, when it read the record.
#[derive(Clone, Copy, Debug)]
pub enum LockStatus {
    /// It had not asked for the lock.
    NotRequested,
    /// It held the lock.
    Held,
    /// Others had the lock for all of its wait. They may have been waiters that only read the record.
    Busy,
}

/// The next step of a caller.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision<T> {
    /// The caller returns this stored result.
    Replay(T),
    /// The caller asks for the lock, and reads the record again.
    Acquire,
    /// The caller records *begun*, and runs the work.
    Run,
    /// Another caller has the lock.
    InProgress,
    /// An earlier run has lost its lock, and may have done the work.
    Unknown,
}

/// Decides what a caller does. `reruns` is whether it may repeat a run whose outcome is unknown.
pub fn verdict<T>(progress: Progress<T>, lock: LockStatus, reruns: bool) -> Decision<T> {
    match (progress, lock) {
        (Progress::Done(result), _) => Decision::Replay(result),
        (_, LockStatus::NotRequested) => Decision::Acquire,
        (_, LockStatus::Busy) => Decision::InProgress,
        (Progress::Begun, LockStatus::Held) if !reruns => Decision::Unknown,
        (Progress::Missing | Progress::Begun, LockStatus::Held) => Decision::Run,
    }
}

/// Returns whether a run may replace the `stored` record by `new`, if it expects `old`.
///
/// The lock does not decide that. A run is paused beyond its lease, a second one begins, and the first one goes on: it must
/// neither clear the record of the second, nor pass its own result off as that one's. Each run's records are unique, so a write
/// can be repeated. Records are compared, and not versions, which a server issues again after it has lost writes.
#[must_use]
pub(crate) fn may_replace<R: PartialEq>(
    stored: Option<&R>,
    old: Option<&R>,
    new: Option<&R>,
) -> bool {
    stored.is_none() || stored == old || stored == new
}
