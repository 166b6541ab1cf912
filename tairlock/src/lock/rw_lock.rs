//! [`RwLock`]: a lock with one writer or many readers.

use std::{ops::Deref, sync::Arc};

use tairlock_core::{lease::holders::Holders, options::LockOptions, token::permits::Permits};

use super::{Lock, guard::LockGuard};
use crate::{
    DetachedLease, Error, ReleaseOutcome,
    driver::{ClientCore, complete, gate, report},
};

/// A lock that one writer or any number of readers can hold. See [`Client::rw_lock`](crate::Client::rw_lock).
///
/// Waiters are served in order of arrival: readers that arrive later do not pass a writer that waits. Readers that wait next
/// to each other receive the lock together. A holder that dies keeps its part for the rest of its TTL.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let client = tairlock::Client::in_memory();
/// let prices = client.rw_lock("prices");
/// let (one, two) = (prices.read().await?, prices.read().await?);
/// assert!(prices.try_write().await?.is_none());
/// one.release().await?;
/// two.release().await?;
///
/// let writer = prices.write().await?;
/// let reader = writer.downgrade().await?; // no other writer in between
/// assert!(prices.try_read().await?.is_some());
/// # drop(reader); Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lock is not held before `read` or `write`"]
pub struct RwLock {
    client: Result<Arc<ClientCore>, Error>,
    request: Result<LockOptions, Error>,
}

impl RwLock {
    tairlock_core::__lock_options!();

    /// Acquires the lock for reading, and waits while a writer holds it or waits ahead.
    ///
    /// # Errors
    /// As [`Lock::acquire`]. [`Error::OtherKind`] if the key is in use as another kind of lock. A quorum has no read/write
    /// locks, and a server needs Lua scripts: [`Error::Backend`] otherwise.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn read(&self) -> Result<LockGuard, Error> {
        report(self.reader().acquire().await)
    }

    /// Acquires the lock for writing, and waits while another client holds it.
    ///
    /// # Errors
    /// As [`RwLock::read`].
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn write(&self) -> Result<WriteGuard, Error> {
        report(self.writer().acquire().await.map(WriteGuard::new))
    }

    /// Acquires the lock for reading if no writer holds it or waits. `Ok(None)` means that one does.
    ///
    /// # Errors
    /// As [`RwLock::read`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn try_read(&self) -> Result<Option<LockGuard>, Error> {
        report(self.reader().try_acquire().await)
    }

    /// Acquires the lock for writing if it is free now. `Ok(None)` means that another client holds it.
    ///
    /// # Errors
    /// As [`RwLock::try_read`].
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn try_write(&self) -> Result<Option<WriteGuard>, Error> {
        gate(async { Ok(self.writer().try_acquire().await?.map(WriteGuard::new)) }).await
    }

    /// Returns the reader's part as a [`Lock`], to acquire it together with others ([`Client::lock_all`]).
    ///
    /// [`Client::lock_all`]: crate::Client::lock_all
    pub fn reader(&self) -> Lock {
        self.lock(Permits::READ)
    }

    /// Returns the writer's part as a [`Lock`], to acquire it together with others ([`Client::lock_all`]).
    ///
    /// [`Client::lock_all`]: crate::Client::lock_all
    pub fn writer(&self) -> Lock {
        self.lock(Permits::WRITE)
    }

    /// Returns the holders at this moment, and the number of entries in the server's queue.
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed; [`Error::OtherKind`]; [`Error::Config`]; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn holders(&self) -> Result<Holders, Error> {
        report(self.reader().holders().await)
    }

    pub(crate) fn new(Lock { client, request }: Lock) -> Self {
        Self { client, request }
    }

    fn lock(&self, permits: Permits) -> Lock {
        Lock::new(self.client.clone(), self.request.clone())
            .map_options(|options| options.with_permits(permits))
    }
}

/// Holds a [`RwLock`] for writing while it lives. It has all methods of [`LockGuard`].
#[derive(Debug)]
#[must_use = "a guard that is dropped at once holds nothing: write `let _guard = …`, because `let _ = …` drops at once too"]
pub struct WriteGuard {
    guard: LockGuard,
}

impl WriteGuard {
    /// Returns the guard of a writer.
    pub(crate) const fn new(guard: LockGuard) -> Self {
        Self { guard }
    }

    /// Becomes a reader, without a gap in which another writer could hold the lock. Readers that wait receive it too.
    ///
    /// A guard that shares the lease of an enclosing call ([`RwLock::reentrant`]) changes nothing.
    /// Nor does one whose lock is kept by a call that has outlived its caller.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease has ended. [`Error::Backend`] if a server or the network failed; the lock is then released
    /// in the background.
    ///
    /// # Cancel safety
    /// If the future is dropped, the lock is released.
    pub async fn downgrade(self) -> Result<LockGuard, Error> {
        gate(async {
            let (clock, mut guard) = (self.guard.0.clock().clone(), self.guard);
            complete(&clock, guard.0.downgrade()).await?;
            Ok(guard)
        })
        .await
    }

    /// Ends the guard without releasing the lock, and returns the lease as a value for [`Client::resume_writer`].
    ///
    /// # Errors
    /// As [`LockGuard::detach`].
    ///
    /// [`Client::resume_writer`]: crate::Client::resume_writer
    pub fn detach(self) -> Result<DetachedLease, Error> {
        report(self.guard.detach())
    }

    /// Releases the lock, and returns the outcome.
    ///
    /// # Errors
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    /// As [`LockGuard::release`].
    pub async fn release(self) -> Result<ReleaseOutcome, Error> {
        report(self.guard.release().await)
    }
}

impl Deref for WriteGuard {
    type Target = LockGuard;

    fn deref(&self) -> &LockGuard {
        &self.guard
    }
}
