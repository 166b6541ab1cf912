//! The pool of the caller, which other code may use too.

use std::{
    fmt, io,
    net::TcpListener,
    sync::Arc,
    time::{Duration, Instant},
};

use r2d2::{Pool, PooledConnection};
use redis::{Client, ConnectionAddr, ConnectionLike, IntoConnectionInfo, RedisError, RedisResult};
use tairlock_core::{
    dialect::{Capabilities, DetectionOptions, Detector},
    op::{Op, Response},
    redis::{connect_error, unused_key},
    wait_queue::QueueSupport,
};

use super::{reconnect_epoch::ReconnectEpoch, session::Session};
use crate::{BackendError, BackendErrorKind, backend::Connection};

type PooledConn = PooledConnection<Client>;

/// Connections of the caller's pool, each checked out for one operation.
pub(crate) struct UserPool {
    pool: Pool<Client>,
    detector: Detector,
    connect_timeout: Duration,
    reconnect_epoch: ReconnectEpoch,
}

/// The state of a connection, kept beside it in the pool.
#[derive(Clone)]
struct ConnState {
    capabilities: Arc<Capabilities>,
    /// The time when it last worked.
    last_used: Instant,
}

impl UserPool {
    pub(crate) fn new(
        pool: Pool<Client>,
        detection: DetectionOptions,
        connect_timeout: Duration,
    ) -> Self {
        let detector = Detector::new(detection);
        Self { pool, detector, connect_timeout, reconnect_epoch: ReconnectEpoch::default() }
    }

    /// Returns a connection whose server's capabilities are known, after waiting for a free one for at most `timeout`.
    fn checkout(&self, timeout: Duration) -> Result<(PooledConn, ConnState), BackendError> {
        let deadline = Instant::now() + timeout;
        // Every idle connection of the pool may be dead, and a proxy may close the new ones after them, until the detection
        // knows the command that it must not send.
        let (mut dead, most) = (0, self.pool.max_size() + u32::from(Detector::MAX_CLOSED));
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let pooled = self.pool.get_timeout(remaining);
            let mut pooled = pooled.map_err(|error| self.checkout_error(&error, timeout))?;
            let remaining = deadline.saturating_duration_since(Instant::now());
            let state = self.state(&pooled);
            let error = match state.map_or_else(|| self.detect(&mut pooled, remaining), Ok) {
                Ok(state) => return Ok((pooled, state)),
                Err(error) => error,
            };
            discard(pooled);
            dead += 1;
            if dead > most || Instant::now() >= deadline {
                return Err(error);
            }
        }
    }

    /// Returns the state of a connection; `None` if it has none, or is stale.
    fn state(&self, pooled: &PooledConn) -> Option<ConnState> {
        let state = PooledConn::extensions(pooled).get::<ConnState>();
        state.filter(|state| !self.reconnect_epoch.is_stale(state.last_used)).cloned()
    }

    fn detect(
        &self,
        pooled: &mut PooledConn,
        timeout: Duration,
    ) -> Result<ConnState, BackendError> {
        let failed = |error: RedisError| connect_error(&error, "the given pool");
        let (db, mut timeouts) = (database(pooled), None);
        let mut session = Session::new(pooled, &mut timeouts);
        let mut detection = self.detector.start(unused_key(self.detector.prefix()));
        let timeout = timeout.min(self.connect_timeout);
        let detected = session.handshake(db.unwrap_or_default(), &mut detection, timeout);
        let capabilities = detected.map_err(|error| {
            if !error.is_timeout() {
                // The caller tries the next connection in any case.
                _ = detection.on_closed();
            }
            failed(error)
        })??;
        clear_timeouts(pooled).map_err(failed)?;
        let capabilities = Arc::new(capabilities);
        let state = ConnState { capabilities, last_used: Instant::now() };
        PooledConn::extensions_mut(pooled).insert(state.clone());
        Ok(state)
    }

    fn execute_on(
        &self,
        mut pooled: PooledConn,
        state: ConnState,
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let ConnState { capabilities, last_used } = state;
        let (db, mut timeouts) = (database(&pooled), None);
        let mut session = Session::new(&mut pooled, &mut timeouts).selecting(db);
        let idle = last_used.elapsed();
        let (response, broken) = match session.check_idle(op, idle, timeout) {
            Ok(()) => session.execute(op, &capabilities, false, timeout),
            Err(error) => (Err(error.clone()), Some(error)),
        };
        // Other users of the pool expect a connection as redis-rs opens it: without timeouts.
        let cleared = clear_timeouts(&pooled);
        match broken {
            None if Response::is_readonly_replica(&response) => {
                // After a failover no open connection leads to the primary.
                self.reconnect_epoch.mark(last_used);
                discard(pooled);
            }
            None if cleared.is_ok() => {
                let state = ConnState { capabilities, last_used: Instant::now() };
                PooledConn::extensions_mut(&mut pooled).insert(state);
            }
            None => discard(pooled),
            Some(error) => {
                self.reconnect_epoch.record(&error, last_used);
                discard(pooled);
            }
        }
        response
    }

    /// Returns the error for a checkout that failed. r2d2 has the cause as text, if it has one.
    fn checkout_error(&self, error: &r2d2::Error, timeout: Duration) -> BackendError {
        let text = error.to_string();
        let (kind, text) = match text.split_once(": ") {
            Some((_, reason)) => {
                let refused = ["AuthenticationFailed", "WRONGPASS", "NOAUTH", "invalid password"];
                let auth = refused.iter().any(|word| reason.contains(word));
                let kind =
                    if auth { BackendErrorKind::Auth } else { BackendErrorKind::Unreachable };
                (kind, format!("the given pool cannot connect: {reason}"))
            }
            None => {
                let size = self.pool.max_size();
                let text = format!(
                    "the given pool has {size} connections, and none was free within {timeout:?}"
                );
                (BackendErrorKind::Unreachable, text)
            }
        };
        BackendError::new(kind, text)
    }
}

