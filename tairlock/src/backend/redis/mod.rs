//! The backend for one server of the Redis family: one multiplexed connection per role and runtime.

mod auto_pipeline;
mod dedicated;
mod doctor;
mod opener;
mod raw;
mod slots;
mod tracking;

use std::{
    fmt,
    pin::{Pin, pin},
    sync::{Arc, Mutex},
    time::Duration,
};

use auto_pipeline::AutoPipeline;
use dedicated::DedicatedPool;
use futures_util::future::poll_immediate;
use opener::Opener;
use raw::RawConnection;
use redis::{
    Client,
    aio::{ConnectionManager, MultiplexedConnection},
};
use slots::ConnectionSlots;
use tairlock_core::{
    dialect::{self, Batch, Capabilities, ConnectionDetection, DetectionOptions, Exchange, Reply},
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{ConnectionHealth, Generation, OnInvalidation, Redirects},
    redis::{InvalidationSubscriber, SentinelWatch, command_error},
    sync::lock_ignoring_poison,
    time::{self, Timestamp},
};

use super::{Backend, Connection, ConnectionRole, SharedConnection};
use crate::{
    BackendError, BackendErrorKind, Confirm,
    runtime::{BoxFuture, Runtime},
};

/// The time without a reply after which an operation checks that its connection is open. It doubles after each check.
const CLOSED_CHECK: Duration = Duration::from_millis(50);

/// The means of opening connections to a server.
#[derive(Clone)]
pub(crate) enum ConnectionSource {
    /// An address. Each role has a connection of its own.
    Client(Client),
    /// The caller's connection, for every role. It does not reconnect.
    Connection(MultiplexedConnection),
    /// The caller's connection, for every role. It reconnects by itself.
    Manager(ConnectionManager),
    /// The address that sentinels name, with the other settings of the client. Each role has a connection of its own.
    #[allow(dead_code, reason = "only the feature `sentinel` looks addresses up")]
    Sentinels(Arc<SentinelWatch>, Client),
}

/// Settings of the connections to a server, and of the detection of its capabilities.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) connect_timeout: Duration,
    /// The time without a reply after which a connection is broken.
    pub(crate) response_timeout: Duration,
    pub(crate) detection: DetectionOptions,
    /// Whether to find out the server's run id.
    pub(crate) identify: bool,
    /// The reaction to a redirect, if the server is the client's only one.
    pub(crate) redirects: Option<Arc<Redirects>>,
}

/// A server of the Redis family.
pub(crate) struct RedisBackend(Arc<ConnectionSlots>);

impl RedisBackend {
    pub(crate) fn new(source: ConnectionSource, settings: Settings) -> Self {
        Self(ConnectionSlots::new(Opener::new(source, settings)))
    }

    fn opener(&self) -> &Arc<Opener> {
        &self.0.opener
    }

    /// As [`Backend::connection`], for callers in the runtime `of`.
    pub(super) async fn connection_in(
        &self,
        role: ConnectionRole,
        of: Runtime,
        timeout: Duration,
    ) -> Result<Arc<RedisConnection>, BackendError> {
        if let Some(connection) = self.0.existing((role, of)) {
            return Ok(connection);
        }
        // The server may refuse the background a connection of its own, or be slow to open it. A renewal then uses one that
        // is open.
        let substitute = match role {
            ConnectionRole::Background => self.0.any_for_commands(),
            ConnectionRole::Commands => None,
        };
        let limit = timeout.min(self.opener().settings.response_timeout) / 4;
        let timeout = if substitute.is_some() { limit } else { timeout };
        let connected = Box::pin(self.0.connection(role, of, timeout)).await;
        connected.or_else(|error| substitute.ok_or(error))
    }
}

