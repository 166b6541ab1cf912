//! [`Client::lock_all`]: several locks of any kind, all or none.

use std::sync::Arc;

use tairlock_core::lease::set::LockSet;

use crate::{
    Client,
    lock::{Lock, multi::LockAll},
};

/// A lock for [`Client::lock_all`]: a key, or a [`Lock`] with its options.
pub trait IntoLock {
    /// Returns the lock, of `client` unless it has another one.
    fn into_lock(self, client: &Client) -> Lock;
}

impl<K: AsRef<[u8]>> IntoLock for K {
    fn into_lock(self, client: &Client) -> Lock {
        client.lock(self)
    }
}

impl IntoLock for Lock {
    fn into_lock(self, _client: &Client) -> Lock {
        self
    }
}

impl IntoLock for &Lock {
    fn into_lock(self, _client: &Client) -> Lock {
        self.clone()
    }
}

impl Client {
    /// Returns several locks that are acquired together, all or none.
    ///
    /// Each lock is a key, or a [`Lock`] of any kind, such as those that [`RwLock::reader`], [`RwLock::writer`] and
    /// [`Semaphore::permits`] return.
    ///
    /// The locks are acquired in the order of their keys' bytes, by every caller, so that two callers never wait for each
    /// other. A lock that is given twice counts once: with the options of the first, and with the fence and the confirmation
    /// that either asks for. The permits of one semaphore add up. Without any lock, with more than 1,000,000, or with a key in
    /// two modes, [`LockAll::acquire`] fails before anything is sent.
    ///
    /// Of several calls without a wait for the same free keys, one wins. Behind a proxy with
    /// several shards, and in a client's first call on a cluster, each may get a part and give up.
    /// Give the keys one hash tag there.
    ///
    /// An option that you set on one lock applies to that lock, and an option of [`LockAll`]
    /// applies to all. `guards.leases().lost()` tells you which lock was lost.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let guards = client.lock_all(["account:7", "account:3"]).acquire().await?;
    /// guards.release().await?;
    ///
    /// let guards = client.lock_all([
    ///     client.lock("order:42"),
    ///     client.rw_lock("prices").reader(),
    ///     client.semaphore("partner", 8).permits(2),
    /// ]);
    /// guards.acquire().await?.release().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// [`RwLock::reader`]: crate::RwLock::reader
    /// [`RwLock::writer`]: crate::RwLock::writer
    /// [`Semaphore::permits`]: crate::Semaphore::permits
    pub fn lock_all<L: IntoLock>(&self, locks: impl IntoIterator<Item = L>) -> LockAll {
        let locks = locks.into_iter().map(|lock| lock.into_lock(self).options_of(self.inner()));
        LockAll::new(Ok(Arc::clone(self.inner())), LockSet::new(locks))
    }
}
