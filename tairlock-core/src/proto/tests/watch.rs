//! Tests of watched leases: another client's change of a held key is noticed at once, and never costs a lease by mistake.

use std::{
    collections::BTreeSet,
    pin::pin,
    task::{Context, Waker},
};

use super::{lease_manager::Leases, *};
use crate::{LeaseState, LossReason, Permits, options::HoldLimits};

const TTL: u64 = 30_000;

type Reply = Result<Response, BackendError>;
type Change = fn(&mut Store, Timestamp);

/// A client with a listener. Its server pushes each invalidation at once.
struct Client {
    leases: Leases,
    keys: Arc<WatchedKeys>,
    wake: Arc<event_listener::Event>,
    now: Timestamp,
    sent: Vec<(Timestamp, Op)>,
    /// Whether invalidations are lost without a sign.
    is_deaf: bool,
}

impl Client {
    fn new() -> Self {
        let wake = Arc::default();
        let (keys, leases) = (Arc::new(WatchedKeys::new(Arc::clone(&wake))), Leases::new());
        let manager = leases.manager.with_watches(Some(Arc::clone(&keys)));
        Self {
            leases: Leases { manager, ..leases },
            keys,
            wake,
            now: at(0),
            sent: Vec::new(),
            is_deaf: false,
        }
    }

    fn hold(&mut self, name: &str, ttl: u64) -> (crate::Lease, LeaseHandle) {
        self.leases.hold(name, ttl, HoldLimits::default(), self.now)
    }

    /// Lets another client change the store.
    fn change(&mut self, change: impl FnOnce(&mut Store, Timestamp)) {
        change(&mut self.leases.store, self.now);
        self.push();
    }

    fn push(&mut self) {
        let invalidations = self.leases.store.take_invalidations();
        if !self.is_deaf {
            invalidations.iter().for_each(|(_, key)| self.keys.on_changed(key));
        }
    }

    fn run(&mut self, end: Timestamp) {
        self.run_with(end, |reply| reply);
    }

    /// Runs until `end`. `read` changes the replies on the tracking connection.
    fn run_with(&mut self, end: Timestamp, read: impl Fn(Reply) -> Reply) {
        loop {
            let step = self.leases.manager.poll(self.now);
            self.leases.manager.take_notices().deliver();
            match step {
                Step::Send { id, channel, op, .. } => {
                    let store = &mut self.leases.store;
                    let reply = match channel {
                        LeaseChannel::Tracking => read(store.apply_tracked(1, &op, self.now)),
                        _ => store.apply(&op, self.now),
                    };
                    self.sent.push((self.now, op));
                    self.leases.manager.handle(Event::Reply(id, reply), self.now);
                    self.push();
                }
                Step::Wait(until) if until > end => return self.now = end,
                Step::Wait(until) => {
                    assert!(until > self.now, "no hot loop");
                    self.now = until;
                }
                Step::Done(()) => return,
            }
        }
    }

    /// Returns the time of each read, and the number of its keys.
    fn reads(&self) -> Vec<(Timestamp, usize)> {
        let read = |(sent, op): &(Timestamp, Op)| match op {
            Op::InspectBatch { keys, .. } => Some((*sent, keys.len())),
            _ => None,
        };
        self.sent.iter().filter_map(read).collect()
    }

    /// Returns the number of reads and of renewals, by key.
    fn counts(&self) -> (usize, usize) {
        let count = |of: fn(&Op) -> usize| self.sent.iter().map(|(_, op)| of(op)).sum();
        let reads = |op: &Op| if let Op::InspectBatch { keys, .. } = op { keys.len() } else { 0 };
        let renewals = |op: &Op| if let Op::RenewBatch(all) = op { all.len() } else { 0 };
        (count(reads), count(renewals))
    }
}

