//! A TCP proxy in front of one server that records the commands sent through it and plays faults.
//!
//! It parses whole RESP messages, so that a fault is chosen by the command that it affects. As on a
//! real network no fault removes a reply from the middle: after a swallowed reply, nothing more comes
//! on that connection. Replication passes through unparsed; `MONITOR` and `CLIENT REPLY OFF` are not
//! supported.

mod disclosure;
mod faults;
mod link;
mod profile;
mod record;
mod replies;
mod script_check;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

pub use self::faults::Fault;
use self::faults::Faults;
use self::link::Link;
pub use self::profile::Profile;
use self::profile::StandIn;
pub use self::record::Command;
use self::record::{Record, Trip};
pub use self::script_check::{BrokenRule, broken_rule};

/// The proxy; its connections end with it.
#[derive(Debug)]
pub struct Proxy {
    addr: SocketAddr,
    shared: Arc<Shared>,
    acceptor: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Notified on every event: a command was recorded, a reply came, a fault was set, an end.
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    upstream: SocketAddr,
    stand_in: Option<StandIn>,
    faults: Faults,
    record: Record,
    links: BTreeMap<usize, Link>,
    accepted: usize,
    refused: usize,
    closing: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Proxy {
    /// A proxy on a free port of 127.0.0.1, in front of `upstream`.
    ///
    /// # Errors
    ///
    /// The error of binding a port.
    pub fn start(upstream: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let addr = listener.local_addr()?;
        let state = State {
            upstream,
            stand_in: None,
            faults: Faults::default(),
            record: Record::default(),
            links: BTreeMap::new(),
            accepted: 0,
            refused: 0,
            closing: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let acceptor = thread::spawn({
            let shared = Arc::clone(&shared);
            move || {
                for client in listener.incoming().flatten() {
                    if shared.lock().closing {
                        break;
                    }
                    link::open(&shared, client);
                }
            }
        });
        Ok(Self { addr, shared, acceptor: Some(acceptor) })
    }

    /// A proxy in front of `upstream` that behaves as a hosted service does. Faults come on top of that.
    ///
    /// # Errors
    ///
    /// The error of binding a port, or of connecting to the profile's replica.
    pub fn standing_in(upstream: SocketAddr, profile: Profile) -> io::Result<Self> {
        let proxy = Self::start(upstream)?;
        proxy.set_profile(profile)?;
        Ok(proxy)
    }

    /// Behaves as that hosted service from now on.
    ///
    /// # Errors
    ///
    /// The error of connecting to the profile's replica.
    pub fn set_profile(&self, profile: Profile) -> io::Result<()> {
        self.shared.lock().stand_in = Some(StandIn::new(profile, self.port())?);
        Ok(())
    }

    /// Where clients connect to.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// The port of [`addr`](Self::addr).
    #[must_use]
    pub fn port(&self) -> u16 {
        self.addr.port()
    }

    /// The URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{}/", self.addr)
    }

    // What was sent.

    /// All commands received since the start or the last [`clear`](Self::clear), in order.
    ///
    /// An `INFO replication` that has joined a pipeline after the opening is left out, because it
    /// depends on the time. [`count`](Self::count) and faults see it if they name it. The same
    /// holds for `INFO memory`, `INFO stats` and the `HMGET` of the replicas' record, also in the opening.
    #[must_use]
    pub fn commands(&self) -> Vec<Command> {
        self.shared.lock().record.commands.clone()
    }

    /// As [`commands`](Self::commands), with those that depend on the time.
    #[must_use]
    pub fn all_commands(&self) -> Vec<Command> {
        let record = &self.shared.lock().record;
        let mut all = [&record.commands[..], &record.routine].concat();
        all.sort_by_key(|it| it.at);
        all
    }

    /// The commands as text, `"SET k v"`, for assertions.
    #[must_use]
    pub fn texts(&self) -> Vec<String> {
        self.commands().iter().map(Command::to_string).collect()
    }

    /// How many of the recorded commands begin with these words: `"SET"`, `"CLIENT TRACKING"`.
    #[must_use]
    pub fn count(&self, words: &str) -> usize {
        self.shared.lock().record.count(words)
    }

    /// How many groups of commands were sent, summed over the connections. A group is all that was
    /// received after a reply was passed on and before the next one was.
    #[must_use]
    pub fn round_trips(&self) -> usize {
        self.shared.lock().record.round_trips
    }

    /// The sum of [`Command::script_calls`] over the recorded commands.
    #[must_use]
    pub fn script_calls(&self) -> usize {
        self.commands().iter().map(Command::script_calls).sum()
    }

    /// Forgets what was recorded. Faults stay.
    pub fn clear(&self) {
        let mut state = self.shared.lock();
        state.record = Record::default();
        // What is still unanswered belongs to what was forgotten.
        for link in state.links.values_mut() {
            link.trip = Trip::Nothing;
        }
    }

    /// Waits until `count` of the recorded commands begin with `words`; returns whether that
    /// happened within `bound`.
    #[must_use]
    pub fn wait_for(&self, words: &str, count: usize, bound: Duration) -> bool {
        self.wait_until(bound, |state| state.record.count(words) >= count)
    }

    /// How many connections are open now.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.shared.lock().links.len()
    }

