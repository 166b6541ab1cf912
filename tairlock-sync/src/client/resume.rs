//! [`Client::resume`]: a detached lease becomes a guard again.
// Made of `tairlock/src/client/resume.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use tairlock_core::driver::resume;

use crate::{
    Client, DetachedLease, Error, LockGuard, WriteGuard,
    driver::{complete, gate, report},
};

impl Client {
    /// Makes a guard of a detached lease of any kind of lock, which this client then renews.
    ///
    /// The server replaces the lock's token in one step. So **one client at most can resume a lease**, however many have a
    /// copy of the value. The fence stays the same, and the key is the one that was detached, whatever prefix this client
    /// has. The client must use the same server, cluster or quorum.
    ///
    /// The guard's time is measured from this call. No clock of another machine matters for it.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let detached = client.lock("import:7").acquire()?.detach()?;
    /// let text = detached.to_secret(); // for another process
    ///
    /// let guard = client.resume(text.parse()?)?;
    /// assert!(guard.is_held());
    /// assert!(client.resume(text.parse()?).unwrap_err().is_lost());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Lost`]: the lease ended before this call, another client resumed it, or the key is on another server.
    /// - [`Error::Backend`], or [`Error::NoQuorum`] on a quorum: a server or the network failed. The same value can be
    ///   resumed again if the server has not executed the call. Otherwise the lock is released in the background.
    /// - [`Error::NotReplicated`]: too few replicas acknowledged it in time, and the lock was released.
    /// - [`Error::Closed`].
    pub fn resume(&self, lease: DetachedLease) -> Result<LockGuard, Error> {
        report(complete(&self.inner().state.clock, resume(self.inner(), lease)).map(LockGuard))
    }

    /// Makes a guard of the detached lease of a writer, which can become a reader again ([`WriteGuard::downgrade`]).
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let detached = client.rw_lock("prices").write()?.detach()?;
    /// let writer = client.resume_writer(detached)?;
    /// writer.downgrade()?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Client::resume`]. [`Error::Config`] if the lease is not that of a writer; nothing was sent then.
    pub fn resume_writer(&self, lease: DetachedLease) -> Result<WriteGuard, Error> {
        gate(|| self.resume(lease.checked_writer()?).map(WriteGuard::new))
    }
}