impl Backend for RedisBackend {
    fn connection(
        &self,
        role: ConnectionRole,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let runtime = Runtime::try_current()?;
            Ok(self.connection_in(role, runtime, timeout).await? as SharedConnection)
        })
    }

    fn open_connection(&self, role: ConnectionRole) -> Option<SharedConnection> {
        Some(self.0.existing((role, Runtime::current()?))?)
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let connection = self.tracking_connection(Some(channel), on_invalidation).await?;
            Ok(connection as SharedConnection)
        })
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> BoxFuture<'_, Result<(), BackendError>> {
        Box::pin(async move {
            let (runtime, settings) = (Runtime::try_current()?, &self.opener().settings);
            let connection =
                self.connection_in(ConnectionRole::Commands, runtime, Duration::MAX).await?;
            if let Some(redirects) = &settings.redirects
                && let Some(probe) = redirects.probe(&settings.detection.prefix)
            {
                let response =
                    connection.execute_op(&probe, false, settings.response_timeout).await;
                redirects.on_probe(&response, &self.address());
            }
            Ok(())
        })
    }

    fn diagnose(
        &self,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> BoxFuture<'_, Result<Examination, BackendError>> {
        Box::pin(self.diagnose_server(timeout, confirm))
    }

    fn address(&self) -> String {
        self.opener().address()
    }
}

impl fmt::Debug for RedisBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RedisBackend({})", self.address())
    }
}

/// A connection to a server whose capabilities are known.
pub(crate) struct RedisConnection {
    pipeline: AutoPipeline,
    capabilities: Capabilities,
    health: Arc<Mutex<ConnectionHealth>>,
    opener: Arc<Opener>,
    opened_at: Timestamp,
    generation: Generation,
    last_reply: Mutex<Timestamp>,
    /// The connections for operations that must not share one.
    dedicated: Option<Arc<DedicatedPool>>,
    /// The server's run id.
    server_id: Option<Box<str>>,
    /// The connection that receives the invalidations, if this one cannot.
    _subscriber: Option<InvalidationSubscriber>,
}

impl RedisConnection {
    fn new(
        raw: RawConnection,
        role: ConnectionRole,
        opener: &Arc<Opener>,
        generation: Generation,
    ) -> Self {
        Self {
            pipeline: AutoPipeline::new(raw, role),
            capabilities: Capabilities::default(),
            health: Arc::default(),
            opener: Arc::clone(opener),
            opened_at: time::now(),
            generation,
            last_reply: Mutex::new(time::now()),
            dedicated: None,
            server_id: None,
            _subscriber: None,
        }
    }

    /// Returns whether later callers must use another connection.
    pub(super) fn is_broken(&self) -> bool {
        *lock_ignoring_poison(&self.health) == ConnectionHealth::Broken
            || self.generation.is_outdated()
    }

    /// Returns whether messages arrive on this connection, as in RESP3.
    #[cfg(feature = "cluster")]
    pub(super) const fn receives_messages(&self) -> bool {
        self._subscriber.is_none()
    }

    /// Makes later callers use another connection. `refusal` is the server's, if it gave one.
    fn mark_broken(&self, refusal: Option<&BackendError>) {
        *lock_ignoring_poison(&self.health) = ConnectionHealth::Broken;
        self.opener.on_broken(self.opened_at, refusal);
    }

    /// Records that no reply came within `timeout`. After a short one, a task checks the connection.
    fn on_timeout(&self, timeout: Duration, runtime: Runtime) {
        let limit = self.opener.settings.response_timeout;
        let (must_check, is_broken) = {
            let mut health = lock_ignoring_poison(&self.health);
            (health.on_timeout(timeout, limit), *health == ConnectionHealth::Broken)
        };
        if is_broken {
            self.opener.on_broken(self.opened_at, None);
        }
        if must_check {
            let (raw, health) = (self.pipeline.raw().clone(), Arc::clone(&self.health));
            runtime.spawn(Box::pin(async move {
                let replied = runtime.timeout(limit, raw.send_batch(dialect::ping())).await;
                lock_ignoring_poison(&health).on_checked(matches!(replied, Some(Ok(_))));
            }));
        }
    }

