//! [`UpdateStep`]: what the caller of an update must do next, or how the update has ended.

use std::{sync::Arc, time::Duration};

use crate::{BackendError, Error, Key, Operation, proto::value::access::backend};

/// The next step of an update, or its end.
#[derive(Debug)]
pub enum UpdateStep {
    /// The caller must compute on this value.
    Compute(Option<Arc<[u8]>>),
    /// The computed value was written.
    Committed,
    /// The computation changes nothing, and the value it was computed on is current.
    Unchanged,
    /// Conflicts used up the budget.
    Exhausted {
        /// The number of attempts.
        attempts: u32,
        /// The time since the update began.
        elapsed: Duration,
    },
    /// A lasting error, or a transient error until the deadline. Nothing was written.
    Failed(Operation, BackendError),
    /// A lost reply: the write may or may not have been committed.
    Unknown(BackendError),
    /// The client was closed. Nothing was written.
    Closed,
}

/// The end of an update, for its telemetry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateResult {
    /// A write was committed.
    Committed,
    /// The value was left as it was.
    Unchanged,
    /// Conflicts used up the budget.
    Exhausted,
    /// A lasting error ended the update.
    Failed,
    /// A reply was lost, and the outcome is ambiguous.
    Unknown,
}

/// The work of an update so far, for its telemetry.
#[derive(Clone, Copy, Debug, Default)]
pub struct UpdateSummary {
    /// The number of writes that were sent with the update's change.
    pub writes: u32,
    /// The number of conflicts that they met.
    pub conflicts: u32,
    /// The end of the update; `None` before it has ended.
    pub result: Option<UpdateResult>,
}

impl UpdateStep {
    /// Returns the value to compute on; `None` if the update is complete.
    ///
    /// # Errors
    /// [`Error::Exhausted`], [`Error::MaybeCommitted`], [`Error::Backend`], [`Error::Closed`].
    pub fn progress(self, key: &Key) -> Result<Option<Option<Arc<[u8]>>>, Error> {
        let key = key.clone();
        match self {
            Self::Compute(copy) => Ok(Some(copy)),
            Self::Committed | Self::Unchanged => Ok(None),
            Self::Exhausted { attempts, elapsed } => {
                Err(Error::Exhausted { key: Some(key), attempts, elapsed })
            }
            Self::Failed(operation, error) => Err(backend(key, operation, error)),
            Self::Unknown(error) => Err(Error::MaybeCommitted { key, error }),
            Self::Closed => Err(Error::Closed),
        }
    }

    pub(super) const fn result(&self) -> Option<UpdateResult> {
        match self {
            Self::Compute(_) => None,
            Self::Committed => Some(UpdateResult::Committed),
            Self::Unchanged => Some(UpdateResult::Unchanged),
            Self::Exhausted { .. } => Some(UpdateResult::Exhausted),
            Self::Failed(..) | Self::Closed => Some(UpdateResult::Failed),
            Self::Unknown(_) => Some(UpdateResult::Unknown),
        }
    }
}
