//! [`LockGuard`]: holds a lock while it lives.

use std::time::Duration;

use tairlock_core::{driver::Guard, scope::reentrancy::HeldLease};

use crate::{
    DetachedLease, Error, Key, Lease, LeaseState, LossReason, ReleaseOutcome, driver::report,
};

/// A held lock. The client renews the lock in the background, and dropping the guard releases it.
///
/// The lock can be lost while the guard lives, for example if your process is paused for longer
/// than the TTL, or if the server loses its data. [`is_held`](Self::is_held) then returns `false`,
/// and [`lost`](Self::lost) returns the reason.
///
/// Dropping the guard never blocks, because the release is sent in the background. That also works
/// outside of a runtime, during a panic, and while a runtime shuts down. If the lock has a
/// [`min_hold`](crate::Lock::min_hold) that is not over yet, it stays busy for the rest of that
/// time.
///
/// When a thread or the program ends, it waits for the releases of its dropped guards. It waits for
/// at most two response timeouts (2 s by default), and never for more than 5 s.
///
/// On Windows, or if you gave the client your own connection, call
/// [`Client::shutdown`](crate::Client::shutdown) or [`Client::close`](crate::Client::close) before
/// the program ends. Otherwise a lock that you dropped just before the exit can stay busy until it
/// expires. On Windows, only the end of a tokio runtime waits for releases, and it can miss the
/// guards of tasks that are still running.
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

    /// Returns the fencing token, or `None` if the lock was acquired without
    /// [`Lock::fence`](crate::Lock::fence).
    ///
    /// The token is a number that increases each time the lock is granted. Send it with each write,
    /// and let your database reject a token that is lower than the highest token it has seen.
    #[must_use]
    pub fn fence(&self) -> Option<u64> {
        self.lease().fence()
    }

    /// Returns whether the lock is certainly still held. The method checks only the local clock,
    /// and sends nothing to the server.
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

    /// Renews the lock at once for `ttl`, and returns how long the lock is now certainly held.
    ///
    /// Use it before work that must keep its lock through an outage of the server, before
    /// [`detach`](Self::detach), or on a lock with [`renew(false)`](crate::Lock::renew).
    ///
    /// If `ttl` is longer than the lock's TTL, later renewals use `ttl` too. A shorter `ttl` never
    /// shortens the lease, and [`max_hold`](crate::Lock::max_hold) still ends the lease on time.
    ///
    /// The result can be less than `ttl` if the reply to an earlier renewal was lost. That renewal
    /// may still reach the server, and set the old, shorter TTL again.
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
    /// - [`Error::Lost`]: the lock has been lost.
    /// - [`Error::Backend`]: the server did not acknowledge the renewal within the response
    ///   timeout, plus the timeout of `confirm`. The lock is still held for
    ///   [`remaining`](Self::remaining).
    /// - [`Error::Config`]: `ttl` is not between 10 ms and 24 days.
    /// - [`Error::Closed`]: the client has been closed.
    ///
    /// # Cancel safety
    /// The extension continues even if you drop the future.
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        report(self.0.extend(ttl).await)
    }

    /// Gives up the guard without releasing the lock, and returns a value that [`Client::resume`]
    /// turns into a guard again.
    ///
    /// Use it to hand a lock to another process, or to keep a lock while this process restarts.
    /// Nobody renews the lock until a client resumes it. You normally have at least two thirds of
    /// the TTL for that, or about 6 s by default. Call [`extend`](Self::extend) first if you need
    /// longer. Until the TTL ends, the lock stays busy, even if you [close](crate::Client::close)
    /// this client.
    ///
    /// # Errors
    /// - [`Error::Lost`]: the lock has been lost.
    /// - [`Error::Config`]: the guard is [`reentrant`](crate::Lock::reentrant), and only shares the
    ///   lock of an enclosing call.
    /// - [`Error::Closed`]: the client has been closed.
    ///
    /// [`Client::resume`]: crate::Client::resume
    pub fn detach(mut self) -> Result<DetachedLease, Error> {
        report(self.0.detach())
    }

    /// Releases the lock, waits for the server's reply, and returns the outcome.
    ///
    /// # Errors
    /// - [`Error::Backend`]: the server rejected the release, for example because a permission is
    ///   missing. If only the reply is lost, the call returns [`ReleaseOutcome::Unknown`] instead
    ///   of an error.
    /// - [`Error::Closed`]: this process was forked from the process that holds the lock.
    ///
    /// # Cancel safety
    /// The lease ends as soon as you call this method. If you drop the future, the client sends the
    /// release again in the background.
    #[doc(alias = "unlock")]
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