    pub(super) async fn send_batch(&self, batch: Batch) -> Result<Vec<Reply>, BackendError> {
        if batch.is_empty() {
            return Ok(Vec::new());
        }
        self.pipeline.send_batch(batch).await.map_err(|error| {
            if error.is_unrecoverable_error() || error.is_io_error() {
                self.mark_broken(None);
            }
            command_error(&error)
        })
    }

    /// Checks that the server is a primary.
    async fn check_role(&self) -> Result<(), BackendError> {
        dialect::parse_role(self.send_batch(dialect::role()).await?.first())
    }

    /// Finds out what the server can do.
    async fn detect(
        &self,
        detection: &mut ConnectionDetection<'_>,
    ) -> Result<Capabilities, BackendError> {
        loop {
            let replies = self.send_batch(detection.next_batch()).await?;
            if let Some(capabilities) = detection.on_replies(&replies)? {
                return Ok(capabilities);
            }
        }
    }

    /// As [`Connection::execute`], with `ASKING` before each command if `ask`.
    pub(super) async fn execute_op(
        &self,
        op: &Op,
        ask: bool,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        self.generation.check_request()?;
        let response = match op {
            Op::Confirmed(confirmed) => self.confirm(confirmed, ask, timeout).await,
            _ => self.exchange(op, ask, timeout).await,
        };
        self.generation.check_response(response)
    }

    async fn exchange(
        &self,
        op: &Op,
        ask: bool,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        // Pinned here, because each future that took it by value would have room for a copy.
        let responding = pin!(async {
            let idle = time::now().since(*lock_ignoring_poison(&self.last_reply));
            if op.needs_check(idle) {
                let checked = self.send_batch(dialect::ping()).await;
                // The operation was not sent.
                checked.map_err(|error| BackendError::new(error.kind(), error.to_string()))?;
            }
            let mut exchange = Exchange::new(op, &self.capabilities).send_asking(ask);
            loop {
                let replies = self.send_batch(exchange.next_batch()).await?;
                if let Some(response) = exchange.on_replies(replies) {
                    *lock_ignoring_poison(&self.last_reply) = time::now();
                    return response;
                }
            }
        });
        let runtime = Runtime::try_current()?;
        let responded = self.respond_within(timeout, responding, runtime).await;
        let response = responded.unwrap_or_else(|| {
            self.on_timeout(timeout, runtime);
            let text = format!("no reply within {timeout:?}");
            Err(BackendError::ambiguous(BackendErrorKind::Timeout, text))
        });
        self.generation.on_response(&response);
        if Response::is_readonly_replica(&response) {
            self.mark_broken(response.as_ref().err());
        }
        response
    }

    /// Waits for `responding` for at most `timeout`, or until the connection is found closed.
    ///
    /// A command that is sent while a connection closes can stay in the channel to its task, which has ended. No reply
    /// and no error would come.
    async fn respond_within(
        &self,
        timeout: Duration,
        mut responding: Pin<&mut impl Future<Output = Result<Response, BackendError>>>,
        runtime: Runtime,
    ) -> Option<Result<Response, BackendError>> {
        let (mut remaining, mut interval) = (timeout, CLOSED_CHECK);
        while remaining > interval {
            if let Some(response) = runtime.timeout(interval, &mut responding).await {
                return Some(response);
            }
            if Box::pin(self.pipeline.raw().is_closed()).await {
                self.mark_broken(None);
                let text = "the connection was closed before a reply";
                let lost = || Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text));
                return Some(poll_immediate(responding).await.unwrap_or_else(lost));
            }
            remaining -= interval;
            interval *= 2;
        }
        runtime.timeout(remaining, responding).await
    }
}

impl Connection for RedisConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move {
            let response = self.execute_op(op, false, timeout).await;
            match &self.opener.settings.redirects {
                Some(redirects) => redirects.on_response(response, &self.generation),
                None => response,
            }
        })
    }

    fn server_id(&self) -> Option<&str> {
        self.server_id.as_deref()
    }
}

impl fmt::Debug for RedisConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = f.debug_struct("RedisConnection");
        f.field("capabilities", &self.capabilities).finish_non_exhaustive()
    }
}
