//! [`HostName`]: the look-up of a server's name, and the one address that all connections to it use.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a look-up blocks, and it must outlast the attempt to connect that began it"
)]

use std::{
    io,
    net::{SocketAddr, TcpStream, ToSocketAddrs as _},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use super::convert::connect_error;
use crate::{
    BackendError,
    driver::{
        attempt::SharedAttempt,
        io::{Io, finished, timeout},
        lock,
    },
    proto::{Address, HostAddresses},
    time::Timestamp,
};

/// The time for which an address is tried alone, as RFC 8305 recommends.
const HEAD_START: Duration = Duration::from_millis(250);

/// A host name with a port.
pub(super) struct HostName {
    pub(super) address: Address,
    choice: Arc<SharedAttempt<Route>>,
    state: Mutex<State>,
    is_looking_up: AtomicBool,
}

#[derive(Default)]
struct State {
    addresses: HostAddresses,
    /// The result of the last look-up.
    found: Vec<SocketAddr>,
    route: Option<Route>,
}

/// The address that was chosen for a connection.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) address: SocketAddr,
    is_left: Arc<AtomicBool>,
}

impl Route {
    /// Returns whether the client has moved to another address, so that the connection must be replaced.
    pub(super) fn is_left(&self) -> bool {
        self.is_left.load(Ordering::Relaxed)
    }
}

impl HostName {
    pub(super) fn new(address: Address) -> Arc<Self> {
        let (choice, state, is_looking_up) = Default::default();
        Arc::new(Self { address, choice, state, is_looking_up })
    }

    /// Looks the name up, and returns the address for a new connection, which may take `limit` to open.
    ///
    /// The look-up goes on without the caller. If it takes half of the time, the result of the one before is used, however late
    /// that was. Returns `None` if the operating system provides no thread.
    pub(super) async fn route(
        self: &Arc<Self>,
        io: &dyn Io,
        limit: Duration,
    ) -> Result<Option<Route>, BackendError> {
        let (outcome, lead) = self.choice.join();
        if let Some(lead) = lead {
            let (name, now) = (Arc::clone(self), io.now());
            if spawn(move || lead.finish(name.choose(limit, now))).is_err() {
                return Ok(lock(&self.state).route.clone());
            }
        }
        if let Some(chosen) = timeout(io, limit / 2, finished(&outcome)).await {
            return chosen.map(Some);
        }
        let last = lock(&self.state).route.clone();
        match last {
            None => finished(&outcome).await.map(Some),
            last => Ok(last),
        }
    }

    /// Returns whether callers wait for the name server, because no address is known yet.
    pub(super) fn is_unresolved(&self) -> bool {
        self.is_looking_up.load(Ordering::Relaxed) && lock(&self.state).route.is_none()
    }

    /// Returns the addresses that the last look-up has found.
    pub(super) fn found(&self) -> Vec<SocketAddr> {
        lock(&self.state).found.clone()
    }

    /// As [`HostAddresses::on_failed`].
    pub(super) fn on_failed(&self, route: &Route) {
        lock(&self.state).addresses.on_failed(route.address);
    }

    fn choose(&self, limit: Duration, now: Timestamp) -> Result<Route, BackendError> {
        let failed = |error: io::Error| connect_error(&error.into(), &self.address.to_string());
        self.is_looking_up.store(true, Ordering::Relaxed);
        let found = look_up(&self.address);
        self.is_looking_up.store(false, Ordering::Relaxed);
        let found = found.map_err(failed)?;
        let candidates = lock(&self.state).addresses.candidates(&found, now);
        let address = match candidates[..] {
            [only] => only,
            _ => first_to_accept(candidates, limit).map_err(failed)?,
        };
        let mut state = lock(&self.state);
        state.found = found;
        state.addresses.on_chosen(address);
        if let Some(left) = state.route.take_if(|route| route.address != address) {
            left.is_left.store(true, Ordering::Relaxed);
        }
        Ok(state.route.get_or_insert_with(|| Route { address, is_left: Arc::default() }).clone())
    }
}

fn look_up(name: &Address) -> io::Result<Vec<SocketAddr>> {
    #[cfg(feature = "test-util")]
    if let Some(found) = crate::testing::names::look_up(&name.host) {
        return Ok(found);
    }
    Ok((&*name.host, name.port).to_socket_addrs()?.collect())
}

/// Returns the first of `addresses` that accepts a connection. Each has a head start on the next one, and at most `limit`.
fn first_to_accept(addresses: Vec<SocketAddr>, limit: Duration) -> io::Result<SocketAddr> {
    let (sender, outcomes) = mpsc::channel();
    let mut last = Err(io::Error::other("the host name has no address"));
    for address in addresses {
        let sender = sender.clone();
        let limit = limit.max(HEAD_START);
        spawn(move || {
            _ = sender.send(TcpStream::connect_timeout(&address, limit).map(|_| address))
        })?;
        match outcomes.recv_timeout(HEAD_START) {
            Ok(Ok(address)) => return Ok(address),
            Ok(failed) => last = failed,
            Err(_) => {}
        }
    }
    drop(sender);
    for outcome in outcomes {
        last = outcome;
        if last.is_ok() {
            break;
        }
    }
    last
}

fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name("tairlock-connect".into()).spawn(work).map(drop)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn silent_address_delays_the_next_only_by_its_head_start() {
        let [silent, open] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&silent, &open].map(|listener| listener.local_addr().unwrap());
        // A listener whose backlog is full drops further packets.
        let connect = || TcpStream::connect_timeout(&addresses[0], Duration::from_millis(200)).ok();
        let _backlog: Vec<_> = std::iter::from_fn(connect).collect();
        let first = first_to_accept(addresses.to_vec(), Duration::from_secs(86_400));
        assert_eq!(first.unwrap(), addresses[1]);
    }
}
