//! [`Client::inspect`], [`Client::status`], [`Client::force_release`] and their relatives: the holders of a lock, its
//! waiters, and their removal.

use tairlock_core::driver::inspect;

use crate::{
    Client, Error, Holder, LockSnapshot,
    driver::{complete, gate},
};

impl Client {
    /// Returns the holder of the lock `key` at this moment; `None` if it is free.
    ///
    /// The query takes one round trip, and does not wait. The holder may have changed by the time the caller looks at it, so do
    /// not decide by it whether the lock can be acquired.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// assert!(client.inspect("report").await?.is_none());
    /// let _guard = client.lock("report").acquire().await?;
    /// let holder = client.inspect("report").await?.expect("a holder");
    /// println!("{:?} since {:?}", holder.label(), holder.since());
    /// assert!(holder.is_own());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed, or if the key holds anything but a lock;
    /// [`Error::Config`] for an unusable key, before anything is sent; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn inspect(&self, key: impl AsRef<[u8]>) -> Result<Option<Holder>, Error> {
        gate(async move {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::holder(inner, key)).await
        })
        .await
    }

    /// Returns the lock `key` as it is at this moment: its kind, all of its holders, and its waiters in their order.
    ///
    /// It works for every kind of lock, and reads the queue and then the holders. A holder may be stuck because it waits
    /// itself: look for its label among the waiters of other locks.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let _permits = client.semaphore("uploads", 8).acquire_many(3).await?;
    /// let status = client.status("uploads").await?;
    /// assert_eq!(status.kind(), Some(tairlock::LockKind::Semaphore { permits: 8 }));
    /// assert_eq!((status.holders().len(), status.permits_in_use()), (1, 3));
    /// for waiter in status.waiters() {
    ///     println!("{:?} has waited {:?}", waiter.label(), waiter.waited());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`inspect`](Client::inspect).
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn status(&self, key: impl AsRef<[u8]>) -> Result<LockSnapshot, Error> {
        gate(async move {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::status(inner, key)).await
        })
        .await
    }

    /// Returns the number of clients that wait in the server's queue for the lock `key`.
    ///
    /// The callers of one client wait for a plain lock as one. Those that want permits count singly.
    /// A client that died can count until the next release. A caller with `fair(false)` or a
    /// `poll_interval` never counts.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// assert_eq!(client.waiters("report").await?, 0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`inspect`](Client::inspect). A quorum has no queue, so the error's kind is
    /// [`BackendErrorKind::Unsupported`](crate::BackendErrorKind::Unsupported).
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn waiters(&self, key: impl AsRef<[u8]>) -> Result<u64, Error> {
        gate(async move {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::waiters(inner, key)).await
        })
        .await
    }

    /// Releases the lock `key` of `holder` alone, and returns whether it still held it. Another holder is never touched.
    ///
    /// `holder` comes from [`inspect`](Client::inspect) or [`status`](Client::status), and may be one reader or one holder
    /// of permits. The next waiters get what becomes free, as after any release. The holder learns of its loss as after
    /// [`force_release`](Client::force_release), and may still be at work until then. Callers of one client that pass
    /// a lease on among themselves have one token, and so count as one holder.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let stuck = client.lock("report").acquire().await?;
    /// let holder = client.inspect("report").await?.expect("a holder");
    /// assert!(client.force_release_holder("report", &holder).await?);
    /// let next = client.lock("report").acquire().await?;
    /// assert!(!client.force_release_holder("report", &holder).await?);
    /// assert!(next.is_held() && !stuck.is_held());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed. The call can be repeated safely.
    /// [`Error::Config`] for an unusable key; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the holder may be released or not.
    pub async fn force_release_holder(
        &self,
        key: impl AsRef<[u8]>,
        holder: &Holder,
    ) -> Result<bool, Error> {
        gate(async move {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::force_release_holder(inner, key, holder)).await
        })
        .await
    }

    /// Releases the lock `key` of any holder, and returns that holder; `None` if the lock was free. Of a read/write lock or
    /// a semaphore, it releases all holders. [`force_release_holder`](Client::force_release_holder) releases only the one
    /// that was seen.
    ///
    /// **It deletes any string at `key`, even your application's data.** Check the key with [`inspect`](Client::inspect) first.
    ///
    /// Use it to recover from a holder that hangs. The server reports the change to that holder, whose lease is then lost
    /// ([`LossReason::KeyMissing`](crate::LossReason::KeyMissing)). If the server does not track keys, the holder learns it
    /// at its next renewal. Until then there may be two holders, and only a fence that the store checks keeps the first
    /// from writing. A guard of this client learns it at once.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let stuck = client.lock("report").acquire().await?;
    /// let holder = client.force_release("report").await?.expect("a holder");
    /// println!("released the lock of {:?}", holder.label());
    /// assert!(client.inspect("report").await?.is_none());
    /// # drop(stuck); Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed, or if the key holds anything but a lock, which is left
    /// there. After a lost reply the lock may have been released or not: [`inspect`](Client::inspect) it.
    /// [`Error::Config`] for an unusable key; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the lock may be released or not.
    pub async fn force_release(&self, key: impl AsRef<[u8]>) -> Result<Option<Holder>, Error> {
        gate(async move {
            let (inner, key) = (self.inner(), self.key(key.as_ref())?);
            complete(&inner.state.clock, inspect::force_release(inner, key)).await
        })
        .await
    }
}
