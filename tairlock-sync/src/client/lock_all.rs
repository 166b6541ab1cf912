//! [`Client::lock_all`]: several locks of any kind, all or none.
// Made of `tairlock/src/client/lock_all.rs` by `TWINS=overwrite cargo tidy`: edit it there.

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
    /// Returns a set of locks that you acquire together: you get either all of them or none.
    ///
    /// Each item is a key or a [`Lock`]. To include a read/write lock or a semaphore, pass the
    /// result of [`RwLock::reader`], [`RwLock::writer`] or [`Semaphore::permits`]. Every caller
    /// acquires the locks in the byte order of their keys, so two callers cannot deadlock.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let guards = client.lock_all(["account:7", "account:3"]).acquire()?;
    /// guards.release()?;
    ///
    /// let guards = client.lock_all([
    ///     client.lock("order:42"),
    ///     client.rw_lock("prices").reader(),
    ///     client.semaphore("partner", 8).permits(2),
    /// ]);
    /// guards.acquire()?.release()?;
    /// # Ok(()) }
    /// ```
    ///
    /// An option that you set on one `Lock` applies only to that lock, and an option of [`LockAll`]
    /// applies to all locks. If a lock is lost, `guards.leases().lost()` tells you which lock it
    /// was.
    ///
    /// A lock that appears twice is acquired once, with the options of its first appearance. It
    /// also gets a fencing token or a confirmation if either appearance asks for that. If a
    /// semaphore appears twice, its permits are added up.
    ///
    /// [`LockAll::acquire`] fails without sending a command if the set is empty, has more than
    /// 1,000,000 locks, or has one key in two modes, such as read and write.
    ///
    /// If several callers try the same free keys at the same moment with a `wait` of zero, one
    /// caller normally gets them all. In two cases, each caller can get only some keys, and then
    /// all callers fail: behind a proxy with several shards, and in a client's first call on a
    /// cluster. To prevent that, give all keys the same hash tag, as in `{bank}:3` and `{bank}:7`.
    ///
    /// [`RwLock::reader`]: crate::RwLock::reader
    /// [`RwLock::writer`]: crate::RwLock::writer
    /// [`Semaphore::permits`]: crate::Semaphore::permits
    pub fn lock_all<L: IntoLock>(&self, locks: impl IntoIterator<Item = L>) -> LockAll {
        let locks = locks.into_iter().map(|lock| lock.into_lock(self).options_of(self.inner()));
        LockAll::new(Ok(Arc::clone(self.inner())), LockSet::new(locks))
    }
}