impl Connection for UserPool {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        let deadline = Instant::now() + timeout;
        let (pooled, state) = self.checkout(op.connect_timeout(timeout))?;
        let remaining = deadline.saturating_duration_since(Instant::now());
        self.execute_on(pooled, state, op, remaining)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let pooled = self.pool.try_get()?;
        let state = self.state(&pooled)?;
        Some(self.execute_on(pooled, state, op, timeout))
    }

    fn execute_as_substitute(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        // In an outage the pool has no connection, and the caller knows the cause.
        if self.pool.state().connections == 0 {
            return None;
        }
        let deadline = Instant::now() + timeout;
        let (pooled, state) = self.checkout(op.connect_timeout(timeout) / 4).ok()?;
        Some(self.execute_on(pooled, state, op, deadline.saturating_duration_since(Instant::now())))
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.checkout(self.connect_timeout).map(drop)
    }
}

impl fmt::Debug for UserPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserPool").field("size", &self.pool.max_size()).finish_non_exhaustive()
    }
}

/// Returns a connection to the pool so that the pool drops it.
///
/// At the return r2d2 asks redis-rs whether the connection has broken, and redis-rs says so only after the end of the
/// stream or a failed write: not after a timeout, nor after an unexpected reply
/// (<https://github.com/redis-rs/redis-rs/issues/1252>). So a closed connection takes the place of this one.
fn discard(mut pooled: PooledConn) {
    if pooled.is_open() {
        match closed_connection() {
            Ok(closed) => *pooled = closed,
            // One connection less is better than one whose next reply belongs to another command.
            Err(_) => std::mem::forget(pooled),
        }
    }
}

/// Returns the database of the connection's URL. Other code may have selected another one since.
fn database(connection: &redis::Connection) -> Option<u64> {
    u64::try_from(connection.get_db()).ok()
}

fn clear_timeouts(connection: &redis::Connection) -> RedisResult<()> {
    connection.set_read_timeout(None)?;
    connection.set_write_timeout(None)
}

/// Returns a connection that redis-rs knows to be closed.
///
/// Upstream lacks a public `redis::Connection::close`: in redis-rs 1.8 `close_connection` is private, and the advice is to
/// drop the connection (<https://github.com/redis-rs/redis-rs/issues/569>), which a pooled one cannot be. With such a
/// method, `discard` needs neither this listener nor `mem::forget`.
fn closed_connection() -> RedisResult<redis::Connection> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (host, port) = ("127.0.0.1".to_owned(), listener.local_addr()?.port());
    let info = ConnectionAddr::Tcp(host, port).into_connection_info()?;
    // The listener never replies, so redis-rs must send no command at connect.
    let settings = info.redis_settings().clone().set_skip_set_lib_name();
    let client = Client::open(info.set_redis_settings(settings))?;
    let mut connection = client.get_connection_with_timeout(Duration::from_secs(1))?;
    drop(listener.accept()?);
    match connection.recv_response() {
        Err(_) if !connection.is_open() => Ok(connection),
        _ => Err(io::Error::from(io::ErrorKind::Other).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_connection_is_not_open() {
        assert!(!closed_connection().unwrap().is_open());
    }
}
