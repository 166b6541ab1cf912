//! [`Client`]: the entry point, with one backend, one lease manager, and the local wait queues.

#[cfg(feature = "redis")]
mod access;
pub(crate) mod builder;
#[cfg(feature = "cluster")]
mod cluster;
#[cfg(feature = "redis")]
mod connect;
pub(crate) mod default;
mod disabled;
mod doctor;
pub(crate) mod inspect;
pub(crate) mod lock_all;
mod permits;
mod resume;
#[cfg(feature = "test-util")]
pub(crate) mod scoped_default;
#[cfg(not(feature = "test-util"))]
pub(crate) mod scoped_default_noop;
#[cfg(feature = "sentinel")]
mod sentinel;

use std::{fmt, sync::Arc};

#[cfg(not(feature = "test-util"))]
pub(crate) use scoped_default_noop as scoped_default;
use tairlock_core::{
    client::config::ClientOptions, driver::backend::Backend, options::LockOptions,
};

use crate::{Error, Key, driver::ClientCore, lock::Lock, runtime::AsyncIo};

/// The entry point: a client of one server, cluster or quorum.
///
/// Create one client for the whole program, and clone it where it is needed. Cloning is cheap, and all clones share the
/// connections, the renewals and the local queues. Callers that want the same lock wait in one queue, and only the first
/// of them sends commands.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let client = tairlock::Client::in_memory();
/// let guard = client.lock("invoice:7").acquire().await?;
/// assert!(guard.is_held());
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Client(Arc<ClientCore>);

impl Client {
    /// Returns the lock called `key`: any non-empty bytes, up to [`Key::MAX_LEN`] with the client's prefix.
    ///
    /// The client sends nothing before [`Lock::acquire`] or [`Lock::try_acquire`], which also reject an unusable key.
    pub fn lock(&self, key: impl AsRef<[u8]>) -> Lock {
        let options = |key| LockOptions { confirm: self.0.state.confirm, ..LockOptions::new(key) };
        Lock::new(Ok(Arc::clone(&self.0)), self.key(key.as_ref()).map(options))
    }

    /// Closes the client: rejects new operations, stops renewals, and releases every lock that is held.
    ///
    /// Waits for the releases, for at most two response timeouts, and returns whether all were acknowledged. A lock
    /// whose release was not ends with its TTL. Guards that are still alive are released, and a wait for their loss ends.
    /// A body that runs under the attribute or under `run_while_leader` ends as after a loss.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let guard = client.lock("job").acquire().await?;
    /// assert!(client.close().await);
    /// assert!(!guard.is_held());
    /// assert!(client.lock("job").acquire().await.is_err());
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// The releases go on if the future is dropped.
    pub async fn close(&self) -> bool {
        self.0.close().await
    }

    fn new(backend: Arc<dyn Backend>, options: ClientOptions) -> Self {
        Self(Arc::new(ClientCore::new(Arc::new(AsyncIo), backend, options)))
    }

    /// Returns `key` with the client's prefix.
    pub(crate) fn key(&self, key: &[u8]) -> Result<Key, Error> {
        self.0.state.key(key)
    }

    pub(crate) const fn inner(&self) -> &Arc<ClientCore> {
        &self.0
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
