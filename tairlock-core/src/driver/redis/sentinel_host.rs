//! [`SentinelHost`]: the address of one sentinel, and the opening of connections to it.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use redis::{Client, Connection, ConnectionAddr, RedisResult};

use super::{
    address_of,
    convert::resp2,
    host_name::{HostName, literal},
    socket_options::with_socket_options,
    with_address,
};
use crate::{BackendError, driver::io::Io};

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

    /// Opens a connection with the login of `client`, and blocks the thread. After the look-up,
    /// connecting and each reply take at most `timeout`.
    pub(super) fn connect(&self, client: &Client, timeout: Duration) -> RedisResult<Connection> {
        let Some(name) = &self.name else { return connect(client, timeout) };
        let mut has_moved = false;
        loop {
            let route = name.route_blocking(timeout, self.io.now()).map_err(|error| {
                // The caller adds the address.
                io::Error::other(error.to_string().replacen(&format!("{}: ", name.address), "", 1))
            })?;
            let Some(route) = route else { return connect(client, timeout) };
            match connect(&with_address(client, &literal(route.address))?, timeout) {
                Err(error) if error.is_io_error() && name.on_failed(&route) && !has_moved => {
                    has_moved = true
                }
                connected => return connected,
            }
        }
    }

    /// As [`HostName::slow_look_up`].
    pub(super) fn slow_look_up(&self, timeout: Duration) -> Option<BackendError> {
        self.name.as_ref()?.slow_look_up(timeout)
    }
}

fn connect(sentinel: &Client, timeout: Duration) -> RedisResult<Connection> {
    let sentinel = with_socket_options(&resp2(sentinel)?, None)?;
    let connection = sentinel.get_connection_with_timeout(timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    Ok(connection)
}
