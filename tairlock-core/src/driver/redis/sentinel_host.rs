//! [`SentinelHost`]: the address of one sentinel, and the opening of connections to it.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use redis::{Client, Connection, ConnectionAddr, RedisError, RedisResult, Value};

use super::{
    address_of,
    convert::{connect_error, pipeline, reply, resp2, server_error},
    host_name::{HostName, literal},
    socket_options::with_socket_options,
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
    ) -> RedisResult<Opened> {
        let open = |client: &Client| self.open_at(client, batch, timeout);
        let Some(name) = &self.name else { return open(client) };
        // A failure also tells whether the name has another address.
        let attempt = || -> Result<Opened, (RedisError, bool)> {
            let route = name.route_blocking(timeout, self.io.now()).map_err(|error| {
                // The caller adds the address.
                let text = error.to_string().replacen(&format!("{}: ", name.address), "", 1);
                (io::Error::other(text).into(), false)
            })?;
            let Some(route) = route else { return open(client).map_err(|error| (error, false)) };
            let opened = with_address(client, &literal(route.address)).and_then(|it| open(&it));
            opened.map_err(|error| {
                let has_other = is_unreachable(&error) && name.on_failed(&route);
                (error, has_other)
            })
        };
        attempt().or_else(|(first, has_other)| {
            if !has_other {
                return Err(first);
            }
            // A sentinel that has refused the client runs, so it keeps its veto.
            let has_refused = connect_error(&first, "").is_refusal;
            attempt().map_err(|(second, _)| if has_refused { first } else { second })
        })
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

fn is_unreachable(error: &RedisError) -> bool {
    connect_error(error, "").kind() == BackendErrorKind::Unreachable
}
