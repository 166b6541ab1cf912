//! [`Lock`]: a key with its options, and the calls that acquire it.

pub(crate) mod guard;
mod holders;
pub(crate) mod multi;
pub(crate) mod rw_lock;
pub(crate) mod semaphore;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use event_listener::EventListener;
use tairlock_core::{
    client::invalidations::no_listener,
    lease::set::LockSet,
    macro_support::reentrancy::find_reentrant,
    op::{Op, Response},
    options::LockOptions,
    proto::{Acquire, Channel, OrphanedToken},
    sync::lock_ignoring_poison,
    telemetry::{AcquireTelemetry, WaiterGauge, log_outage, record_rejected},
    token::permits::Permits,
};

use self::guard::LockGuard;
use crate::{
    BackendError, BackendErrorKind, ConfigError, Error, Key, Operation, Ttl,
    backend::SharedConnection,
    client::inner::Inner,
    driver::{self, Transport},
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
    client: Result<Arc<Inner>, Error>,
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
        let (inner, options) = self.validate()?;
        Self::acquire_with(inner, options)
    }

    /// Acquires the lock if it is free now. `Ok(None)` means that another holder has it.
    ///
    /// # Errors
    /// As [`Lock::acquire`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    pub fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        let (inner, options) = self.validate()?;
        let options = LockOptions { wait: Duration::ZERO, ..options.clone() };
        match Self::acquire_with(inner, &options) {
            Ok(guard) => Ok(Some(guard)),
            Err(Error::Busy { .. } | Error::WouldDeadlock { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) const fn new(
        client: Result<Arc<Inner>, Error>,
        request: Result<LockOptions, Error>,
    ) -> Self {
        Self { client, request }
    }

    /// Returns a lock that fails with `error` when it is acquired.
    pub(crate) const fn invalid(error: Error) -> Self {
        Self { client: Err(error), request: Err(Error::Closed) }
    }

    /// Makes this the part `permits` of a lock with several holders.
    pub(crate) fn with_permits(self, permits: Permits) -> Self {
        self.set(|options| Ok(options.with_permits(permits)))
    }

    /// Makes this part of a semaphore accept the number of permits that the server has.
    pub(crate) fn adopt_permits(self, adopts_permits: bool) -> Self {
        self.set(|options| Ok(LockOptions { adopts_permits, ..options }))
    }

    /// Returns the options of a lock of `client`.
    pub(crate) fn options_of(self, client: &Arc<Inner>) -> Result<LockOptions, Error> {
        let (own, options) = (self.client?, self.request?);
        if Arc::ptr_eq(&own, client) {
            Ok(options)
        } else {
            Err(ConfigError::OtherClient { key: options.key.to_string() }.into())
        }
    }

    /// Returns the client and the options if both can be used; otherwise records that the call was rejected.
    fn validate(&self) -> Result<(&Arc<Inner>, &LockOptions), Error> {
        self.parts().inspect_err(|error| record_rejected(self.request.as_ref().ok(), error))
    }

    fn parts(&self) -> Result<(&Arc<Inner>, &LockOptions), Error> {
        let inner = self.client.as_ref().map_err(Clone::clone)?;
        let options = self.request.as_ref().map_err(Clone::clone)?.checked()?;
        if inner.state.is_closed() { Err(Error::Closed) } else { Ok((inner, options)) }
    }

    fn acquire_with(inner: &Arc<Inner>, options: &LockOptions) -> Result<LockGuard, Error> {
        let (label, clock) = (&inner.state.label, &inner.state.clock);
        let telemetry = AcquireTelemetry::begin(options, label, clock);
        let acquired = inner.state.clock.begin().run(|| Self::run_acquire(inner, options));
        telemetry.record(&acquired, LockGuard::is_shared);
        acquired
    }

    /// Acquires several locks, in their order.
    fn acquire_set(inner: &Arc<Inner>, all: &LockSet) -> Result<Vec<LockGuard>, Error> {
        inner.state.clock.begin().run(|| multi::acquire_set(inner, all))
    }

    fn run_acquire(inner: &Arc<Inner>, options: &LockOptions) -> Result<LockGuard, Error> {
        if let Some(held) = find_reentrant(inner.id(), options)? {
            return Ok(LockGuard::shared(Arc::clone(inner), held));
        }
        AcquireCall::new(inner, options).finish(options)
    }
}

/// An acquire under way. Dropped before the grant, it has the tokens released that it may have left on the server.
struct AcquireCall<'a> {
    inner: &'a Arc<Inner>,
    machine: Mutex<Acquire>,
    waiters: Mutex<WaiterGauge>,
    connection: SharedConnection,
    key: Key,
    ttl: Ttl,
}