#[test]
fn deleted_or_overwritten_key_is_noticed_at_once() {
    let delete = |store: &mut Store, now| assert!(store.delete(&key(), now));
    let overwrite = |store: &mut Store, _| store.put(key(), token("other"));
    let changes: [(Change, _); 2] =
        [(delete, LossReason::KeyMissing), (overwrite, LossReason::HeldByOther)];
    for (change, reason) in changes {
        // In the first moments of the hold, and right after a renewal.
        for changed_at in [at(1), at(5_000), at(10_050)] {
            let mut client = Client::new();
            let (lease, _) = client.hold("k", TTL);
            client.run(changed_at);
            client.change(change);
            client.run(changed_at + ms(200));
            assert_eq!(lease.state_at(client.now), LeaseState::Lost(reason), "{changed_at:?}");
        }
    }
}

#[test]
fn short_section_costs_no_read() {
    let mut client = Client::new();
    for _ in 0..100 {
        let (lease, handle) = client.hold("k", TTL);
        client.run(client.now + ms(90));
        let released =
            client.leases.end_release(&lease, handle, Ok(Response::Released), client.now);
        assert!(released.is_ok());
        client.change(|store, now| assert!(store.delete(&key(), now)));
    }
    client.run(client.now + ms(1_000));
    assert!(client.sent.is_empty(), "{:?}", client.sent);
}

#[test]
fn watch_costs_one_read_per_renewal() {
    let mut client = Client::new();
    let (lease, handle) = client.hold("k", TTL);
    client.run(at(95_000));
    assert_eq!(client.counts(), (10, 9));
    assert_eq!(lease.state_at(client.now), LeaseState::Held);
    _ = client.leases.manager.start_release(&lease, handle, client.now);
    client.change(|store, now| assert!(store.delete(&key(), now)));
    client.run(at(200_000));
    assert_eq!(client.counts(), (10, 9), "a released key is not watched");
}

#[test]
fn wrong_read_costs_commands_but_no_lease() {
    let mut client = Client::new();
    let (lease, _) = client.hold("k", TTL);
    let missing = |_| Ok(Response::Batch(vec![Ok(Response::KeyMissing)]));
    client.run_with(at(100_000), missing);
    assert_eq!(lease.state_at(client.now), LeaseState::Held);
    // Each renewal causes an invalidation, and each read a renewal.
    let (reads, renewals) = client.counts();
    assert!(reads <= 100 && renewals <= 100, "{reads} reads, {renewals} renewals");
}

#[test]
fn full_tracking_table_causes_few_reads() {
    let mut client = Client::new();
    let (lease, _) = client.hold("k", TTL);
    let keys = Arc::clone(&client.keys);
    // The server forgets the key at once, and reports it as changed.
    client.run_with(at(100_000), |reply| {
        keys.on_changed(&key());
        reply
    });
    let (reads, renewals) = client.counts();
    assert!((20..=100).contains(&reads), "{reads} reads");
    assert_eq!((renewals, lease.state_at(client.now)), (10, LeaseState::Held));
}

#[test]
fn change_during_a_renewal_is_noticed() {
    let mut client = Client::new();
    let (lease, _) = client.hold("k", TTL);
    client.run(at(9_999));
    let Step::Send { id, op: renewal @ Op::RenewBatch(_), .. } =
        client.leases.manager.poll(at(10_000))
    else {
        panic!("a renewal")
    };
    let late = client.leases.store.apply(&renewal, at(10_000));
    client.now = at(10_000);
    client.change(|store, now| assert!(store.delete(&key(), now)));
    client.run(at(10_500));
    assert_eq!(lease.state_at(client.now), LeaseState::Held, "only a renewal ends the lease");
    client.leases.manager.handle(Event::Reply(id, late), client.now);
    client.run(at(10_500));
    assert_eq!(lease.state_at(client.now), LeaseState::Lost(LossReason::KeyMissing));
}

