//! [`Lock`]: a key with its options, and the calls that acquire it.
// Made of `tairlock/src/lock/mod.rs` by `TWINS=overwrite cargo tidy`: edit it there.

pub(crate) mod guard;
pub(crate) mod multi;
pub(crate) mod rw_lock;
pub(crate) mod semaphore;

use std::sync::Arc;

use tairlock_core::{
    driver::{acquire, inspect, try_acquire},
    lease::holders::Holders,
    options::LockOptions,
    telemetry::record_rejected,
};

use self::guard::LockGuard;
use crate::{
    ConfigError, Error,
    driver::{ClientCore, complete, gate, report},
};

/// A lock that can be acquired: its key and its options.
///
/// [`Client::lock`](crate::Client::lock) returns it. It is cheap to clone, and can be acquired any number of times.
///
/// ```
/// # use std::time::Duration;
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// let client = tairlock_sync::Client::in_memory();
/// let lock = client.lock("report").ttl(Duration::from_secs(30)).wait(Duration::ZERO);
/// match lock.try_acquire()? {
///     Some(guard) => guard.release().map(drop)?,
///     None => println!("another client holds it"),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lock is not held before `acquire` or `try_acquire`"]
pub struct Lock {
    client: Result<Arc<ClientCore>, Error>,
    request: Result<LockOptions, Error>,
}

impl Lock {
    tairlock_core::__lock_options!();

    /// Acquires the lock, and waits while another holder has it.
    ///
    /// Callers of one client that want the same lock get it in the order of their calls, and clients in the order of their
    /// arrival ([`Lock::fair`]). The TTL begins after the wait.
    ///
    /// # Errors
    /// - [`Error::TimedOut`]: other holders had the lock for all of the wait ([`Lock::wait`], 3 s by default). If the
    ///   wait is zero, [`Error::Busy`].
    /// - [`Error::Backend`], or [`Error::NoQuorum`] on a quorum: a server or the network failed. The call retries until
    ///   the end of the wait, unless time cannot cure the error.
    /// - [`Error::NotReplicated`]: too few replicas acknowledged the grant in time ([`Lock::confirm`]).
    /// - [`Error::WouldDeadlock`]: the call is inside a body under `#[distributed_lock]` that holds this lock
    ///   ([`Lock::reentrant`]).
    /// - [`Error::Config`]: the key or an option is invalid, and nothing was sent.
    /// - [`Error::Closed`]: the client was closed ([`Client::close`](crate::Client::close)).
    pub fn acquire(&self) -> Result<LockGuard, Error> {
        report(match self.validate() {
            Ok((inner, options)) => {
                complete(&inner.state.clock, acquire(inner, options)).map(LockGuard)
            }
            Err(error) => Err(error),
        })
    }

    /// Acquires the lock if it is free now. `Ok(None)` means that another holder has it.
    ///
    /// **Check the `Option`**, because `?` alone goes on without the lock. To get an error instead, call [`Lock::acquire`] with a
    /// [`wait`](Lock::wait) of zero.
    ///
    /// If this client is just releasing the key in the background, the call waits for that first.
    ///
    /// # Errors
    /// As [`Lock::acquire`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    pub fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        gate(|| {
            let (inner, options) = self.validate()?;
            Ok(complete(&inner.state.clock, try_acquire(inner, options))?.map(LockGuard))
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
