//! [`LockGuard`]: holds a lock while it lives.

use std::time::Duration;

use tairlock_core::{driver::Guard, scope::reentrancy::HeldLease};

use crate::{
    DetachedLease, Error, Key, Lease, LeaseState, LossReason, ReleaseOutcome, driver::report,
};

/// A held lock. Its lease is renewed in the background, and dropping the guard releases the lock.
///
/// The lease can be lost while the guard lives, for example if the process is paused or the server loses its data. Then
/// [`is_held`](Self::is_held) is `false`, and [`lost`](Self::lost) returns the reason.
///
/// A dropped guard is released in the background, also outside of a runtime, in a panic, and while a runtime shuts down.
/// If [`min_hold`](crate::Lock::min_hold) is not over, the key stays for the rest of it.
///
/// The drop never blocks. The end of the thread or the program waits for the release instead, for
/// at most two response timeouts and at most 5 s. On Windows, only the end of a tokio runtime waits,
/// and it can miss the guards of tasks that still run. There, and with a connection of your own,
/// call [`Client::close`](crate::Client::close) before the program ends.
#[derive(Debug)]
#[must_use = "a guard that is dropped at once holds nothing: write `let _guard = …`, because `let _ = …` drops at once too"]
pub struct LockGuard(pub(crate) Guard);

impl LockGuard {
    pub(crate) const fn is_shared(&self) -> bool {
        self.0.is_shared()
    }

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

    /// Resolves when the lease is lost, with the reason.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn lost(&self) -> LossReason {
        self.lease().lost().await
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
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let guard = client.lock("report").acquire().await?;
    /// let held = guard.extend(Duration::from_secs(60)).await?;
    /// assert!(held > Duration::from_secs(59));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Backend`] if no renewal was confirmed within the response timeout,
    /// plus the timeout of `confirm`; the lock is held for [`remaining`](Self::remaining) then.
    /// [`Error::Config`] for a `ttl` outside 10 ms to 24 days.
    /// [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The extension goes on if the future is dropped.
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        report(self.0.extend(ttl).await)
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
    ///
    /// # Cancel safety
    /// The lease ends when this is called. If the future is dropped, the release is sent again in the background.
    pub async fn release(mut self) -> Result<ReleaseOutcome, Error> {
        report(self.0.release().await)
    }

    /// Drops guards, the last one first.
    pub(crate) fn drop_all(guards: Vec<Self>) {
        guards.into_iter().rev().for_each(drop);
    }

    /// Releases several locks of one client with one request. Returns the results in the order of the guards.
    pub(crate) async fn release_all(mut guards: Vec<Self>) -> Vec<Result<ReleaseOutcome, Error>> {
        Guard::release_all(guards.iter_mut().map(|guard| &mut guard.0).collect()).await
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.0.release_in_background();
    }
}
