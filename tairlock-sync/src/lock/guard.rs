//! [`LockGuard`]: holds a lock while it lives.

use std::time::Duration;

use tairlock_core::{driver::Guard, scope::reentrancy::HeldLease};

use crate::{
    DetachedLease, Error, Key, Lease, LeaseState, LossReason, ReleaseOutcome, driver::report,
    io::block_on,
};

/// A held lock. Its lease is renewed in the background, and dropping the guard releases the lock.
///
/// The lease can be lost while the guard lives, for example if the process is paused or the server loses its data. Then
/// [`is_held`](Self::is_held) is `false`, and [`wait_lost`](Self::wait_lost) returns the reason.
///
/// A drop, in a panic too, sends the release, and waits for the reply for at most the
/// response timeout for each reply. That includes a reconnect. If the server is down, or the reply is late, the release continues in the background. So do the
/// releases of a thread that drops more than 100 guards in a row. If the process ends at once, the key expires with its TTL. [`Client::close`](crate::Client::close) waits for the releases. If
/// [`min_hold`](crate::Lock::min_hold) is not over, the key stays for the rest of it.
///
/// ```
/// # use std::time::Duration;
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// let client = tairlock_sync::Client::in_memory();
/// let guard = client.lock("job").ttl(Duration::from_secs(5)).acquire()?;
/// assert!(guard.remaining() > Duration::from_secs(4));
/// assert_eq!(guard.release()?, tairlock_sync::ReleaseOutcome::Released);
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "a guard that is dropped at once holds nothing: write `let _guard = …`, because `let _ = …` drops at once too"]
pub struct LockGuard(pub(crate) Guard);

impl LockGuard {
    pub(crate) fn held(&self) -> HeldLease {
        self.0.held()
    }

    /// Returns the lock's key, prefix included.
    #[must_use]
    pub fn key(&self) -> &Key {
        self.lease().key()
    }

    /// Returns a view of the lease that can be cloned and moved elsewhere.
    #[must_use]
    pub const fn lease(&self) -> &Lease {
        self.0.lease()
    }

    /// Returns the fencing token, if [`Lock::fence`](crate::Lock::fence) requested one: a number that increases with
    /// every grant of the key. The store that is written to must reject a lower one than it has seen.
    #[must_use]
    pub fn fence(&self) -> Option<u64> {
        self.lease().fence()
    }

    /// Returns whether the lock is certainly still held. No I/O: the local clock decides.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease().is_held()
    }

    /// Returns how long the lock is certainly still held if nothing renews it.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.lease().remaining()
    }

    /// Returns the state of the lease. Once lost, it stays lost.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Blocks until the lease is lost, and returns the reason; `None` if it is not lost within `timeout`.
    ///
    /// For a thread that watches while another works: [`LockGuard::lease`] can be cloned for it.
    #[must_use]
    pub fn wait_lost(&self, timeout: Duration) -> Option<LossReason> {
        self.lease().wait_lost(timeout)
    }

    /// Renews the lease at once for `ttl`, and returns how long the lock is certainly held then.
    ///
    /// Use it before work that must not lose the lock during an outage of the server, before [`detach`](Self::detach), or
    /// for a lock without renewal ([`renew`](crate::Lock::renew)). `ttl` is the lease's TTL from now on if it is longer than
    /// the previous one. A shorter `ttl` never shortens the lease. [`max_hold`](crate::Lock::max_hold) still ends it.
    /// If the reply to an earlier renewal was lost, only that one's TTL is certain: it may still arrive, and shorten the key's.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let guard = client.lock("report").acquire()?;
    /// let held = guard.extend(Duration::from_secs(60))?;
    /// assert!(held > Duration::from_secs(59));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Backend`] if no renewal was confirmed within the response timeout,
    /// plus the timeout of `confirm`; the lock is held for [`remaining`](Self::remaining) then.
    /// [`Error::Config`] for a `ttl` outside 10 ms to 24 days.
    /// [`Error::Closed`].
    pub fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        report(block_on(self.0.clock(), self.0.extend(ttl)))
    }

    /// Ends the guard without releasing the lock, and returns the lease as a value for [`Client::resume`].
    ///
    /// Use it to pass a lock on to another process, or to keep it while this one restarts. No client renews the lease until
    /// one resumes it. At least two thirds of the TTL are left normally; call [`extend`](Self::extend) before for more. Until
    /// the TTL ends, the lock is busy for all others, and [`Client::close`](crate::Client::close) does not release it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Config`] for a guard that shares the lease of an enclosing call
    /// ([`reentrant`](crate::Lock::reentrant)). [`Error::Closed`].
    ///
    /// [`Client::resume`]: crate::Client::resume
    pub fn detach(mut self) -> Result<DetachedLease, Error> {
        report(self.0.detach())
    }

    /// Releases the lock, and returns the outcome.
    ///
    /// # Errors
    /// [`Error::Backend`] if the server rejects the release, for example without the permission. A lost reply is no
    /// error but [`ReleaseOutcome::Unknown`]. [`Error::Closed`] in a process that was forked from the holder's.
    pub fn release(mut self) -> Result<ReleaseOutcome, Error> {
        report(block_on(&self.0.clock().clone(), self.0.release()))
    }

    /// Releases several locks of one client with one request. Returns the results in the order of the guards.
    pub(crate) fn release_all(mut guards: Vec<Self>) -> Vec<Result<ReleaseOutcome, Error>> {
        let clock = guards.first().map(|guard| guard.0.clock().clone()).unwrap_or_default();
        block_on(&clock, Guard::release_all(guards.iter_mut().map(|guard| &mut guard.0).collect()))
    }

    /// Drops guards of one client, the last one first. That is one round trip, as for a single guard.
    pub(crate) fn drop_all(mut guards: Vec<Self>) {
        let clock = guards.first().map(|guard| guard.0.clock().clone()).unwrap_or_default();
        block_on(
            &clock,
            Guard::release_all_at_drop(
                guards.iter_mut().map(|guard| &mut guard.0).collect(),
                Duration::MAX,
            ),
        );
    }
}

/// The guard waits at most the response timeout for each reply to its release; after that, the lease worker releases.
impl Drop for LockGuard {
    fn drop(&mut self) {
        block_on(&self.0.clock().clone(), self.0.release_at_drop());
    }
}
