//! The pool of the caller, as the source of the client's connections.
//!
//! A connection cannot be borrowed and given back unchanged. Each command needs the socket's timeouts, and redis-rs can set
//! those but not read them, so the ones that the pool's customizer has set would be lost. The client therefore takes a
//! connection out of the pool for good, and the pool opens another one in its place, through its customizer.

use std::{
    fmt, io,
    net::TcpListener,
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::{Duration, Instant},
};

use r2d2::{Pool, PooledConnection};
use redis::{Client, ConnectionAddr, ConnectionLike, IntoConnectionInfo, RedisResult};
use tairlock_core::{
    Token,
    client::config::ClientOptions,
    dialect::{Capabilities, DetectionOptions, Detector, Reply, ping, select},
    keys::QueueSupport,
    op::{Op, Response},
    redis::{connect_error, unused_key},
    sync::lock_ignoring_poison,
};

use super::{reconnect_epoch::ReconnectEpoch, session::Session};
use crate::{BackendError, BackendErrorKind, ConfigError, Label, Ttl, backend::Connection};

/// The interval at which a caller that waits for one of the client's connections looks at the pool, which notifies nobody.
const POOL_INTERVAL: Duration = Duration::from_millis(10);

/// Connections that came from the caller's pool: at most as many as the pool has.
pub(crate) struct UserPool {
    pool: Pool<Client>,
    links: Mutex<Links>,
    /// Notified when a checkout ends.
    returned: Condvar,
    detector: Detector,
    connect_timeout: Duration,
    reconnect_epoch: ReconnectEpoch,
}

#[derive(Default)]
struct Links {
    /// The last used is at the end, and is used first.
    idle: Vec<Link>,
    checkouts: u32,
}

/// A connection that has left the pool.
struct Link {
    connection: redis::Connection,
    socket_timeout: Option<Duration>,
    /// `None` before the first detection.
    capabilities: Option<Arc<Capabilities>>,
    taken_at: Instant,
    /// The time when it last worked.
    last_used: Instant,
}

/// The use of a connection. The connection is closed afterwards, unless it was put into `keep`.
struct Checkout<'a> {
    of: &'a UserPool,
    keep: Option<Link>,
}

impl Drop for Checkout<'_> {
    fn drop(&mut self) {
        let mut links = lock_ignoring_poison(&self.of.links);
        links.checkouts -= 1;
        links.idle.extend(self.keep.take());
        self.of.returned.notify_one();
    }
}

impl UserPool {
    pub(crate) fn new(
        pool: Pool<Client>,
        detection: DetectionOptions,
        connect_timeout: Duration,
    ) -> Self {
        Self {
            pool,
            links: Mutex::default(),
            returned: Condvar::new(),
            detector: Detector::new(detection),
            connect_timeout,
            reconnect_epoch: ReconnectEpoch::default(),
        }
    }

    /// Returns a connection whose server's capabilities are known, after waiting for a free one for at most `timeout`.
    fn checkout(
        &self,
        timeout: Duration,
    ) -> Result<(Checkout<'_>, Link, Arc<Capabilities>), BackendError> {
        let deadline = Instant::now() + timeout;
        // Every idle connection, of the client and of the pool, may be dead. A proxy may close the new ones after them, until
        // the detection knows the command that it must not send.
        let (mut dead, most) = (0, u64::from(self.pool.max_size()) * 2);
        loop {
            let (checkout, mut link) = self.next_link(deadline, timeout)?;
            let remaining = deadline.saturating_duration_since(Instant::now());
            let known = self.capabilities(&link);
            let error = match known.map_or_else(|| self.detect(&mut link, remaining), Ok) {
                Ok(capabilities) => return Ok((checkout, link, capabilities)),
                Err(error) => error,
            };
            dead += 1;
            if dead > most + u64::from(Detector::MAX_CLOSED) || Instant::now() >= deadline {
                return Err(error);
            }
        }
    }

