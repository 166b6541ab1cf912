//! [`OnceAttempt`]: a body's view of the run that it is.

use crate::Lease;

/// One run of a body under `once`. Cheap to clone.
#[derive(Clone, Debug)]
pub struct OnceAttempt {
    lease: Lease,
    is_rerun: bool,
}

impl OnceAttempt {
    /// Creates the attempt of the run that holds `lease`.
    #[doc(hidden)]
    #[must_use]
    pub const fn new(lease: Lease, is_rerun: bool) -> Self {
        Self { lease, is_rerun }
    }

    /// Says that the work may have been done. If the body returns an `Err` after this, later callers are told that the
    /// outcome is unknown, and do not try again. An `Ok` is stored as usual.
    ///
    /// Call it before the step that cannot be undone, or when that step ends without a clear answer.
    pub fn mark_unknown(&self) {
        self.lease.mark_outcome_unknown();
    }

    /// Returns whether an `Err` leaves the outcome unknown.
    ///
    /// That is so after [`mark_unknown`](Self::mark_unknown). It is also so after a write that the body awaited has ended in
    /// [`Error::MaybeCommitted`](crate::Error::MaybeCommitted), or a function under `#[distributed_lock]` has lost its lease.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.lease.is_outcome_unknown()
    }

    /// Returns whether an earlier run has begun, and may have done the work. Only `rerun_unknown` allows such a run.
    #[must_use]
    pub const fn is_rerun(&self) -> bool {
        self.is_rerun
    }

    /// Returns the lease of the key's lock. The body is not stopped if that is lost.
    #[must_use]
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }
}