#[test]
fn refused_listener_is_rarely_tried_again() {
    for (kind, tries) in [(BackendErrorKind::Permission, 11), (BackendErrorKind::Unreachable, 20)] {
        let mut client = Client::new();
        let (lease, _) = client.hold("k", TTL);
        let mut refusal = BackendError::new(kind, "no listener");
        refusal.is_refusal = true;
        client.run_with(at(600_000), |_| Err(refusal.clone()));
        let (reads, renewals) = client.counts();
        assert!(reads <= tries, "{kind:?}: {reads} reads in 10 minutes");
        assert_eq!((renewals, lease.state_at(client.now)), (60, LeaseState::Held));
    }
}

#[test]
fn only_a_long_lease_keeps_looking_for_a_server_that_is_away() {
    for (ttl, tries) in [(10_000, 0..=20), (30_000, 250..=310)] {
        let mut client = Client::new();
        client.hold("k", ttl);
        let refused = BackendError::new(BackendErrorKind::Unreachable, "connection refused");
        client.run_with(at(600_000), |_| Err(refused.clone()));
        assert!(tries.contains(&client.counts().0), "{ttl}: {:?}", client.counts());
    }
}

#[test]
fn lost_listener_makes_the_client_read_again() {
    let mut client = Client::new();
    let (lease, _) = client.hold("k", TTL);
    client.run(at(5_000));
    // The invalidation is lost with the listener.
    assert!(client.leases.store.delete(&key(), client.now));
    _ = client.leases.store.take_invalidations();
    client.keys.on_all_changed();
    let lost = |_| Err(BackendError::new(BackendErrorKind::Unreachable, "the listener was lost"));
    client.run_with(at(5_050), lost);
    assert_eq!(lease.state_at(client.now), LeaseState::Held);
    client.run(at(5_300));
    assert_eq!(lease.state_at(client.now), LeaseState::Lost(LossReason::KeyMissing));
}

#[test]
fn listener_lost_without_a_sign_is_used_again() {
    let mut client = Client::new();
    let (_lease, _) = client.hold("k", TTL);
    client.run(at(5_000));
    client.is_deaf = true;
    client.sent.clear();
    client.run(at(20_100));
    // Only the use of a connection shows that it is lost.
    assert_eq!(client.counts(), (1, 2));
}

#[test]
fn silent_listener_delays_neither_renewals_nor_the_end() {
    let mut client = Client::new();
    let (lease, _) = client.hold("k", TTL);
    client.now = at(100);
    while client.now < at(95_000) {
        match client.leases.manager.poll(client.now) {
            Step::Send { channel: LeaseChannel::Tracking, .. } => {}
            Step::Send { id, op, .. } => {
                let reply = client.leases.store.apply(&op, client.now);
                client.leases.manager.handle(Event::Reply(id, reply), client.now);
            }
            Step::Wait(until) => client.now = until,
            Step::Done(()) => panic!("it holds a lock"),
        }
    }
    assert_eq!(lease.state_at(client.now), LeaseState::Held);
    client.leases.manager.close(client.now);
    client.run(client.now);
    assert!(client.leases.manager.is_idle() && client.leases.store.is_empty(client.now));
}

#[test]
fn at_most_thousand_leases_are_watched() {
    let mut client = Client::new();
    let held: Vec<_> = (0..3_000).map(|at| client.hold(&format!("k{at}"), TTL)).collect();
    client.run(at(60_000));
    let read = client.sent.iter().filter_map(|(_, op)| match op {
        Op::InspectBatch { keys, .. } => Some(keys),
        _ => None,
    });
    let watched: BTreeSet<_> = read.clone().flatten().map(Key::as_bytes).collect();
    assert_eq!(watched.len(), 1_000);
    assert!(read.count() < 100, "in batches");
    // A released lease leaves its place to another one.
    for (lease, handle) in &held[..1_000] {
        _ = client.leases.manager.start_release(lease, *handle, client.now);
    }
    client.sent.clear();
    client.run(at(90_000));
    assert!(client.counts().0 > 1_000, "{:?}", client.counts());
}