    /// Returns an idle connection of the client, or else one of the pool, whichever is free first.
    fn next_link(
        &self,
        deadline: Instant,
        timeout: Duration,
    ) -> Result<(Checkout<'_>, Link), BackendError> {
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let interval = remaining.min(POOL_INTERVAL);
            let mut links = lock_ignoring_poison(&self.links);
            if let Some(link) = self.pop_idle(&mut links) {
                return Ok((self.begin(&mut links), link));
            }
            if self.may_take(&links) {
                let checkout = self.begin(&mut links);
                drop(links);
                match self.pool.get_timeout(interval) {
                    Ok(pooled) => return Ok((checkout, take(pooled)?)),
                    Err(error) if interval == remaining => {
                        return Err(self.checkout_error(&error.to_string(), timeout));
                    }
                    Err(_) => {}
                }
            } else if remaining.is_zero() {
                return Err(self.checkout_error("", timeout));
            } else {
                drop(
                    self.returned
                        .wait_timeout(links, interval)
                        .unwrap_or_else(PoisonError::into_inner),
                );
            }
        }
    }

    const fn begin(&self, links: &mut Links) -> Checkout<'_> {
        links.checkouts += 1;
        Checkout { of: self, keep: None }
    }

    /// Takes the last used connection, and closes those that the pool would have closed by now.
    fn pop_idle(&self, links: &mut Links) -> Option<Link> {
        let now = Instant::now();
        let is_over =
            |since, limit: Option<Duration>| limit.is_some_and(|limit| now - since >= limit);
        links.idle.retain(|link| {
            !is_over(link.last_used, self.pool.idle_timeout())
                && !is_over(link.taken_at, self.pool.max_lifetime())
        });
        links.idle.pop()
    }

    /// Returns whether the client, which has no idle connection, may take a further one from the pool.
    ///
    /// It takes none while the pool has yet to replace the last one. If the server is at its limit of connections, the
    /// pool's other users would otherwise be left with none. An empty pool has none to lose, and knows why it is empty.
    fn may_take(&self, links: &Links) -> bool {
        let (size, open) = (self.pool.max_size(), self.pool.state().connections);
        let is_replenished = open >= self.pool.min_idle().unwrap_or(size);
        open == 0 || links.checkouts == 0 || (links.checkouts < size && is_replenished)
    }

    /// Returns the capabilities of a connection's server; `None` if they are unknown, or if the connection is stale.
    fn capabilities(&self, link: &Link) -> Option<Arc<Capabilities>> {
        link.capabilities.clone().filter(|_| !self.reconnect_epoch.is_stale(link.last_used))
    }

    fn detect(
        &self,
        link: &mut Link,
        timeout: Duration,
    ) -> Result<Arc<Capabilities>, BackendError> {
        let timeout = timeout.min(self.connect_timeout);
        let deadline = Instant::now() + timeout;
        // Locks are in the database of the pool's URL, whichever one the customizer or other code has selected since.
        let db = u64::try_from(link.connection.get_db()).unwrap_or_default();
        let mut session = Session::new(&mut link.connection, &mut link.socket_timeout);
        let selected = session.send_batch(&[vec![select(db)], ping()].concat(), timeout);
        // The operation was not sent.
        let selected =
            selected.map_err(|error| BackendError::new(error.kind(), error.to_string()))?;
        // A user who may not select has the database of the connection. In a transaction the reply is `QUEUED`, and a
        // subscriber gets an array for its `PING`.
        if matches!(selected[..], [Reply::Status(_), _] | [_, Reply::Array(_)]) {
            let text = "a connection of the given pool was left in a transaction (MULTI) or a subscription";
            return Err(BackendError::new(BackendErrorKind::Unreachable, text));
        }
        let mut detection = self.detector.start(unused_key(self.detector.prefix()));
        let remaining = deadline.saturating_duration_since(Instant::now());
        let capabilities = session.handshake(0, &mut detection, remaining).map_err(|error| {
            if !error.is_timeout() {
                // The caller tries the next connection in any case.
                _ = detection.on_closed();
            }
            connect_error(&error, "the given pool")
        })??;
        link.last_used = Instant::now();
        Ok(Arc::clone(link.capabilities.insert(Arc::new(capabilities))))
    }

    fn execute_on(
        &self,
        (mut checkout, mut link, capabilities): (Checkout<'_>, Link, Arc<Capabilities>),
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let mut session = Session::new(&mut link.connection, &mut link.socket_timeout);
        let (response, broken) = match session.check_idle(op, link.last_used.elapsed(), timeout) {
            Ok(()) => session.execute(op, &capabilities, false, timeout),
            Err(error) => (Err(error.clone()), Some(error)),
        };
        match broken {
            // After a failover no open connection leads to the primary.
            None if Response::is_readonly_replica(&response) => {
                self.reconnect_epoch.mark(link.last_used);
            }
            None => checkout.keep = Some(Link { last_used: Instant::now(), ..link }),
            Some(error) => self.reconnect_epoch.record(&error, link.last_used),
        }
        response
    }

    /// Returns the error for a checkout that failed. The `text` of r2d2's error has the cause, if it knows one.
    fn checkout_error(&self, text: &str, timeout: Duration) -> BackendError {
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
        let checkout = self.checkout(op.connect_timeout(timeout))?;
        self.execute_on(checkout, op, deadline.saturating_duration_since(Instant::now()))
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let mut links = lock_ignoring_poison(&self.links);
        let link = self.pop_idle(&mut links)?;
        let Some(capabilities) = self.capabilities(&link) else {
            links.idle.push(link);
            return None;
        };
        let checkout = self.begin(&mut links);
        drop(links);
        Some(self.execute_on((checkout, link, capabilities), op, timeout))
    }

    fn execute_as_substitute(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        // In an outage there is no connection, and the caller knows the cause.
        let links = lock_ignoring_poison(&self.links);
        if links.idle.is_empty() && links.checkouts == 0 && self.pool.state().connections == 0 {
            return None;
        }
        drop(links);
        let deadline = Instant::now() + timeout;
        let checkout = self.checkout(op.connect_timeout(timeout) / 4).ok()?;
        Some(self.execute_on(checkout, op, deadline.saturating_duration_since(Instant::now())))
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        let (mut checkout, link, _) = self.checkout(self.connect_timeout)?;
        checkout.keep = Some(link);
        Ok(())
    }
}

