//! [`LockAll`]: several locks that are acquired together, all or none.
// Made of `tairlock/src/lock/multi.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::{mem, sync::Arc, time::Duration};

use tairlock_core::{driver::acquire_set, lease::set::LockSet, telemetry::record_rejected};

use super::guard::LockGuard;
use crate::{
    Error, Leases, ReleaseOutcome,
    driver::{ClientCore, complete, report},
};

/// Several locks that are acquired together: all or none, in the same order for every caller. See
/// [`Client::lock_all`](crate::Client::lock_all).
///
/// An option of this type applies to all of the locks.
///
/// ```
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// let client = tairlock_sync::Client::in_memory();
/// let guards = client.lock_all(["account:7", "account:3"]).acquire()?;
/// assert!(client.lock("account:3").try_acquire()?.is_none());
/// guards.release()?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "locks are not held before `acquire` or `try_acquire`"]
pub struct LockAll {
    client: Result<Arc<ClientCore>, Error>,
    request: Result<LockSet, Error>,
}

impl LockAll {
    tairlock_core::__lock_options!();

    /// Acquires all locks, in the order of their keys' bytes. While another holder has one of them, waits.
    ///
    /// Locks that are free are acquired with one request. During the wait for a busy lock, the call holds those before it, and none
    /// behind it. The wait for each lock counts from the beginning of the call, so that it limits the whole call.
    /// On a quorum, each lock takes a request of its own, also after the end of the wait.
    ///
    /// # Errors
    /// As [`Lock::acquire`](crate::Lock::acquire), for the first lock that was not acquired.
    /// The other locks are released, possibly a moment after the call returns.
    /// [`Error::Lost`] if a lease was lost during the wait for another lock.
    pub fn acquire(&self) -> Result<LockGuards, Error> {
        report(self.acquire_all())
    }

    /// Acquires all locks if all are free now. `Ok(None)` means that another holder has one of them.
    ///
    /// The free ones are then released, possibly a moment after the call returns. Until then,
    /// another client finds them busy.
    ///
    /// # Errors
    /// As [`LockAll::acquire`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    pub fn try_acquire(&self) -> Result<Option<LockGuards>, Error> {
        report(match self.clone().wait(Duration::ZERO).acquire_all() {
            Ok(guards) => Ok(Some(guards)),
            Err(Error::Busy { .. } | Error::WouldDeadlock { .. }) => Ok(None),
            Err(error) => Err(error),
        })
    }

    fn acquire_all(&self) -> Result<LockGuards, Error> {
        let (client, all) = self.validate()?;
        let guards = complete(&client.state.clock, acquire_set(client, all))?;
        Ok(LockGuards::new(client, guards.into_iter().map(LockGuard).collect()))
    }

    pub(crate) const fn new(
        client: Result<Arc<ClientCore>, Error>,
        request: Result<LockSet, Error>,
    ) -> Self {
        Self { client, request }
    }

    fn validate(&self) -> Result<(&Arc<ClientCore>, &LockSet), Error> {
        let first = || self.request.as_ref().ok().and_then(|all| all.locks().first());
        self.check().inspect_err(|error| record_rejected(first(), error))
    }

    fn check(&self) -> Result<(&Arc<ClientCore>, &LockSet), Error> {
        let client = self.client.as_ref().map_err(Clone::clone)?;
        let all = self.request.as_ref().map_err(Clone::clone)?.checked()?;
        if client.state.is_closed() { Err(Error::Closed) } else { Ok((client, all)) }
    }
}

/// Holds several locks while it lives; dropping it releases them.
#[derive(Debug)]
#[must_use = "guards that are dropped at once hold nothing: write `let _guard = …`, because `let _ = …` drops at once too"]
pub struct LockGuards {
    guards: Vec<LockGuard>,
    leases: Leases,
}

impl LockGuards {
    fn new(client: &ClientCore, guards: Vec<LockGuard>) -> Self {
        let leases = guards.iter().map(|guard| guard.lease().clone());
        let leases = Leases::with_prefix(Arc::clone(client.state.prefix()), leases);
        Self { guards, leases }
    }

    /// Returns a view of the leases that can be cloned and moved elsewhere: their keys, whether all are held, for how
    /// long, and the loss of one.
    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Releases all locks with one request, and returns the outcomes, ordered by key.
    ///
    /// # Errors
    /// The first error of [`LockGuard::release`], ordered by key; the other locks are released all the same.
    pub fn release(self) -> Result<Vec<ReleaseOutcome>, Error> {
        report(self.release_each().into_iter().collect())
    }

    pub(crate) fn guards(&self) -> &[LockGuard] {
        &self.guards
    }

    /// Releases all locks with one request, and returns the results, ordered by key.
    pub(crate) fn release_each(mut self) -> Vec<Result<ReleaseOutcome, Error>> {
        let mut guards = mem::take(&mut self.guards);
        guards.reverse();
        let mut released = LockGuard::release_all(guards);
        released.reverse();
        released
    }
}

/// The last lock is released first. The next caller waits for the first one, and then finds the others free.
impl Drop for LockGuards {
    fn drop(&mut self) {
        LockGuard::drop_all(mem::take(&mut self.guards));
    }
}
