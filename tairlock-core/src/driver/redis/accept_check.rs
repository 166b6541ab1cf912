//! [`AcceptCheck`]: the question whether a server that never replies accepts connections at all.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "redis-rs does not tell at which step a connection has timed out"
)]

use std::{
    net::{IpAddr, TcpStream, ToSocketAddrs as _},
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use redis::Client;

use super::addresses::address_of;

/// Either side of a mismatch may wait for the rest of what it takes for the other's first message.
const TLS_MISMATCH: &str = "the server has accepted the connection, so check that it is running, and the \
                            scheme: a port without TLS does not answer `rediss://`, and one with TLS does \
                            not answer `redis://`";

/// A bare TCP connection beside one attempt to connect. It decides only the remedy in an error.
pub(super) struct AcceptCheck {
    begun: Once,
    was_accepted: Arc<AtomicBool>,
}

impl AcceptCheck {
    pub(super) fn new() -> Self {
        Self { begun: Once::new(), was_accepted: Arc::default() }
    }

    /// Connects to the server of `client` on a thread, unless that has been tried before. `ip` is
    /// as [`Dial::ip`](super::Dial::ip).
    pub(super) fn begin(&self, client: &Client, ip: Option<IpAddr>, timeout: Duration) {
        let Some(address) = address_of(client) else { return };
        let was_accepted = Arc::clone(&self.was_accepted);
        let check = move || {
            let host = ip.map_or_else(|| address.host.to_string(), |ip| ip.to_string());
            let mut found = (host, address.port).to_socket_addrs().into_iter().flatten();
            let accepts = found.any(|it| TcpStream::connect_timeout(&it, timeout).is_ok());
            was_accepted.store(accepts, Relaxed);
        };
        self.begun.call_once(|| {
            // Without a thread, the error has the general remedy.
            drop(thread::Builder::new().name("tairlock-connect".into()).spawn(check));
        });
    }

    /// Returns the remedy for a timeout, if the server has accepted the connection.
    pub(super) fn hint(&self) -> Option<&'static str> {
        self.was_accepted.load(Relaxed).then_some(TLS_MISMATCH)
    }
}
