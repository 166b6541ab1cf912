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
    BackendError, ConfigError, Error, Key, Operation, Ttl,
    backend::{self, ConnectionRole, SharedConnection},
    client::inner::Inner,
    driver::{self, Transport, tracked::Tracked},
    runtime::{BoxFuture, Runtime},
};

/// A lock that can be acquired: its key and its options.
///
/// [`Client::lock`](crate::Client::lock) returns it. It is cheap to clone, and can be acquired any number of times.
///
/// ```
/// # use std::time::Duration;
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let client = tairlock::Client::in_memory();
/// let lock = client.lock("report").ttl(Duration::from_secs(30)).wait(Duration::ZERO);
/// match lock.try_acquire().await? {
///     Some(guard) => guard.release().await.map(drop)?,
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
    ///
    /// # Cancel safety
    /// The future can be dropped at any await. A key that it left on the server is released in the background, and
    /// expires with its TTL at the latest.
    pub async fn acquire(&self) -> Result<LockGuard, Error> {
        let (inner, options) = self.validate()?;
        Self::acquire_with(inner, options).await
    }

    /// Acquires the lock if it is free now. `Ok(None)` means that another holder has it.
    ///
    /// # Errors
    /// As [`Lock::acquire`], but never [`Error::Busy`], [`Error::TimedOut`] or [`Error::WouldDeadlock`].
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`].
    pub async fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        let (inner, options) = self.validate()?;
        let options = LockOptions { wait: Duration::ZERO, ..options.clone() };
        match Self::acquire_with(inner, &options).await {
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

    /// Limits how long the lock is held, unless the caller has set a limit.
    pub(crate) fn max_hold_or(self, limit: Duration) -> Self {
        self.set(|options| Ok(options.max_hold_or(limit)))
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

    async fn acquire_with(inner: &Arc<Inner>, options: &LockOptions) -> Result<LockGuard, Error> {
        let (label, clock) = (&inner.state.label, &inner.state.clock);
        let telemetry = AcquireTelemetry::begin(options, label, clock);
        let acquired = Tracked::new(&inner.state.clock, Self::run_acquire(inner, options)).await;
        telemetry.record(&acquired, LockGuard::is_shared);
        acquired
    }

    /// Acquires several locks, in their order.
    async fn acquire_set(inner: &Arc<Inner>, all: &LockSet) -> Result<Vec<LockGuard>, Error> {
        Tracked::new(&inner.state.clock, multi::acquire_set(inner, all)).await
    }

    async fn run_acquire(inner: &Arc<Inner>, options: &LockOptions) -> Result<LockGuard, Error> {
        if let Some(held) = find_reentrant(inner.id(), options)? {
            return Ok(LockGuard::shared(Arc::clone(inner), held));
        }
        AcquireCall::new(inner, options).finish(options).await
    }
}

/// An acquire under way. Dropped before the grant, it has the tokens released that it may have left on the server.
struct AcquireCall<'a> {
    inner: &'a Arc<Inner>,
    /// On the heap, because futures are moved, and the machine is most of an acquire's.
    machine: Box<Mutex<Acquire>>,
    waiters: Mutex<WaiterGauge>,
    connections: Mutex<UsedConnections>,
    key: Key,
    ttl: Ttl,
}

/// The connections that carried the acquire.
#[derive(Default)]
struct UsedConnections {
    last: Option<SharedConnection>,
    /// Whether there may have been others.
    is_several: bool,
}

impl<'a> AcquireCall<'a> {
    fn new(inner: &'a Arc<Inner>, options: &LockOptions) -> Self {
        let waiters = Mutex::new(WaiterGauge::new(options));
        let machine = inner.state.begin_acquire(options);
        let (key, machine) = (options.key.clone(), Box::new(Mutex::new(machine)));
        let connections = Mutex::default();
        Self { inner, machine, waiters, connections, key, ttl: options.ttl }
    }

    /// Waits for the lock, and returns its guard.
    async fn finish(&mut self, options: &LockOptions) -> Result<LockGuard, Error> {
        let runtime = Runtime::try_current().and_then(|runtime| {
            self.inner.lease_worker.ensure_running()?;
            Ok(runtime)
        });
        let runtime = runtime.map_err(|error| {
            let key = Some(self.key.clone());
            Error::Backend { key, operation: Operation::Acquire, error }
        })?;
        let clock = &self.inner.state.clock;
        let outcome = driver::drive(&self.machine, self, None, (runtime, clock)).await;
        let grant = outcome.into_grant(options)?;
        let ticket = lock_ignoring_poison(&self.machine).take_ticket();
        LockGuard::register(self.inner, options, grant, Some(ticket))
    }

    fn machine(&self) -> &Mutex<Acquire> {
        &self.machine
    }

    /// Sends an operation of all `calls`, which then have the same connection.
    async fn send_together(
        calls: &[Self],
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let Some(first) = calls.first() else { return Ok(Response::Batch(Vec::new())) };
        // Without its thread, nothing would release the locks of a call that fails.
        first.inner.lease_worker.ensure_running()?;
        let connecting = first.connection(timeout);
        let (connection, remaining) = backend::measured(connecting, timeout).await;
        let connection = connection?;
        for call in calls {
            lock_ignoring_poison(&call.connections).last = Some(Arc::clone(&connection));
        }
        connection.execute(op, remaining).await
    }

    async fn connection(&self, timeout: Duration) -> Result<SharedConnection, BackendError> {
        let stateful = lock_ignoring_poison(&self.connections)
            .last
            .clone()
            .filter(|connection| connection.is_stateful());
        if let Some(connection) = stateful {
            return Ok(connection);
        }
        let connection =
            backend::connection(&*self.inner.backend, ConnectionRole::Commands, timeout).await?;
        let mut used = lock_ignoring_poison(&self.connections);
        let is_other = used.last.as_ref().is_some_and(|last| !Arc::ptr_eq(last, &connection));
        // A stateful connection stands for any number of them.
        used.is_several |= is_other || connection.is_stateful();
        used.last = Some(Arc::clone(&connection));
        Ok(connection)
    }
}

impl Transport<Channel> for AcquireCall<'_> {
    fn send(
        &self,
        channel: Channel,
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        Box::pin(async move {
            if channel == Channel::Tracking {
                return match &self.inner.listener {
                    Some(listener) => listener.send(&op, timeout).await,
                    None => Err(no_listener()),
                };
            }
            if let Op::Confirmed(_) = op {
                // It uses a dedicated connection that is gone afterwards. A release is sent on another, and may
                // overtake it.
                lock_ignoring_poison(&self.connections).is_several = true;
                let (backend, role) = (&*self.inner.backend, ConnectionRole::Commands);
                return backend::execute(backend, role, &op, timeout).await;
            }
            let connecting = self.connection(op.connect_timeout(timeout));
            let (connection, remaining) = backend::measured(connecting, timeout).await;
            connection?.execute(&op, remaining).await
        })
    }

    fn respond_now(&self, channel: &Channel, op: &Op) -> Option<Result<Response, BackendError>> {
        (*channel == Channel::Command).then(|| self.inner.backend.respond_now(op)).flatten()
    }

    fn listen(&self) -> Option<EventListener> {
        Some(lock_ignoring_poison(&self.machine).listen())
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
        let UsedConnections { last: channel, is_several: resend } =
            std::mem::take(&mut *lock_ignoring_poison(&self.connections));
        let now = self.inner.state.clock.now();
        let expires_at = now + self.ttl.as_duration();
        self.inner.lease_worker.with_manager(|manager| {
            for token in orphaned {
                let (key, channel) = (self.key.clone(), channel.clone());
                manager
                    .release_orphan(OrphanedToken { key, token, expires_at, channel, resend }, now);
            }
        });
    }
}
