//! [`Lock`]: a key with its options, and the calls that acquire it.
// Made of `tairlock/src/lock/mod.rs` by `TWINS=overwrite cargo tidy`: edit it there.

pub(crate) mod guard;
pub(crate) mod multi;
pub(crate) mod rw_lock;
pub(crate) mod semaphore;

use std::sync::Arc;

use tairlock_core::{
    driver::{acquire, inspect, resume_lock, try_acquire},
    lease::holders::Holders,
    options::LockOptions,
    telemetry::record_rejected,
};

use self::guard::LockGuard;
use crate::{
    ConfigError, Error, LockKind,
    driver::{ClientCore, complete, gate, report},
};

/// A lock's key and options. Call [`acquire`](Self::acquire) to take the lock.
///
/// [`Client::lock`](crate::Client::lock) returns a `Lock`. It is cheap to clone, and you can
/// acquire it any number of times.
///
/// ```
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// # let client = tairlock_sync::Client::in_memory();
/// let guard = client.lock("lock:report").acquire()?; // waits up to 3 s
/// println!("only this caller writes the report now");
/// guard.release()?; // Dropping the guard releases the lock too.
/// # Ok(()) }
/// ```
///
/// A held lock is a *lease*: the server deletes it when its time to live (TTL) ends, which is 10 s
/// by default. While the guard lives, the client renews the lease in the background, so your work
/// may take longer than the TTL. If your process crashes, the renewals stop, and the lock is free
/// after at most one TTL.
#[derive(Clone, Debug)]
#[must_use = "a lock is not held before `acquire` or `try_acquire`"]
pub struct Lock {
    client: Result<Arc<ClientCore>, Error>,
    pub(crate) request: Result<LockOptions, Error>,
}

impl Lock {
    /// Acquires the lock. If the lock is busy, the call waits for up to [`wait`](Lock::wait), which
    /// is 3 s by default.
    ///
    /// Callers of one client get the lock in the order of their calls, and different clients get it
    /// in the order of their arrival at the server. The time spent waiting does not count towards
    /// the TTL.
    ///
    /// # Errors
    /// - [`Error::TimedOut`]: the lock was busy for the whole wait. With a `wait` of zero, the
    ///   error is [`Error::Busy`] instead.
    /// - [`Error::Backend`], or [`Error::NoQuorum`] on a quorum: a server or the network failed.
    ///   The call retries a temporary failure until the wait is over, and returns a permanent
    ///   failure, such as a missing permission, at once.
    /// - [`Error::NotReplicated`]: too few replicas [confirmed](Lock::confirm) the lock in time.
    /// - [`Error::WouldDeadlock`]: the call is inside a function with `#[distributed_lock]` that
    ///   already holds this lock. See [`Lock::reentrant`].
    /// - [`Error::Config`]: the key or an option is invalid, so nothing was sent.
    /// - [`Error::Closed`]: the client is [shutting down](crate::Client::shutdown), or has been
    ///   closed.
    pub fn acquire(&self) -> Result<LockGuard, Error> {
        report(match self.validate() {
            Ok((inner, options)) => {
                complete(&inner.state.clock, acquire(inner, options)).map(LockGuard)
            }
            Err(error) => Err(error),
        })
    }

