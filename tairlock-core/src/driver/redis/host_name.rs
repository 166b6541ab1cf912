//! [`HostName`]: the look-up of a server's name, and the one address that all connections to it use.

#![expect(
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
    time::Duration,
};

use event_listener::Listener as _;

use super::convert::connect_error;
use crate::{
    BackendError, BackendErrorKind,
    driver::{
        attempt::{AttemptOutcome, SharedAttempt},
        io::{Io, finished, timeout},
        lock,
    },
    process::start_thread,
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
        let Some(outcome) = self.begin_choice(limit, io.now()) else {
            return Ok(self.last_route());
        };
        if let Some(chosen) = timeout(io, limit / 2, finished(&outcome)).await {
            return chosen.map(Some);
        }
        match self.last_route() {
            None => finished(&outcome).await.map(Some),
            last => Ok(last),
        }
    }

    /// As [`HostName::route`], for a thread that may block.
    pub(super) fn route_blocking(
        self: &Arc<Self>,
        limit: Duration,
        now: Timestamp,
    ) -> Result<Option<Route>, BackendError> {
        let Some(outcome) = self.begin_choice(limit, now) else { return Ok(self.last_route()) };
        let mut has_waited = false;
        loop {
            match (outcome.get_or_listen(), self.last_route()) {
                (Ok(chosen), _) => return chosen.map(Some),
                (Err(_), Some(last)) if has_waited => return Ok(Some(last)),
                (Err(finished), Some(_)) => _ = finished.wait_timeout(limit / 2),
                (Err(finished), None) => finished.wait(),
            }
            has_waited = true;
        }
    }

    /// Joins the choice that is under way, or begins one; `None` if that gets no thread.
    fn begin_choice(
        self: &Arc<Self>,
        limit: Duration,
        now: Timestamp,
    ) -> Option<AttemptOutcome<Route>> {
        let (outcome, lead) = self.choice.join();
        if let Some(lead) = lead {
            let name = Arc::clone(self);
            start_thread("tairlock-connect", move || lead.finish(name.choose(limit, now))).ok()?;
        }
        Some(outcome)
    }

    fn last_route(&self) -> Option<Route> {
        lock(&self.state).route.clone()
    }

    /// Returns the error of a caller that has waited for `timeout`, if the name server is the cause.
    pub(super) fn slow_look_up(&self, timeout: Duration) -> Option<BackendError> {
        let is_unresolved =
            self.is_looking_up.load(Ordering::Relaxed) && self.last_route().is_none();
        is_unresolved.then(|| {
            let (address, timeout) = (&self.address, crate::time::rounded(timeout));
            let text =
                format!("the look-up of the name {} takes longer than {timeout:?}", address.host);
            let hint = "check the name servers, or raise `connect_timeout` (`--timeout`)";
            BackendError::new(BackendErrorKind::Unreachable, text)
                .with_hint(hint)
                .at_address(&address.to_string())
        })
    }

    /// Returns the addresses that the last look-up has found.
    pub(super) fn found(&self) -> Vec<SocketAddr> {
        lock(&self.state).found.clone()
    }

    /// As [`HostAddresses::on_failed`]. Returns whether the name has another address.
    pub(super) fn on_failed(&self, route: &Route) -> bool {
        let mut state = lock(&self.state);
        state.addresses.on_failed(route.address);
        state.found.iter().any(|address| *address != route.address)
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

/// Returns `address` in the form that redis-rs takes as a host and a port.
pub(super) fn literal(address: SocketAddr) -> Address {
    let host = match address {
        SocketAddr::V6(it) if it.scope_id() != 0 => format!("{}%{}", it.ip(), it.scope_id()),
        _ => address.ip().to_string(),
    };
    Address::new(host, address.port())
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
        start_thread("tairlock-connect", move || {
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

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "a look-up and a connection block a real thread")]
mod tests {
    use std::{net::TcpListener, thread};

    use super::*;

    const LONG: Duration = Duration::from_secs(86_400);

    #[test]
    fn silent_address_delays_the_next_only_by_its_head_start() {
        let [silent, open] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&silent, &open].map(|listener| listener.local_addr().unwrap());
        // A listener whose backlog is full drops further packets.
        let connect = || TcpStream::connect_timeout(&addresses[0], Duration::from_millis(200)).ok();
        let _backlog: Vec<_> = std::iter::from_fn(connect).collect();
        let first = first_to_accept(addresses.to_vec(), LONG);
        assert_eq!(first.unwrap(), addresses[1]);

        // Without another address, the silent one is awaited beyond its head start.
        let late = thread::spawn(move || first_to_accept(vec![addresses[0]], LONG));
        // No event marks the end of the head start.
        thread::sleep(HEAD_START);
        // The attempt of the first search still waits for a place too.
        assert_eq!(silent.incoming().take(2).flatten().count(), 2);
        assert_eq!(late.join().unwrap().unwrap(), addresses[0]);
    }

    #[cfg(feature = "test-util")]
    #[test]
    fn slow_look_up_leaves_a_blocking_caller_the_last_address() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let name = HostName::new(Address::new("slow.test", 1));
        let route = || name.route_blocking(Duration::from_millis(2), Timestamp::default());
        crate::testing::names::set_name("slow.test", move || vec![address]);
        route().unwrap();
        crate::testing::names::set_name("slow.test", || {
            loop {
                thread::park()
            }
        });
        assert_eq!(route().unwrap().unwrap().address, address);
    }

    #[test]
    fn literal_of_a_link_local_address_keeps_its_interface() {
        assert_eq!(literal("[fe80::1%2]:7".parse().unwrap()), Address::new("fe80::1%2", 7));
    }
}
