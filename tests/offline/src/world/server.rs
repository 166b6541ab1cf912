//! [`Server`]: the embedded store with a clock, a replica and faults of its own.

use std::{cell::RefCell, collections::VecDeque, fmt, rc::Rc, time::Duration};

use tairlock::{BackendError, Confirm};
use tairlock_core::{
    memory::Store,
    op::{EnterMode, Op, PubSubChannel, Response},
    options::confirm::timeout_of,
    proto::{
        Invalidation,
        replicas::{ConnectionFacts, Listing, ReplicaWait, Replicas},
    },
    time::Timestamp,
};

use super::{
    clock::Drift,
    events::Reply,
    executor::{now, random},
    network::Link,
};

/// A timeout of `confirm` that the replica now and then exceeds.
const ACK_TIMEOUT: Duration = Duration::from_millis(80);

/// Code that answers requests in place of [`Server::apply`].
type Wrapper = Rc<dyn Fn(&mut Server, &Op) -> Reply>;

/// A server of a world. Each time is that of a fault's end, and must never be lowered.
#[derive(Default)]
pub struct Server {
    /// Its data.
    pub store: Store,
    /// Its clock.
    pub clock: Drift,
    /// Requests wait.
    pub paused_until: Duration,
    /// It answers every request with the error of this code.
    pub refusing: (&'static str, Duration),
    /// Whether its messages meet none of the [`Faults`](super::Faults).
    pub is_spared: bool,
    /// Whether its replica gets no further write, as between a promotion and [`Server::fail_over`].
    pub is_replaced: bool,
    /// The time that its replica takes for each write, in place of a random one.
    pub replica_distance: Option<Duration>,
    /// Its replica acknowledges nothing.
    pub replica_paused_until: Duration,
    /// The time that each of its replies takes longer.
    pub reply_delay: Duration,
    /// The code that answers its requests, if that is not [`Server::apply`].
    pub wrapper: Option<Wrapper>,
    pub(super) down_until: Duration,
    pub(super) crashes: u64,
    /// The states of the store, each with the time at which the replica has it. It has the first one already.
    replica: VecDeque<(Duration, Store)>,
    /// What the clients with the default confirmation know about that replica.
    machine: Replicas,
    listeners: Vec<(PubSubChannel, Link)>,
    /// The listener that has sent the present request.
    tracking: Option<u64>,
}

thread_local! {
    static SERVERS: RefCell<Vec<Server>> = const { RefCell::new(Vec::new()) };
}

/// Calls `change` with the server `number`, which then tells its listeners what has changed.
pub fn server<T>(number: usize, change: impl FnOnce(&mut Server) -> T) -> T {
    SERVERS.with_borrow_mut(|all| {
        if all.len() <= number {
            all.resize_with(number + 1, Server::default);
        }
        let output = change(&mut all[number]);
        all[number].notify();
        output
    })
}

pub(super) fn reset() {
    SERVERS.take();
}

impl Server {
    /// A confirmation that fails now and then.
    pub const CONFIRM: Confirm = Confirm::replicas(1).timeout(ACK_TIMEOUT);

    /// Executes `op` as a correct server does.
    ///
    /// # Errors
    /// Those of the store.
    pub fn apply(&mut self, op: &Op) -> Reply {
        match self.tracking {
            Some(listener) => self.store.apply_tracked(listener, op, self.clock.now()),
            None => self.store.apply(op, self.clock.now()),
        }
    }

    /// Closes all connections, loses the requests on their way, and refuses connections for `downtime`.
    pub fn crash(&mut self, downtime: Duration) {
        self.crashes += 1;
        self.down_until = self.down_until.max(now() + downtime);
        self.close_listeners(|_| true);
    }

    /// Gives the server a replica, which has its present data and lags from now on.
    pub fn replicate(&mut self) {
        let mut copy = self.store.clone();
        self.listeners.iter().for_each(|(channel, link)| forget(&mut copy, channel, link));
        self.replica = [(now(), copy)].into();
    }

    /// Crashes, and goes on with the data that the replica has.
    ///
    /// # Panics
    /// If there is no replica.
    pub fn fail_over(&mut self, downtime: Duration) {
        self.crash(downtime);
        self.is_replaced = false;
        self.machine = Replicas::default();
        let received = self.replica.drain(..).rfind(|(at, _)| *at <= now());
        self.store = received.expect("a replica").1;
        self.replicate();
    }

    pub(super) fn has_replica(&self) -> bool {
        !self.replica.is_empty()
    }

