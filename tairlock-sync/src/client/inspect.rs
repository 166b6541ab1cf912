//! [`Client::inspect`], [`Client::status`], [`Client::force_release`] and their relatives: the holders of a lock, its
//! waiters, and their removal.
// Made of `tairlock/src/client/inspect.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use tairlock_core::driver::inspect;

use crate::{
    Client, Error, Holder, LockSnapshot,
    driver::{complete, gate},
};

impl Client {
    /// Returns the current holder of the lock `key`, or `None` if the lock is free.
    ///
    /// Use it for status pages and debugging. Do not use it to decide whether to start work,
    /// because another caller can take the lock right after the reply. To take a lock only if it is
    /// free, call [`try_acquire`](crate::Lock::try_acquire). The query takes one round trip, and
    /// never waits for the lock.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// assert!(client.inspect("report")?.is_none());
    /// let _guard = client.lock("report").acquire()?;
    /// let holder = client.inspect("report")?.expect("a holder");
    /// println!("{:?} since {:?}", holder.label(), holder.since());
    /// assert!(holder.is_own());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Backend`]: the server or the network failed, or the key holds something other
    ///   than a lock.
    /// - [`Error::Config`]: the key is invalid, so nothing was sent.
    /// - [`Error::Closed`]: the client has been closed.
    #[doc(alias = "is_locked")]
    pub fn inspect(&self, key: impl AsRef<[u8]>) -> Result<Option<Holder>, Error> {
        gate(|| {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::holder(inner, key))
        })
    }

    /// Returns the current state of the lock `key`: its kind, all of its holders, and its waiters
    /// in their order.
    ///
    /// It works for plain locks, read/write locks and semaphores. The call reads the waiters first
    /// and the holders afterwards. If a holder seems stuck, it may be waiting for another lock, so
    /// look for its label among the waiters of your other locks.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let _permits = client.semaphore("uploads", 8).acquire_many(3)?;
    /// let status = client.status("uploads")?;
    /// assert_eq!(status.kind(), Some(tairlock_sync::LockKind::Semaphore { permits: 8 }));
    /// assert_eq!((status.holders().len(), status.permits_in_use()), (1, 3));
    /// for waiter in status.waiters() {
    ///     println!("{:?} has waited {:?}", waiter.label(), waiter.waited());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same errors as [`inspect`](Client::inspect).
    pub fn status(&self, key: impl AsRef<[u8]>) -> Result<LockSnapshot, Error> {
        gate(|| {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::status(inner, key))
        })
    }

    /// Returns the number of waiters in the server's queue for the lock `key`.
    ///
    /// For a plain lock, all waiting callers of one client count as one waiter. For a read/write
    /// lock or a semaphore, each caller counts separately. A client that has crashed can still
    /// count until the lock's next release. A caller with `fair(false)` or a `poll_interval` is not
    /// in the queue, and never counts.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// assert_eq!(client.waiters("report")?, 0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same errors as [`inspect`](Client::inspect). A quorum has no queue, so the call fails
    /// there with [`BackendErrorKind::Unsupported`](crate::BackendErrorKind::Unsupported).
    pub fn waiters(&self, key: impl AsRef<[u8]>) -> Result<u64, Error> {
        gate(|| {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::waiters(inner, key))
        })
    }

    /// Takes the lock `key` away from `holder`, and returns whether that holder still had it. If
    /// somebody else holds the lock by now, nothing changes.
    ///
    /// Get `holder` from [`inspect`](Client::inspect) or [`status`](Client::status). It can also be
    /// one reader of a read/write lock, or one holder of a semaphore's permits. The next waiter
    /// then gets the lock, as after a normal release.
    ///
    /// The former holder may keep working until it notices the loss;
    /// [`force_release`](Client::force_release) says when that happens. If callers of one client
    /// hand the lock directly to each other, they share one token, and so count as the same holder.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let stuck = client.lock("report").acquire()?;
    /// let holder = client.inspect("report")?.expect("a holder");
    /// assert!(client.force_release_holder("report", &holder)?);
    /// let next = client.lock("report").acquire()?;
    /// assert!(!client.force_release_holder("report", &holder)?);
    /// assert!(next.is_held() && !stuck.is_held());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Backend`]: the server or the network failed. You can safely repeat the call.
    /// - [`Error::Config`]: the key is invalid.
    /// - [`Error::Closed`]: the client has been closed.
    pub fn force_release_holder(
        &self,
        key: impl AsRef<[u8]>,
        holder: &Holder,
    ) -> Result<bool, Error> {
        gate(|| {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::force_release_holder(inner, key, holder))
        })
    }

    /// Takes the lock `key` away from whoever holds it, and returns that holder, or `None` if the
    /// lock was free.
    ///
    /// Use it to recover from a holder that hangs. On a read/write lock or a semaphore, it removes
    /// all holders. To remove only the holder that you have inspected, use
    /// [`force_release_holder`](Client::force_release_holder).
    ///
    /// **It deletes any string at `key`, even your application's data.** Check the key with
    /// [`inspect`](Client::inspect) first.
    ///
    /// The former holder keeps working until it notices the loss, so for a moment there can be two
    /// holders. Only a [fencing token](crate::Lock::fence) stops the former holder's writes. A
    /// holder in this client notices at once. Other clients are notified by the server, or notice
    /// at their next renewal if the server has no `CLIENT TRACKING`. The reason of the loss is
    /// [`LossReason::KeyMissing`](crate::LossReason::KeyMissing).
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let stuck = client.lock("report").acquire()?;
    /// let holder = client.force_release("report")?.expect("a holder");
    /// println!("released the lock of {:?}", holder.label());
    /// assert!(client.inspect("report")?.is_none());
    /// # drop(stuck); Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - [`Error::Backend`]: the key holds something other than a lock, which is not deleted; or
    ///   the server or the network failed. If the lock may have been released, the error is not
    ///   transient, because a second call could release the next holder's. Call
    ///   [`inspect`](Client::inspect) then.
    /// - [`Error::Config`]: the key is invalid.
    /// - [`Error::Closed`]: the client has been closed.
    pub fn force_release(&self, key: impl AsRef<[u8]>) -> Result<Option<Holder>, Error> {
        gate(|| {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::force_release(inner, key))
        })
    }
}