impl fmt::Debug for UserPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserPool").field("size", &self.pool.max_size()).finish_non_exhaustive()
    }
}

/// Checks that a lock which is acquired through `pool` is found through `other`. Otherwise each lease would be lost at its
/// first renewal.
///
/// Addresses do not tell, because one server has many names. Both commands are writes, which no proxy sends to a replica
/// that lags. An error proves nothing, and is left to the calls that meet it.
pub(crate) fn check_same_database(
    pool: &dyn Connection,
    other: &dyn Connection,
    options: &ClientOptions,
) -> Result<(), ConfigError> {
    let Some(key) = unused_key(&options.prefix) else { return Ok(()) };
    let (token, timeout) = (Token::generate(&Label::none()), options.timeouts.response);
    if other.ensure_connected().is_err() {
        return Ok(());
    }
    let acquire = Op::Acquire { key: key.clone(), token: token.clone(), ttl: Ttl::DEFAULT };
    let release = Op::Release { key, token };
    if pool.execute(&acquire, timeout) == Ok(Response::Granted)
        && other.execute(&release, timeout) == Ok(Response::KeyMissing)
        && pool.execute(&release, timeout) == Ok(Response::Released)
    {
        return Err(ConfigError::Builder(
            "the pool and the URL beside it lead to different servers or databases; pass the URL that the pool \
             was made of (locks are in its database, whatever a customizer selects)",
        ));
    }
    Ok(())
}

/// Takes a connection out of the pool for good.
///
/// A closed connection takes its place. r2d2 finds that one broken at its return, drops it, and opens another one.
fn take(mut pooled: PooledConnection<Client>) -> Result<Link, BackendError> {
    let closed = closed_connection().map_err(|error| {
        let text = format!(
            "cannot take a connection from the given pool without a socket on 127.0.0.1: {error}; allow that, or pass \
             a URL in place of the pool"
        );
        BackendError::new(BackendErrorKind::Unreachable, text)
    })?;
    let (connection, now) = (std::mem::replace(&mut *pooled, closed), Instant::now());
    Ok(Link { connection, socket_timeout: None, capabilities: None, taken_at: now, last_used: now })
}

/// Returns a connection that redis-rs knows to be closed.
///
/// Upstream lacks a public `redis::Connection::close`: in redis-rs 1.8 `close_connection` is private, and the advice is to
/// drop the connection (<https://github.com/redis-rs/redis-rs/issues/569>), which a pooled one cannot be. With such a
/// method, this listener would not be needed.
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