    /// Returns whether the default `confirm` has given the replica up, and that is still away.
    pub(super) fn needs_no_replica(&mut self, confirm: Confirm) -> bool {
        self.is_replica_away() && self.machine.remembered(confirm) == Some(0)
    }

    /// Judges a write by the default, which was sent at `began`, and which `acked` replicas have.
    ///
    /// A replica that is away has no link, so that a grace period runs although no client watches
    /// it in the background.
    pub(super) fn judge(&mut self, confirm: Confirm, acked: u32, began: Duration) -> Response {
        let listing = Listing::simulated((!self.is_replica_away()).into(), 1);
        let [began, now] = [began, now()].map(|it| Timestamp::default() + it);
        let connection = ConnectionFacts { is_node: Some(false), ..ConnectionFacts::default() };
        let wait = ReplicaWait::new(&self.machine, confirm, connection, Some(began), began);
        wait.simulate(&mut self.machine, &listing, acked, now)
    }

    fn is_replica_away(&self) -> bool {
        self.is_replaced || now() < self.replica_paused_until
    }

    /// Answers a request of `link`. Returns the reply, and the time at which it leaves.
    pub(super) fn execute(&mut self, op: &Op, link: &Link) -> (Reply, Duration) {
        if now() < self.refusing.1 {
            return (Err(BackendError::from_server(self.refusing.0, "refused for a while")), now());
        }
        if let Op::WaitReplicas { confirm, .. } = op {
            let (at, limit) = (link.state().replicated, now() + timeout_of(*confirm));
            return (Ok(Response::AckedReplicas((at <= limit).into())), at.min(limit));
        }
        self.tracking = self.listeners.iter().map(|(_, it)| it.id()).find(|id| *id == link.id());
        let reply = match self.wrapper.clone() {
            Some(wrapper) => wrapper(self, op),
            None => self.apply(op),
        };
        self.tracking = None;
        self.notify();
        // `WAIT` covers only the writes of its own connection, and a request that finds its token may write nothing.
        let is_found = matches!(
            reply,
            Ok(Response::AlreadyHeld | Response::GrantedFenced { already_held: true, .. })
        );
        // The scripts of a claim set the TTL in any case.
        let is_claim = matches!(op, Op::Enter(entry) if entry.mode != EnterMode::Try);
        if let Some(at) = self.feed_replica().filter(|_| is_claim || !is_found) {
            link.state().replicated = at;
        }
        (reply, now())
    }

    /// Returns the time at which the replica has the present data.
    fn feed_replica(&mut self) -> Option<Duration> {
        let last = self.replica.back()?.0;
        if self.is_replaced {
            return Some(Duration::MAX);
        }
        let longest = random(|it| if it.chance(30) { 300 } else { 10 });
        let distance = self.replica_distance.unwrap_or_else(|| random(|it| it.ms(0, longest)));
        let at = last.max(now() + distance).max(self.replica_paused_until);
        let mut earlier = std::mem::take(&mut self.replica);
        while earlier.get(1).is_some_and(|(at, _)| *at <= now()) {
            earlier.pop_front();
        }
        self.replicate();
        earlier.extend(self.replica.drain(..).map(|(_, copy)| (at, copy)));
        self.replica = earlier;
        Some(at)
    }

    /// Subscribes `link` to `channel`, and to the keys that it will query.
    pub(super) fn subscribe(&mut self, channel: PubSubChannel, link: Link) {
        self.close_listeners(|earlier| earlier.machine() == link.machine());
        self.store.subscribe(channel.clone());
        self.listeners.push((channel, link));
    }

    /// Ends subscriptions. A client may notice that at once, or only at its next request.
    pub(super) fn close_listeners(&mut self, is_closed: impl Fn(&Link) -> bool) {
        for (channel, link) in self.listeners.extract_if(.., |(_, link)| is_closed(link)) {
            forget(&mut self.store, &channel, &link);
            if random(|it| it.chance(700)) {
                link.push(|to| to(Invalidation::Disconnected));
            }
        }
    }

    fn notify(&mut self) {
        for (to, message) in self.store.take_messages() {
            if let Some((_, link)) = self.listeners.iter().find(|(channel, _)| *channel == to) {
                link.push(move |to| to(Invalidation::Message(&message)));
            }
        }
        for (to, key) in self.store.take_invalidations() {
            if let Some((_, link)) = self.listeners.iter().find(|(_, link)| link.id() == to) {
                link.push(move |to| to(Invalidation::Key(key.as_bytes())));
            }
        }
    }
}

fn forget(store: &mut Store, channel: &PubSubChannel, link: &Link) {
    store.unsubscribe(link.id());
    store.unsubscribe_channel(channel);
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}
