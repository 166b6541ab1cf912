//! The embedded store as the server of several threads, and the checks that span all clients.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{self, Arc},
};

use super::{Path, clock::LogicalClock};
use crate::{
    BackendError, Key, Lease, LeaseState,
    memory::Store,
    op::{Op, PubSubChannel, QueueMessage, Response},
    sync::Mutex,
};

/// A message to a client's listener.
pub(super) enum Push {
    Message(QueueMessage),
    Invalidation(Key),
}

/// The messages that a client's listener has yet to read.
pub(super) struct Inbox {
    channel: PubSubChannel,
    pub(super) id: u64,
    pub(super) pushes: sync::Mutex<VecDeque<Push>>,
    pub(super) arrived: event_listener::Event,
}

/// The server of one schedule. Only the store has a mutex of shuttle, so that the test's own records add no switches.
pub(super) struct Server {
    pub(super) clock: Arc<LogicalClock>,
    pub(super) store: Mutex<Store>,
    inboxes: sync::Mutex<Vec<Arc<Inbox>>>,
    /// The leases that callers have received.
    leases: sync::Mutex<Vec<Lease>>,
    paths: Arc<sync::Mutex<BTreeSet<Path>>>,
}

impl Server {
    pub(super) fn new(paths: Arc<sync::Mutex<BTreeSet<Path>>>) -> Arc<Self> {
        let (clock, store) = (LogicalClock::new(), Mutex::new(Store::new()));
        let (inboxes, leases) = Default::default();
        Arc::new(Self { clock, store, inboxes, leases, paths })
    }

    pub(super) fn record(&self, path: Path) {
        self.paths.lock().unwrap().insert(path);
    }

    pub(super) fn subscribe(&self, channel: PubSubChannel) -> Arc<Inbox> {
        self.store.lock().unwrap().subscribe(channel.clone());
        let mut inboxes = self.inboxes.lock().unwrap();
        let (id, (pushes, arrived)) = (inboxes.len() as u64, Default::default());
        let inbox = Arc::new(Inbox { channel, id, pushes, arrived });
        inboxes.push(Arc::clone(&inbox));
        inbox
    }

    /// Executes `op`, on the tracking connection of `listener` if there is one.
    pub(super) fn execute(&self, op: &Op, listener: Option<u64>) -> Result<Response, BackendError> {
        let mut store = self.store.lock().unwrap();
        let reply = match listener {
            Some(listener) => store.apply_tracked(listener, op, self.clock.now()),
            None => store.apply(op, self.clock.now()),
        };
        let inboxes = self.inboxes.lock().unwrap();
        let push = |inbox: &Inbox, push| {
            inbox.pushes.lock().unwrap().push_back(push);
            inbox.arrived.notify(1);
        };
        for (channel, message) in store.take_messages() {
            let inbox = inboxes.iter().find(|inbox| inbox.channel == channel);
            push(inbox.unwrap(), Push::Message(message));
        }
        for (id, key) in store.take_invalidations() {
            push(inboxes.iter().find(|inbox| inbox.id == id).unwrap(), Push::Invalidation(key));
        }
        drop(inboxes);
        match (op, &reply) {
            (_, Ok(Response::NotQueued)) => self.record(Path::Lapse),
            (Op::RenewBatch(_), _) => self.record(Path::Renewal),
            (Op::Enter(_), Ok(Response::AlreadyHeld)) => self.record(Path::Claim),
            _ => {}
        }
        reply
    }

    /// Checks that a new lease is the only valid one of its key.
    pub(super) fn check_grant(&self, lease: &Lease) {
        let mut leases = self.leases.lock().unwrap();
        let others = leases.clone();
        leases.push(lease.clone());
        drop(leases);
        // No lease becomes valid again, so both were valid when the first of them was read.
        for other in others.iter().filter(|other| other.key() == lease.key()) {
            assert!(!(self.is_valid(other) && self.is_valid(lease)), "two valid leases");
        }
        self.check_stored(lease);
    }

    /// Checks that the key holds the token of a valid lease, for as long as the lease is valid.
    pub(super) fn check_stored(&self, lease: &Lease) {
        let valid_until = lease.valid_until();
        let (store, now) = (self.store.lock().unwrap(), self.clock.now());
        let is_stored = store.token(lease.key(), now) == Ok(Some(lease.token()))
            && store.expires(lease.key(), now) >= Some(valid_until);
        drop(store);
        assert!(is_stored || !self.is_valid(lease), "a valid lease outlasts its key");
    }

    pub(super) fn is_valid(&self, lease: &Lease) -> bool {
        matches!(lease.state_at(self.clock.now()), LeaseState::Held | LeaseState::Uncertain)
    }
}
