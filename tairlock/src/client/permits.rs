//! [`Client::rw_lock`] and [`Client::semaphore`]: locks that several callers can hold.

use crate::{
    Client,
    lock::{rw_lock::RwLock, semaphore::Semaphore},
};

impl Client {
    /// Returns the read/write lock called `key`, which either one writer or any number of readers
    /// can hold.
    ///
    /// Do not use the same key for a plain lock. This method sends nothing to the server, and an
    /// invalid key is reported when you call [`RwLock::read`] or [`RwLock::write`].
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let _reader = client.rw_lock("prices").read().await?;
    /// assert!(client.rw_lock("prices").try_read().await?.is_some());
    /// # Ok(()) }
    /// ```
    pub fn rw_lock(&self, key: impl AsRef<[u8]>) -> RwLock {
        RwLock::new(self.lock(key))
    }

    /// Returns the semaphore called `key`, which up to `permits` callers can hold at a time.
    ///
    /// `permits` must be at least 1, and all clients must pass the same number. Do not use the same
    /// key for a plain lock. This method sends nothing to the server, and an invalid key or number
    /// is reported when you call [`Semaphore::acquire`].
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let _permit = client.semaphore("uploads", 1).acquire().await?;
    /// assert!(client.semaphore("uploads", 1).try_acquire().await?.is_none());
    /// # Ok(()) }
    /// ```
    pub fn semaphore(&self, key: impl AsRef<[u8]>, permits: u32) -> Semaphore {
        Semaphore::new(self.lock(key), permits)
    }
}
