//! [`ReleaseOutcome`]: the effect of a release.

use std::time::Duration;

use crate::{LeaseState, LossReason};

/// The effect of a release on the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[must_use]
pub enum ReleaseOutcome {
    /// The lock was held, and is free now.
    Released,
    /// The lock was held, and its key stays for the rest of `min_hold`. No client acquires the lock before.
    Retained {
        /// The time that is left of `min_hold`.
        remaining: Duration,
    },
    /// The lease had expired before the release, and no client holds the lock.
    Expired,
    /// The lease was lost before the release. Another client holds the lock, and the release does not affect that
    /// client.
    HeldByOther,
    /// The lock is still held: by an enclosing call that shared its lease (`reentrant`), by a call
    /// that began under it and goes on without its caller, or as a detached lease.
    StillHeld,
    /// The reply was lost. The release is sent again in the background until the TTL has passed.
    Unknown,
}

impl ReleaseOutcome {
    /// Returns whether the lock was held until its release.
    #[must_use]
    pub const fn was_held(self) -> bool {
        matches!(self, Self::Released | Self::StillHeld | Self::Retained { .. })
    }
}

impl LeaseState {
    /// Returns the reason if the lock was lost before its release; `None` if it covered the work to the end.
    ///
    /// `self` is the state before the release; `release` is the outcome of the release, if there was one.
    #[must_use]
    #[doc(hidden)]
    pub const fn loss_after(self, release: Option<ReleaseOutcome>) -> Option<LossReason> {
        match (self, release) {
            (Self::Lost(reason), _) => Some(reason),
            (_, Some(ReleaseOutcome::HeldByOther)) => Some(LossReason::HeldByOther),
            // The end of an enclosing call releases a lock under a body that shares it.
            (Self::Released, _) | (_, Some(ReleaseOutcome::Expired)) => {
                Some(LossReason::KeyMissing)
            }
            // The work was done under the lock, and the key expires with its TTL at the latest.
            (
                _,
                Some(
                    ReleaseOutcome::Released
                    | ReleaseOutcome::StillHeld
                    | ReleaseOutcome::Retained { .. }
                    | ReleaseOutcome::Unknown,
                )
                | None,
            ) => None,
        }
    }
}

/// Returns the outcome of releasing a shared lease, which changes nothing.
pub(crate) const fn shared_outcome(state: LeaseState) -> ReleaseOutcome {
    match state {
        LeaseState::Held | LeaseState::Uncertain => ReleaseOutcome::StillHeld,
        LeaseState::Lost(LossReason::HeldByOther) => ReleaseOutcome::HeldByOther,
        LeaseState::Lost(_) | LeaseState::Released => ReleaseOutcome::Expired,
    }
}