impl<'a> AcquireCall<'a> {
    fn new(inner: &'a Arc<Inner>, options: &LockOptions) -> Self {
        let waiters = Mutex::new(WaiterGauge::new(options));
        let machine = inner.state.begin_acquire(options);
        let (key, machine) = (options.key.clone(), Mutex::new(machine));
        let connection = inner.commands.dedicated().unwrap_or_else(|| Arc::clone(&inner.commands));
        Self { inner, machine, waiters, connection, key, ttl: options.ttl }
    }

    /// Waits for the lock, and returns its guard.
    fn finish(&mut self, options: &LockOptions) -> Result<LockGuard, Error> {
        guard::end_drop_streak();
        self.inner.lease_worker.ensure_running().map_err(|error| {
            let key = Some(self.key.clone());
            Error::Backend { key, operation: Operation::Acquire, error }
        })?;
        let outcome = driver::drive(&self.machine, self, None, &self.inner.state.clock);
        let grant = outcome.into_grant(options)?;
        let ticket = lock_ignoring_poison(&self.machine).take_ticket();
        LockGuard::register(self.inner, options, grant, Some(ticket))
    }

    const fn machine(&self) -> &Mutex<Acquire> {
        &self.machine
    }

    /// Sends an operation of all `calls`.
    fn send_together(calls: &[Self], op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        let Some(first) = calls.first() else { return Ok(Response::Batch(Vec::new())) };
        // Without its thread, nothing would release the locks of a call that fails.
        first.inner.lease_worker.ensure_running()?;
        first.connection.execute(op, timeout)
    }
}

impl Transport<Channel> for AcquireCall<'_> {
    fn send(&self, channel: Channel, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        if let (Op::Confirmed(_), false) = (op, self.inner.can_confirm) {
            let text = "confirmation needs connections of the client's own, because its renewals are confirmed too; \
                        call `url` or `redis_client` beside the pool";
            return Err(BackendError::new(BackendErrorKind::Unsupported, text));
        }
        match (channel, &self.inner.listener) {
            (Channel::Command, _) => self.connection.execute(op, timeout),
            (Channel::Tracking, Some(listener)) => listener.send(op, timeout),
            (Channel::Tracking, None) => Err(no_listener()),
        }
    }

    fn listen(&self) -> EventListener {
        lock_ignoring_poison(&self.machine).listen()
    }

    fn on_idle(&self) {
        let mut machine = lock_ignoring_poison(&self.machine);
        let (has_waited, outage) = (machine.has_waited(), machine.take_outage());
        drop(machine);
        if has_waited {
            lock_ignoring_poison(&self.waiters).raise();
        }
        if let Some(error) = outage {
            log_outage(&self.key, &error);
        }
    }
}

impl Drop for AcquireCall<'_> {
    fn drop(&mut self) {
        let orphaned = lock_ignoring_poison(&self.machine).orphaned_tokens();
        if orphaned.is_empty() {
            return;
        }
        let now = self.inner.state.clock.now();
        let expires_at = now + self.ttl.as_duration();
        self.inner.lease_worker.with_manager(|manager| {
            for token in orphaned {
                // A missing reply has cost its connection. On another one, the release may overtake the acquire, so it
                // is sent again.
                let (key, channel, resend) = (self.key.clone(), None, true);
                manager
                    .release_orphan(OrphanedToken { key, token, expires_at, channel, resend }, now);
            }
        });
    }
}
