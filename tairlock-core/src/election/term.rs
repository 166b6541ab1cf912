//! [`Term`]: the time for which a candidate leads, and its number.

use std::{future::Future, time::Duration};

use crate::{Lease, LeaseState, LossReason};

/// The time for which a candidate leads, from its election to its resignation or to the loss of the lock.
///
/// A clone is another view of the same term. Every method answers from memory and the local clock, without I/O.
#[derive(Clone, Debug)]
pub struct Term(Lease);

impl Term {
    /// Creates the term of a lease that has a fence.
    #[must_use]
    #[doc(hidden)]
    pub const fn new(lease: Lease) -> Self {
        Self(lease)
    }

    /// Returns the term's number, which is the fence of its lock: it increases with every term.
    ///
    /// Send it with each request to a follower or a store. Whoever has seen a higher number rejects the request.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.0.fence().unwrap_or_default()
    }

    /// Returns the lease behind the term.
    #[must_use]
    pub const fn lease(&self) -> &Lease {
        &self.0
    }

    /// Returns whether the candidate certainly still leads.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    /// Returns how long the candidate certainly leads if nothing renews its lease.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.remaining()
    }

    /// Returns the state of the lease. A lost term stays lost.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.0.state()
    }

    /// Resolves with the reason when the term is lost; pending for ever after a resignation.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub fn lost(&self) -> impl Future<Output = LossReason> + Send + '_ {
        self.0.lost()
    }

    /// Blocks the thread until the term is lost, for at most `limit`; `None` if it is not lost by then.
    #[must_use]
    pub fn wait_lost(&self, limit: Duration) -> Option<LossReason> {
        self.0.wait_lost(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Key, Token,
        lease::{expiry::Timers, notice::Notices},
        time::Timestamp,
    };

    #[test]
    fn term_has_the_fence_and_ends_with_the_lease() {
        let (key, token, never) =
            (Key::new("k").unwrap(), Token::from_bytes("t"), Timestamp::NEVER);
        let term = Term::new(Lease::new(key, token, Some(7), never, never, Timers::default(), ()));
        assert!(term.is_held() && !term.remaining().is_zero());
        assert_eq!((term.number(), term.wait_lost(Duration::ZERO)), (7, None));

        term.lease().mark_lost(LossReason::HeldByOther, &mut Notices::default());
        assert!(!term.is_held() && term.remaining().is_zero());
        assert_eq!(term.wait_lost(Duration::ZERO), Some(LossReason::HeldByOther));
    }
}
