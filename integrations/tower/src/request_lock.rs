//! [`RequestLock`]: a lock that is held while a request is handled.

use std::{fmt, ops::Deref};

use tairlock::{
    __private::{finish_on_cancel, gate, name_of, report},
    Client, Error, Lease, LossReason,
};

use crate::{
    held_locks::{HeldLocks, SharedGuard},
    key::{LockKey, default_name, lock_for},
    lock_mode::{Exclusive, LockMode},
    lock_owner::LockOwner,
    rejection::Rejection,
    rejection_handler::{LockRejection, RejectionHandler},
};

/// A lock that is held while a request is handled, with the [`LockKey`] that was read from the request.
///
/// Dropping it releases the lock in the background. [`run`](Self::run) and [`release`](Self::release)
/// wait for the release, so that the client's next request finds the lock free.
#[must_use = "the lock is released when this is dropped"]
pub struct RequestLock<K> {
    key: K,
    lease: Lease,
    guard: SharedGuard,
}

impl<K: LockKey> RequestLock<K> {
    /// Acquires the lock of `key`.
    ///
    /// # Errors
    /// [`Rejection::Lock`] as [`tairlock::Lock::acquire`].
    ///
    /// # Cancel safety
    /// As [`tairlock::Lock::acquire`].
    pub async fn acquire(client: &Client, key: K) -> Result<Self, Rejection> {
        Self::acquire_in(client, key, Exclusive).await
    }

    /// Acquires the lock of `key` in a [mode](crate::mode): for reading, for writing, or one permit.
    ///
    /// # Errors
    /// As [`RequestLock::acquire`].
    ///
    /// # Cancel safety
    /// As [`RequestLock::acquire`].
    pub async fn acquire_in(
        client: &Client,
        key: K,
        mode: impl LockMode<K>,
    ) -> Result<Self, Rejection> {
        let extracted = Self::extract(client, key, mode, RejectionHandler::default()).await;
        extracted.map_err(|rejected| rejected.rejection().clone())
    }

    /// As [`acquire_in`](Self::acquire_in), for the extractors. The rejection has the lock's name.
    pub(crate) async fn extract(
        client: &Client,
        key: K,
        mode: impl LockMode<K>,
        handler: RejectionHandler,
    ) -> Result<Self, LockRejection> {
        let lock = lock_for(client, &key, mode.permits(&key));
        match SharedGuard::acquire(&lock).await {
            Ok(guard) => Ok(Self { key, lease: guard.guard.lease().clone(), guard }),
            Err(error) => {
                let name = name_of(&lock).unwrap_or_else(default_name::<K>);
                Err(LockRejection::new(error.into(), handler).named(name).not_executed())
            }
        }
    }
}

impl<K> RequestLock<K> {
    /// A view of the lease, which can be cloned and moved elsewhere.
    #[must_use]
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    pub(crate) const fn shared(&self) -> &SharedGuard {
        &self.guard
    }

    /// Resolves when the lease is lost, with the reason.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn lost(&self) -> LossReason {
        self.guard.guard.lost().await
    }

    /// Runs `work` as `#[distributed_lock]` runs a body, and releases the lock before it returns.
    ///
    /// `work` is dropped at its next await if the lease is lost, or after 5 min unless the lock has a
    /// [`max_hold`](tairlock::Lock::max_hold). An error of `work` takes precedence over one of the
    /// release. A nested call for the same lock shares the lease if it is `reentrant`; otherwise it
    /// gets [`Error::WouldDeadlock`] at once.
    ///
    /// # Errors
    /// The error of `work`; [`Error::Lost`] if `work` was dropped, or the lease was lost before it was done.
    ///
    /// # Cancel safety
    /// Dropping the future drops `work` at its next await and releases the lock in the background.
    /// A write that `work` has sent may then take effect under the next holder.
    /// [`run_to_end`](Self::run_to_end) prevents that.
    pub async fn run<T, E: From<Error>>(
        self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        report(run_and_release(self.guard, work).await)?
    }

    /// As [`run`](Self::run), but `work` runs to its end under the lock even if its caller is
    /// dropped. The handler of an extractor does not need it, because that handler finishes anyway.
    ///
    /// # Errors
    /// As [`run`](Self::run). A lost lease still drops `work`.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, `work` and the lock move to a new task, as with
    /// [`OnCancel::Finish`](crate::OnCancel::Finish).
    pub async fn run_to_end<T: Send + 'static, E: From<Error> + 'static>(
        self,
        work: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        gate(finish_on_cancel(|begun| async move {
            begun.mark();
            run_and_release(self.guard, work).await
        }))
        .await?
    }

    /// Releases the lock, and waits until it is free.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease had ended before: part of the work was then done without the lock.
    ///
    /// # Cancel safety
    /// Dropping the future continues the release in the background.
    pub async fn release(self) -> Result<(), Error> {
        report(HeldLocks::of(self.guard).release().await)
    }
}

async fn run_and_release<T, E>(
    guard: SharedGuard,
    work: impl Future<Output = Result<T, E>>,
) -> Result<Result<T, E>, Error> {
    let owner = LockOwner::of(guard, true)?;
    // No `E` lives across the release, so the future is `Send` with `Box<dyn Error>` too.
    let (output, locks) =
        match owner.run(|| (), work).await.map(|(output, locks)| Ok((output?, locks)))? {
            Ok(done) => done,
            Err(error) => return Ok(Err(error)),
        };
    locks.release().await?;
    Ok(Ok(output))
}

impl<K> Deref for RequestLock<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.key
    }
}

impl<K> fmt::Debug for RequestLock<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestLock").field("guard", &self.guard.guard).finish_non_exhaustive()
    }
}
