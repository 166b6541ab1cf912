//! [`Client::resume`]: a detached lease becomes a guard again.

use tairlock_core::driver::resume;

use crate::{
    Client, DetachedLease, Error, LockGuard, WriteGuard,
    driver::{complete, gate, report},
};

impl Client {
    /// Takes over a lock that was handed on by [`LockGuard::detach`], usually in another process.
    /// Returns a guard, whose lock this client renews from now on.
    ///
    /// **Only one client can resume a detached lease**, even if several clients have a copy of it,
    /// because resuming replaces the lock's token on the server. This client must use the same
    /// server, cluster or quorum as the client that detached the lease.
    ///
    /// It works for every kind of lock, and takes the key and the options from the lease. **If you
    /// know the key of a plain lock, use [`Lock::resume`](crate::Lock::resume)**, which checks it.
    ///
    /// The lock keeps its fencing token. The new guard measures its remaining time from this call,
    /// so the two machines' clocks need not agree.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let detached = client.lock("import:7").acquire().await?.detach()?;
    /// let text = detached.to_secret(); // for another process
    ///
    /// let guard = client.resume(text.parse()?).await?;
    /// assert!(guard.is_held());
    /// assert!(client.resume(text.parse()?).await.unwrap_err().is_lost());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Lost`]: the lease has already ended, another client has resumed it, or its key is
    ///   on another server.
    /// - [`Error::Backend`], or [`Error::NoQuorum`] on a quorum: a server or the network failed. If
    ///   the server did not execute the call, you can resume the same lease again. If the server
    ///   did execute it, the lock is released in the background.
    /// - [`Error::NotReplicated`]: too few replicas acknowledged the takeover in time, so the lock
    ///   was released.
    /// - [`Error::Config`]: the lease is not that of a lock with this client's prefix, so nothing
    ///   was sent.
    /// - [`Error::Closed`]: the client has been closed.
    ///
    /// # Cancel safety
    /// If you drop the future after the server has executed the call, the lock is released in the
    /// background.
    pub async fn resume(&self, lease: DetachedLease) -> Result<LockGuard, Error> {
        report(
            complete(&self.inner().state.clock, resume(self.inner(), lease)).await.map(LockGuard),
        )
    }

    /// Takes over the detached write lock of a read/write lock. Unlike [`Client::resume`], it
    /// returns a [`WriteGuard`], which you can [downgrade](WriteGuard::downgrade) to a read lock.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let detached = client.rw_lock("prices").write().await?.detach()?;
    /// let writer = client.resume_writer(detached).await?;
    /// writer.downgrade().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same errors as [`Client::resume`]. If the lease does not belong to a writer, the call
    /// fails with [`Error::Config`], and sends nothing.
    ///
    /// # Cancel safety
    /// The same as for [`Client::resume`].
    pub async fn resume_writer(&self, lease: DetachedLease) -> Result<WriteGuard, Error> {
        gate(async { self.resume(lease.checked_writer()?).await.map(WriteGuard::new) }).await
    }
}
