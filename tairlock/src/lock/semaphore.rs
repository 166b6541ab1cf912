//! [`Semaphore`]: a lock with a number of permits.

use std::sync::Arc;

use tairlock_core::{
    driver::inspect::resize, lease::holders::Holders, options::LockOptions, token::permits::Permits,
};

use super::{Lock, guard::LockGuard};
use crate::{
    Error,
    driver::{ClientCore, complete, gate, report},
};

/// A semaphore whose permits the clients of a server share. See [`Client::semaphore`](crate::Client::semaphore).
///
/// Each guard has a lease of its own, which is renewed while the guard lives. The permits of a holder that dies are free again
/// when its TTL has passed. Waiters are served in order of arrival, so that a caller that wants many permits gets its turn.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let client = tairlock::Client::in_memory();
/// let uploads = client.semaphore("uploads", 3);
/// let one = uploads.acquire().await?;
/// let two = uploads.acquire_many(2).await?;
/// assert!(uploads.try_acquire().await?.is_none());
/// two.release().await?;
/// assert!(uploads.try_acquire().await?.is_some());
/// # drop(one); Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "no permit is held before `acquire` or `try_acquire`"]
pub struct Semaphore {
    client: Result<Arc<ClientCore>, Error>,
    request: Result<LockOptions, Error>,
    permits: u32,
}

impl Semaphore {
    tairlock_core::__lock_options!();

    /// Sets whether the caller accepts the number of permits that the semaphore has on the server. Defaults to `false`: another
    /// number is [`Error::OtherKind`].
    ///
    /// Set it before a rolling deployment that changes the number. The caller's own number then counts only if the semaphore has
    /// no holder; [`resize`](Self::resize) changes one that is never empty. A caller that wants more permits at once than the
    /// semaphore has still fails.
    pub fn adopt_permits(self, adopts_permits: bool) -> Self {
        self.set(|options| Ok(LockOptions { adopts_permits, ..options }))
    }

    /// Acquires a permit, and waits until one is free.
    ///
    /// # Errors
    /// As [`Lock::acquire`]. [`Error::OtherKind`] if the key is in use with another number of permits, or as another kind of
    /// lock. A quorum has no semaphores, and a server needs Lua scripts: [`Error::Backend`] otherwise.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<LockGuard, Error> {
        report(self.acquire_many(1).await)
    }

    /// Acquires `count` permits together, and waits until so many are free. Callers that arrive later wait behind.
    ///
    /// # Errors
    /// As [`Semaphore::acquire`]. [`Error::Config`] if `count` is zero, or more than the semaphore has.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn acquire_many(&self, count: u32) -> Result<LockGuard, Error> {
        report(self.lock(count).acquire().await)
    }

    /// Acquires a permit if one is free now. `Ok(None)` means that others hold or wait for all of them.
    ///
    /// **Check the `Option`.** Unlike in tokio, a full semaphore is not an error, so `?` alone lets
    /// every caller go on. To get an
    /// error instead, acquire without a wait:
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// # let client = tairlock::Client::in_memory();
    /// let uploads = client.semaphore("uploads", 1).wait(std::time::Duration::ZERO);
    /// let _permit = uploads.acquire().await?;
    /// assert!(uploads.acquire().await.is_err_and(|error| error.is_busy()));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Semaphore::acquire`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        report(self.try_acquire_many(1).await)
    }

    /// Acquires `count` permits together if so many are free now. `Ok(None)` means that the caller got none.
    ///
    /// # Errors
    /// As [`Semaphore::try_acquire`]. [`Error::Config`] if `count` is zero, or more than the semaphore has.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn try_acquire_many(&self, count: u32) -> Result<Option<LockGuard>, Error> {
        report(self.lock(count).try_acquire().await)
    }

    /// Returns `count` permits as a [`Lock`], to acquire them together with others ([`Client::lock_all`]).
    ///
    /// [`Client::lock_all`]: crate::Client::lock_all
    pub fn permits(&self, count: u32) -> Lock {
        self.lock(count)
    }

    /// Changes the number of permits of a semaphore that is in use, and returns the semaphore with the new number.
    ///
    /// Holders keep their permits, even if there are then more than the new number. Programs with the old number fail with
    /// [`Error::OtherKind`] until nobody holds a permit, unless they [adopt](Self::adopt_permits) the new one. The number lasts
    /// only while somebody holds a permit: on an idle semaphore, the call succeeds and stores nothing.
    ///
    /// Replicas confirm the change like a write of a value: see
    /// [`confirm_writes`](crate::ClientBuilder::confirm_writes). If too few do, the error can be
    /// ambiguous. A semaphore that has opted out of the client's `confirm` does not wait for them.
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed. If that error is ambiguous, the change may still take effect later.
    /// [`Error::OtherKind`]; [`Error::Config`] if `permits` is zero; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the number may have changed or not. The call can be repeated.
    pub async fn resize(self, permits: u32) -> Result<Self, Error> {
        gate(async {
            let resized = Self { permits, ..self };
            let lock = resized.lock(1);
            let (client, options) = lock.parts()?;
            complete(&client.state.clock, resize(client, options, permits)).await?;
            Ok(resized)
        })
        .await
    }

    /// Returns the holders at this moment, and the number of entries in the server's queue.
    ///
    /// # Errors
    /// [`Error::Backend`] if a server or the network failed; [`Error::OtherKind`]; [`Error::Config`]; [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn holders(&self) -> Result<Holders, Error> {
        report(self.lock(1).holders().await)
    }

    pub(crate) fn new(Lock { client, request }: Lock, permits: u32) -> Self {
        Self { client, request, permits }
    }

    fn lock(&self, count: u32) -> Lock {
        let permits = Permits::of_semaphore(self.permits, count);
        Lock::new(self.client.clone(), self.request.clone())
            .map_options(|options| options.with_permits(permits))
    }
}