#[test]
fn watch_begins_after_200_ms_in_batches_of_hundred() {
    let mut client = Client::new();
    (0..101).for_each(|nth| _ = client.hold(&format!("k{nth}"), TTL));
    client.run(at(1_000));
    assert_eq!(client.reads(), [(at(200), 100), (at(200), 1)]);
}

#[test]
fn short_unrenewed_or_shared_lease_is_not_watched() {
    for (ttl, renew, permits) in
        [(300, true, None), (TTL, false, None), (TTL, true, Some(Permits::READ))]
    {
        let mut client = Client::new();
        let mut grant = Grant { renew, ..client.leases.granted("k", ttl, at(0)) };
        grant.facts.token = grant.facts.token.for_permits(permits);
        client.leases.manager.register(grant, (), None, at(0));
        client.run(at(1_000));
        assert_eq!(client.reads(), [], "{ttl} {renew} {permits:?}");
    }
}

#[test]
fn unreported_renewal_causes_a_read_after_the_next() {
    let mut client = Client::new();
    client.hold("k", TTL);
    client.run(at(15_000));
    client.is_deaf = true;
    client.run(at(35_000));
    assert_eq!(client.reads(), [(at(200), 1), (at(10_000), 1), (at(30_000), 1)]);
}

#[test]
fn pause_after_a_failure_is_reset_by_a_quiet_minute() {
    let mut client = Client::new();
    client.hold("k", TTL);
    client.run_with(at(100_000), |_| Err(lost_reply()));
    client.run(at(305_000));
    client.sent.clear();
    client.keys.on_all_changed();
    client.run_with(at(305_400), |_| Err(lost_reply()));
    assert_eq!(client.reads(), [(at(305_000), 1), (at(305_100), 1), (at(305_300), 1)]);
}

#[test]
fn interrupted_read_is_sent_again() {
    let mut client = Client::new();
    client.hold("k", TTL);
    client.run(at(199));
    assert!(matches!(client.leases.manager.poll(at(200)), Step::Send { .. }));
    assert!(matches!(client.leases.manager.poll(at(200)), Step::Wait(_)));
    client.leases.manager.interrupt(at(200));
    client.run(at(1_000));
    assert_eq!(client.counts(), (1, 0));
}

#[test]
fn driver_is_woken_for_a_new_watch_and_a_reply() {
    let mut client = Client::new();
    client.hold("a", TTL);
    client.run(at(1_000));
    client.hold("k", TTL);
    assert!(client.leases.manager.needs_wakeup(), "its watch begins before the next renewal");
    client.run(at(1_199));
    let manager = &mut client.leases.manager;
    assert!(!manager.needs_wakeup());
    let Step::Send { id, op, .. } = manager.poll(at(1_200)) else { panic!("a read") };
    assert!(matches!(manager.poll(at(1_200)), Step::Wait(_)));
    manager.handle(Event::Reply(id, client.leases.store.apply(&op, at(1_200))), at(1_200));
    assert!(manager.needs_wakeup(), "changes may have waited for the reply");
}

#[test]
fn only_a_change_of_a_watched_key_wakes_the_driver() {
    let mut client = Client::new();
    let reports: [fn(&WatchedKeys); 2] =
        [|keys| keys.on_changed(&key()), WatchedKeys::on_all_changed];
    let wakes = |client: &mut Client| {
        reports.map(|report| {
            client.run(client.now + ms(1_000));
            let woken = pin!(client.wake.listen());
            report(&client.keys);
            woken.poll(&mut Context::from_waker(Waker::noop())).is_ready()
        })
    };
    let (lease, handle) = client.hold("k", TTL);
    assert_eq!(wakes(&mut client), [true; 2]);
    client.leases.manager.release_in_background(&lease, handle, client.now);
    assert_eq!(wakes(&mut client), [false; 2]);
}

#[test]
fn read_of_another_type_causes_a_renewal_at_once() {
    let mut client = Client::new();
    client.hold("k", TTL);
    client.run_with(at(200), |_| Err(BackendError::new(BackendErrorKind::WrongType, "a list")));
    assert_eq!(client.counts(), (1, 1));
}
