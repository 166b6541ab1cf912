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
        self.lease.with_effects(|effects| effects.is_marked_by_body = true);
    }

    /// Says that the body may run again, because it has done nothing, or has undone its writes.
    ///
    /// It withdraws [`mark_unknown`](Self::mark_unknown), the mark of
    /// [`OnError::Unknown`](super::OnError::Unknown), and that of **every** write that has
    /// committed so far. The outcome stays unknown in [the other cases](Self::is_unknown), and if
    /// it is that of an [earlier run](Self::is_rerun).
    pub fn clear_unknown(&self) {
        self.lease.with_effects(|effects| {
            effects.is_marked_by_body = false;
            effects.is_marked_by_option = false;
            effects.has_uncleared_commit = false;
        });
    }

    /// Returns whether an `Err` leaves the outcome of this run unknown.
    ///
    /// That is so with [`OnError::Unknown`](super::OnError::Unknown), after
    /// [`mark_unknown`](Self::mark_unknown), and after a write of a value has
    /// committed, even in an inner run. [`clear_unknown`](Self::clear_unknown) withdraws these, but
    /// none of the following. The library sees no task or thread that the body has spawned.
    ///
    /// - A write of a value ends in [`Error::MaybeCommitted`](crate::Error::MaybeCommitted), is still unanswered, or is dropped when
    ///   it can no longer be withdrawn.
    /// - A function under `#[distributed_lock]` loses its lease.
    /// - A function with `on_cancel = finish` is cancelled, and continues in the background.
    /// - An update with `max_attempts = 1` fails after its body has succeeded.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.lease.with_effects(|effects| effects.doubt().is_some())
    }

    /// Returns whether an earlier run has begun, and may have done the work. Only `rerun_unknown`
    /// and `rerun_unknown_after` allow such a run.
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
