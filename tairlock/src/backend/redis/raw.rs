//! A connection of redis-rs, before anything is known about its server.

use std::pin::pin;

use futures_util::future::poll_immediate;
use redis::{
    AsyncConnectionConfig, Client, RedisResult,
    aio::{ConnectionLike, ConnectionManager, MultiplexedConnection},
};
use tairlock_core::{
    dialect::{self, Batch, Reply},
    redis::{
        address, connect_error, pipeline, refuses_hello, reply, resp2, speaks_resp3,
        without_lib_name,
    },
};

use crate::{BackendError, backend::ConnectionRole, runtime::Runtime};

/// A connection of redis-rs. Clones of it are one connection.
#[derive(Clone)]
pub(crate) enum RawConnection {
    Multiplexed(MultiplexedConnection),
    Manager(ConnectionManager),
}

impl RawConnection {
    /// Connects to the server of `client`, without HELLO if the server refuses it.
    pub(crate) async fn connect(
        client: &Client,
        role: ConnectionRole,
        runtime: Runtime,
    ) -> Result<Self, BackendError> {
        let failed = |error: redis::RedisError| {
            connect_error(&error, &address(client.get_connection_info()))
        };
        let client = &without_lib_name(client).map_err(failed)?;
        match multiplexed(client, role, runtime, &no_timeouts()).await {
            Ok(connection) => Ok(Self::Multiplexed(connection)),
            Err(error) if speaks_resp3(client) && refuses_hello(&error) => {
                let plain = resp2(client).map_err(failed)?;
                let opened = multiplexed(&plain, role, runtime, &no_timeouts()).await;
                opened.map(Self::Multiplexed).map_err(failed)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Sends `batch`, and returns a reply for each of its commands.
    pub(crate) async fn send_batch(&self, batch: Batch) -> RedisResult<Vec<Reply>> {
        let (pipeline, count) = (pipeline(&batch), batch.len());
        let values = match self {
            Self::Multiplexed(connection) => {
                connection.clone().req_packed_commands(&pipeline, 0, count).await?
            }
            Self::Manager(manager) => {
                manager.clone().req_packed_commands(&pipeline, 0, count).await?
            }
        };
        Ok(values.into_iter().map(reply).collect())
    }

    /// Returns whether the connection accepts no commands any more. A connection on another thread may send a `PING`.
    pub(super) async fn is_closed(&self) -> bool {
        // A connection drops a command whose caller has left.
        matches!(poll_immediate(pin!(self.send_batch(dialect::ping()))).await, Some(Err(_)))
    }
}

pub(super) async fn multiplexed(
    client: &Client,
    role: ConnectionRole,
    runtime: Runtime,
    config: &AsyncConnectionConfig,
) -> RedisResult<MultiplexedConnection> {
    match role {
        ConnectionRole::Commands => runtime.connect(client, config).await,
        ConnectionRole::Background => runtime.connect_background(client, config).await,
    }
}

/// Returns a configuration without timeouts, because ours differ: a command's depends on its TTL, and a
/// connection's includes detection.
pub(super) fn no_timeouts() -> AsyncConnectionConfig {
    AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None)
}
