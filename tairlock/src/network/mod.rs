//! The sockets of the async driver: one multiplexed connection per role and runtime.

mod carrier;
mod link;
pub(crate) mod raw;
mod slots;
#[cfg(feature = "tokio")]
mod socket;

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use link::Link;
use raw::RawConnection;
use redis::{AsyncConnectionConfig, PushInfo, RedisFuture, RedisResult, io::AsyncDNSResolver};
use slots::ConnectionSlots;
use tairlock_core::driver::{
    BoxFuture,
    redis::{Connections, Dial, Endpoint, Given, Network, Wire, on_push},
};

use crate::{BackendError, runtime::Runtime};

pub(crate) struct AsyncNetwork {
    pub(crate) response_timeout: Duration,
}

impl Network for AsyncNetwork {
    fn dial<'a>(&'a self, dial: Dial<'a>) -> BoxFuture<'a, RedisResult<Box<dyn Wire>>> {
        Box::pin(async move {
            // Our timeouts differ: a command's depends on its TTL, and a connection's includes detection.
            let mut config = AsyncConnectionConfig::new();
            config = config.set_connection_timeout(None).set_response_timeout(None);
            if let Some(on_invalidation) = dial.on_push.clone() {
                config = config.set_push_sender(move |push: PushInfo| {
                    on_push(&push.kind, &push.data, &*on_invalidation);
                    Ok::<_, Infallible>(())
                });
            }
            if let Some(ip) = dial.ip {
                config = config.set_dns_resolver(KnownAddress(ip));
            }
            let runtime = Runtime::try_current().map_err(std::io::Error::other)?;
            #[cfg(feature = "tokio")]
            if matches!(runtime, Runtime::Tokio(_))
                && let Some(socket) = socket::Socket::connect(&dial, &config).await?
            {
                return Ok(Link::boxed(
                    Box::new(socket),
                    dial.is_background,
                    self.response_timeout,
                ));
            }
            let connection = match dial.is_background {
                true => runtime.connect_background(dial.client, &config).await?,
                false => runtime.connect(dial.client, &config).await?,
            };
            let raw = RawConnection::Multiplexed(connection);
            Ok(Link::boxed(raw.into_carrier(), dial.is_background, self.response_timeout))
        })
    }

    fn is_multiplexed(&self) -> bool {
        true
    }

    fn chooses_tls_address(&self) -> bool {
        true
    }

    fn connections(&self, endpoint: &Arc<Endpoint>) -> Box<dyn Connections> {
        Box::new(ConnectionSlots::new(endpoint))
    }
}

/// Resolves every name to one IP address.
struct KnownAddress(IpAddr);

impl AsyncDNSResolver for KnownAddress {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        _host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(async move { Ok(Box::new(std::iter::once((self.0, port).into())) as Box<_>) })
    }
}

/// The caller's connection, for every role.
pub(crate) struct GivenConnection {
    pub(crate) raw: RawConnection,
    pub(crate) response_timeout: Duration,
}

impl Given for GivenConnection {
    fn name(&self) -> &'static str {
        "the given connection"
    }

    fn wire(&self, _timeout: Duration) -> BoxFuture<'_, Result<Box<dyn Wire>, BackendError>> {
        Box::pin(async {
            Ok(Link::boxed(self.raw.clone().into_carrier(), false, self.response_timeout))
        })
    }

    fn is_one_connection(&self) -> bool {
        true
    }

    fn reconnects(&self) -> bool {
        matches!(self.raw, RawConnection::Manager(_))
    }
}
