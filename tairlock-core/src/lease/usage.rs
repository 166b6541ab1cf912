//! [`Usage`]: the record of what was done with a lease, which outlives its entry in the lease manager.

use super::{Lease, effects::Effects};
use crate::{
    ConfigError, Confirm, Error, LeaseState, LossReason, Permits, Ttl, time::Timestamp,
    value::Guard,
};

#[derive(Default)]
pub(super) struct Usage {
    is_transferred: bool,
    effects: Effects,
    is_of_quorum: bool,
    /// The first claim on the token beyond this lease, which rules out the other one.
    token_use: Option<TokenUse>,
    confirm: Option<Confirm>,
    pub(super) is_downgraded: bool,
    /// Whether a release wakes the watchers of the lease. Usually the only one has released it, and needs no wake-up.
    pub(super) announces_release: bool,
}

/// A use of a token that may outlast its guard.
///
/// A lease has one of them only. Otherwise a write with the token is delayed, the guard ends, the next waiter of the client gets
/// the same token, and the server commits the write in the middle of that holder's work.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenUse {
    GuardsWrites,
    Transfer,
}

impl Lease {
    /// Returns whether the token may pass to the next waiter of the client. From then on it guards no write.
    pub(crate) fn reserve_for_transfer(&self) -> bool {
        self.reserve_token(TokenUse::Transfer)
    }

    fn reserve_token(&self, wanted: TokenUse) -> bool {
        *self.lock().usage.token_use.get_or_insert(wanted) == wanted
    }

    /// Returns the permits that the holder has now. The token has those of the grant.
    pub(crate) fn permits(&self) -> Option<Permits> {
        if self.lock().usage.is_downgraded {
            Some(Permits::READ)
        } else {
            self.token().held_permits()
        }
    }

    /// Records that replicas have acknowledged the grant, and acknowledge every renewal.
    pub(crate) fn record_confirm(&self, confirm: Confirm) {
        self.lock().usage.confirm = Some(confirm);
    }

    /// Returns the confirmation of the lease, if it is that of a run.
    pub(crate) fn confirm_of_run(&self) -> Option<Confirm> {
        let usage = &self.lock().usage;
        usage.confirm.filter(|_| usage.effects.is_run)
    }

    /// Returns whether the lease has all the copies that `wanted` requires.
    pub(crate) fn is_confirmed_as(&self, wanted: Confirm) -> bool {
        self.lock().usage.confirm.is_some_and(|confirm| confirm.covers(wanted))
    }

    /// Returns the TTL that a renewal for `ttl` gives the key if it is sent at `now`.
    pub(crate) fn ttl_within_max_hold(&self, ttl: Ttl, now: Timestamp) -> Ttl {
        ttl.limited_to(self.lock().max_hold_at.since(now))
    }

    /// Returns why the lease has ended, unless its guard has ended it.
    pub(super) fn loss(&self) -> Option<LossReason> {
        match self.holder_state() {
            LeaseState::Lost(reason) => Some(reason),
            _ => None,
        }
    }

    /// Records that the lease rests on a majority of servers, so that a token on one of them proves nothing.
    #[doc(hidden)]
    pub fn mark_of_quorum(&self) {
        self.lock().usage.is_of_quorum = true;
    }

    /// Returns the condition of a write that needs this lease, which is never transferred afterwards.
    ///
    /// # Errors
    /// [`ConfigError::UnfitGuard`]. [`Error::Lost`] if the lease has ended: the server may keep its token, as for `min_hold`.
    pub(crate) fn guard_writes(&self) -> Result<Guard, Error> {
        let key = self.key().clone();
        let unfit = |held| Err(ConfigError::UnfitGuard { key: key.to_string(), held }.into());
        match self.permits() {
            _ if self.lock().usage.is_of_quorum => return unfit("on a quorum"),
            Some(permits) if permits != Permits::WRITE => return unfit("beside other holders"),
            _ => {}
        }
        match self.holder_state().loss_after(None) {
            Some(reason) => Err(self.loss_error(reason)),
            None if self.reserve_token(TokenUse::GuardsWrites) => {
                Ok(Guard { key, token: self.token().clone() })
            }
            // Another thread is ending the guard.
            None => Err(Error::Lost { key, reason: LossReason::HeldByOther, cause: None }),
        }
    }

    /// Reads or changes what is known about the work under the lease.
    pub(crate) fn with_effects<T>(&self, change: impl FnOnce(&mut Effects) -> T) -> T {
        change(&mut self.lock().usage.effects)
    }

    /// Records that a renewal for `ttl` was sent.
    pub(crate) fn mark_renewing(&self, ttl: Ttl) {
        let mut this = self.lock();
        (this.is_renewing, this.renewal_ttl) = (true, this.renewal_ttl.max(Some(ttl)));
    }

    /// Returns the longest TTL of a renewal that was sent; `None` if none was.
    pub(crate) fn renewal_ttl(&self) -> Option<Ttl> {
        self.lock().renewal_ttl
    }

    /// Records that the next waiter of the client has got the token.
    pub(crate) fn mark_transferred(&self) {
        self.lock().usage.is_transferred = true;
    }

    pub(crate) fn is_transferred(&self) -> bool {
        self.lock().usage.is_transferred
    }
}