    /// How many connections were accepted since the start.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.shared.lock().accepted
    }

    /// Returns the number of connections that [`refuse`](Self::refuse) has closed.
    #[must_use]
    pub fn refused(&self) -> usize {
        self.shared.lock().refused
    }

    /// Waits until `count` connections are open; returns whether that happened within `bound`.
    #[must_use]
    pub fn wait_for_connections(&self, count: usize, bound: Duration) -> bool {
        self.wait_until(bound, |state| state.links.len() == count)
    }

    // Faults of single commands.

    /// The next command that begins with `words` (`""`: any) meets this fault, once.
    pub fn once(&self, words: &str, fault: Fault) {
        self.change(|state| state.faults.once(words, fault));
    }

    /// Every command that begins with `words` meets this fault, until [`allow`](Self::allow) or
    /// [`heal`](Self::heal).
    pub fn always(&self, words: &str, fault: Fault) {
        self.change(|state| state.faults.always(words, fault));
    }

    /// Every command of more than `bytes` meets this fault, until [`heal`](Self::heal).
    pub fn above(&self, bytes: usize, fault: Fault) {
        self.change(|state| state.faults.oversized = Some((bytes, fault)));
    }

    /// Answers such commands as a server does that doesn't know them.
    pub fn deny(&self, words: &str) {
        self.always(words, Fault::Unknown);
    }

    /// Answers such commands with these bytes; the server never sees them.
    pub fn answer(&self, words: &str, raw: &[u8]) {
        self.always(words, Fault::Answer(raw.to_vec()));
    }

    /// Clears all faults that were set for exactly these words.
    pub fn allow(&self, words: &str) {
        self.change(|state| state.faults.allow(words));
    }

    // Faults of the whole network.

    /// Every reply takes that much longer.
    pub fn delay(&self, by: Duration) {
        self.change(|state| state.faults.delay = by);
    }

    /// Keeps all replies back, until [`release`](Self::release).
    pub fn hold(&self) {
        self.change(|state| state.faults.hold = true);
    }

    /// Lets the replies go that [`hold`](Self::hold) kept back.
    pub fn release(&self) {
        self.change(|state| state.faults.hold = false);
    }

    /// Whether to accept connections and commands and neither forward nor answer any. A connection
    /// that lost something in there stays dead afterwards, others and new ones work again.
    pub fn black_hole(&self, on: bool) {
        self.change(|state| state.faults.black_hole = on);
    }

    /// Lets no further byte reach the client on connections that carried such a command, and resets none of them: a
    /// firewall that forgot them does so. New connections work.
    pub fn silence(&self, words: &str) {
        self.change(|state| {
            for command in state.record.commands.iter().filter(|command| command.is(words)) {
                if let Some(link) = state.links.get_mut(&command.connection) {
                    link.replies.stall();
                }
            }
        });
    }

    /// Waits until no connection is open that carried such a command; returns whether that happened within `bound`.
    #[must_use]
    pub fn wait_for_close(&self, words: &str, bound: Duration) -> bool {
        self.wait_until(bound, |state| {
            let mut carried = state.record.commands.iter().filter(|command| command.is(words));
            carried.all(|command| !state.links.contains_key(&command.connection))
        })
    }

    /// Whether to close new connections at once. Open ones stay.
    pub fn refuse(&self, on: bool) {
        self.change(|state| state.faults.refuse = on);
    }

    /// Closes all connections.
    pub fn cut(&self) {
        self.change(|state| state.links.values_mut().for_each(Link::close));
    }

    /// Ends the direction towards the client on all connections: it reads an end of file, while what
    /// it writes still arrives.
    pub fn half_close(&self) {
        self.change(|state| {
            for link in state.links.values_mut() {
                link.replies.stall();
                let _ = link.client.shutdown(Shutdown::Write);
            }
        });
    }

    /// New connections go to another server, as after a failover. Open ones stay where they are.
    pub fn retarget(&self, upstream: SocketAddr) {
        self.change(|state| state.upstream = upstream);
    }

    /// Clears all faults. Connections that one of them has affected stay as they are.
    pub fn heal(&self) {
        self.change(|state| state.faults = Faults::default());
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.lock());
        self.shared.changed.notify_all();
    }

    fn wait_until(&self, bound: Duration, done: impl Fn(&State) -> bool) -> bool {
        let until = Instant::now() + bound;
        let mut state = self.shared.lock();
        while !done(&state) {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            let waited = self.shared.changed.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        true
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.change(|state| {
            state.closing = true;
            state.links.values_mut().for_each(Link::close);
        });
        // A connection wakes the acceptor, which then ends.
        let woken = TcpStream::connect(self.addr).is_ok();
        if let Some(acceptor) = self.acceptor.take().filter(|_| woken) {
            let _ = acceptor.join();
        }
    }
}