    /// Acquires the lock if it is free right now. Returns `Ok(None)` if the lock is busy.
    ///
    /// **Check the `Option`.** With `?` alone, your code continues without the lock when the lock
    /// is busy. If you want an error in that case, call [`Lock::acquire`] with a
    /// [`wait`](Lock::wait) of zero.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// # let client = tairlock_sync::Client::in_memory();
    /// match client.lock("lock:report").try_acquire()? {
    ///     Some(_guard) => println!("only this caller writes the report now"),
    ///     None => println!("somebody else is writing the report"),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// If this client has just dropped a guard of the same lock, the call first waits for that
    /// guard's release. So your own earlier guard does not make the lock look busy.
    ///
    /// # Errors
    /// The same errors as [`Lock::acquire`], except [`Error::Busy`], [`Error::TimedOut`] and
    /// [`Error::WouldDeadlock`]. In those three cases, the call returns `Ok(None)`.
    #[doc(alias = "try_lock")]
    pub fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        gate(|| {
            let (inner, options) = self.validate()?;
            Ok(complete(&inner.state.clock, try_acquire(inner, options))?.map(LockGuard))
        })
    }

    /// Takes over this lock from a guard that was [detached](LockGuard::detach), usually in another
    /// process. `text` is that of [`DetachedLease::to_secret`](crate::DetachedLease::to_secret).
    ///
    /// The guard gets the options of this `Lock`, and its hold limits count from this call. Only the
    /// fencing token is that of the text. Only one caller can resume a text.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// # let client = tairlock_sync::Client::in_memory();
    /// let text = client.lock("import:7").acquire()?.detach()?.to_secret();
    ///
    /// assert!(client.lock("import:8").resume(&text).is_err());
    /// let guard = client.lock("import:7").resume(&text)?;
    /// assert!(guard.is_held());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] if the text is no detached lease of this lock; nothing was sent then.
    /// Otherwise the errors of [`Client::resume`](crate::Client::resume).
    pub fn resume(&self, text: &str) -> Result<LockGuard, Error> {
        gate(|| {
            let (inner, options) = self.validate()?;
            complete(&inner.state.clock, resume_lock(inner, options, text)).map(LockGuard)
        })
    }

    tairlock_core::__lock_options!();

    /// Sets whether a permit accepts the number of permits that its semaphore has on the server.
    /// Defaults to `false`: another number is [`Error::OtherKind`].
    ///
    /// This is [`Semaphore::adopt_permits`](crate::Semaphore::adopt_permits) for the options of a
    /// web layer or an extractor, which get a `Lock`. It has no effect on other kinds of locks.
    pub fn adopt_permits(self, adopts_permits: bool) -> Self {
        self.map_options(|options| match options.kind() {
            LockKind::Semaphore { .. } => LockOptions { adopts_permits, ..options },
            _ => options,
        })
    }

    pub(crate) const fn new(
        client: Result<Arc<ClientCore>, Error>,
        request: Result<LockOptions, Error>,
    ) -> Self {
        Self { client, request }
    }

    /// Returns a lock that fails with `error` when it is acquired.
    pub(crate) const fn invalid(error: Error) -> Self {
        Self { client: Err(error), request: Err(Error::Closed) }
    }

    /// Changes the options in a way that no public setter offers.
    pub(crate) fn map_options(self, change: impl Fn(LockOptions) -> LockOptions) -> Self {
        self.set(|options| Ok(change(options)))
    }

    /// Returns the holders of a lock with permits at this moment.
    fn holders(&self) -> Result<Holders, Error> {
        let (inner, options) = self.parts()?;
        complete(&inner.state.clock, inspect::holders(inner, options))
    }

    /// Returns the options of a lock of `client`.
    pub(crate) fn options_of(self, client: &Arc<ClientCore>) -> Result<LockOptions, Error> {
        let (own, options) = (self.client?, self.request?);
        if Arc::ptr_eq(&own, client) {
            Ok(options)
        } else {
            Err(ConfigError::OtherClient { key: options.key.to_string() }.into())
        }
    }

    /// Returns the client and the options if both can be used; otherwise records that the call was rejected.
    fn validate(&self) -> Result<(&Arc<ClientCore>, &LockOptions), Error> {
        self.parts().inspect_err(|error| record_rejected(self.request.as_ref().ok(), error))
    }

    pub(crate) fn parts(&self) -> Result<(&Arc<ClientCore>, &LockOptions), Error> {
        let inner = self.client.as_ref().map_err(Clone::clone)?;
        let options = self.request.as_ref().map_err(Clone::clone)?;
        inner.check(options).map(|()| (inner, options))
    }
}
