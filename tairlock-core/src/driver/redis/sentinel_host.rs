//! [`SentinelHost`]: the address of one sentinel, and the opening of connections to it.

use std::{net::IpAddr, sync::Arc, time::Duration};

use redis::{Client, Connection, ConnectionAddr, RedisError, RedisResult, Value};

use super::{
    address_of,
    convert::{address, handshake_error, pipeline, reply, resp2, server_error},
    host_name::{HostName, literal},
    socket_options::with_socket_options,
    tls::rejection::is_rejected_certificate,
    with_address,
};
use crate::{
    BackendError, BackendErrorKind,
    dialect::{Batch, Reply},
    driver::io::Io,
    time::Timestamp,
};

/// A new connection, with the replies to its first commands.
pub(super) struct Opened {
    pub(super) connection: Connection,
    pub(super) asked_at: Timestamp,
    pub(super) replies: Vec<Reply>,
}

/// One sentinel. All connections to it share the look-ups of its name.
#[derive(Clone)]
pub(super) struct SentinelHost {
    /// The sentinel as the program has named it.
    pub(super) client: Client,
    name: Option<Arc<HostName>>,
    io: Arc<dyn Io>,
}

impl SentinelHost {
    pub(super) fn new(client: Client, io: &Arc<dyn Io>) -> Self {
        // A blocking TLS connection of redis-rs verifies the host that it connects to.
        let is_plain = matches!(client.get_connection_info().addr(), ConnectionAddr::Tcp(..));
        let name = address_of(&client).filter(|it| is_plain && it.host.parse::<IpAddr>().is_err());
        Self { client, name: name.map(HostName::new), io: Arc::clone(io) }
    }

    /// Opens a connection with the login of `client`, sends `batch`, and blocks the thread. After
    /// the look-up, connecting and each reply take at most `timeout`.
    ///
    /// Only a reply shows that an address works: a proxy without a backend accepts connections too.
    pub(super) fn open(
        &self,
        client: &Client,
        batch: &Batch,
        timeout: Duration,
    ) -> Result<Opened, BackendError> {
        let failed = |error| explain(&error, client, timeout);
        let Some(name) = &self.name else {
            return self.open_at(client, batch, timeout).map_err(failed);
        };
        // If the first address fails and the name has another one, that gets one attempt.
        let mut first = None;
        let last = loop {
            let route = match name.route_blocking(timeout, self.io.now()) {
                Ok(route) => route,
                Err(error) => break error,
            };
            let sentinel = match &route {
                Some(route) => with_address(client, &literal(route.address)),
                None => Ok(client.clone()),
            };
            let error = match sentinel.and_then(|it| self.open_at(&it, batch, timeout)) {
                Ok(opened) => return Ok(opened),
                Err(error) => failed(error),
            };
            let has_other = error.kind() == BackendErrorKind::Unreachable
                && route.is_some_and(|route| name.on_failed(&route));
            if first.is_some() || !has_other {
                break error;
            }
            first = Some(error);
        };
        // A sentinel that has refused the client runs, so it keeps its veto.
        Err(first.filter(|first| first.is_refusal).unwrap_or(last))
    }

    fn open_at(&self, sentinel: &Client, batch: &Batch, timeout: Duration) -> RedisResult<Opened> {
        let sentinel = with_socket_options(&resp2(sentinel)?, None)?;
        let mut connection = sentinel.get_connection_with_timeout(timeout)?;
        connection.set_read_timeout(Some(timeout))?;
        connection.set_write_timeout(Some(timeout))?;
        let asked_at = self.io.now();
        connection.send_packed_command(&pipeline(batch).get_packed_pipeline())?;
        // A sentinel that refuses a connection says so once, and closes it. After a whole pipeline,
        // redis-rs would report only the end of the connection, as for a dead sentinel.
        let read = |_| match connection.recv_response()? {
            Value::ServerError(error) if server_error(&error).is_refusal => Err(error.into()),
            value => Ok(reply(value)),
        };
        let replies = batch.iter().map(read).collect::<RedisResult<_>>()?;
        Ok(Opened { connection, asked_at, replies })
    }

    /// As [`HostName::slow_look_up`].
    pub(super) fn slow_look_up(&self, timeout: Duration) -> Option<BackendError> {
        self.name.as_ref()?.slow_look_up(timeout)
    }
}

/// Converts the `error` of a new connection to `sentinel`.
fn explain(error: &RedisError, sentinel: &Client, timeout: Duration) -> BackendError {
    if error.is_timeout() {
        let late = BackendError::no_answer("the sentinel did not reply", timeout);
        return late.at_address(&address(sentinel.get_connection_info())).into_connect_timeout();
    }
    let mut converted = handshake_error(error, sentinel);
    converted.is_refusal |= is_rejected_certificate(error);
    converted
}
