//! Tests of the releases that the lease manager sends again, because a failover may have lost them.

use super::{lease_manager::Leases, *};
use crate::{Lease, options::HoldLimits};

const CONFIRM: Option<Confirm> = Some(Confirm::replicas(1));
/// All times are milliseconds.
const TTL: u64 = 130_000;

/// A client that repeats releases, and its server.
struct Owner {
    kept: Leases,
    disruptions: Disruptions,
    now: Timestamp,
    round_trip: u64,
    error: Option<BackendError>,
}

impl Owner {
    fn new() -> Self {
        let (mut kept, disruptions) = (Leases::new(), Disruptions::default());
        kept.manager = kept.manager.with_disruptions(Some(disruptions.clone()));
        Self { kept, disruptions, now: at(0), round_trip: 0, error: None }
    }

    /// Returns an owner that has released so many locks, and has then met a disruption.
    fn disrupted(locks: usize, ttl: u64) -> Self {
        let mut owner = Self::new();
        let held: Vec<_> = (0..locks).map(|nth| owner.take(&nth.to_string(), ttl)).collect();
        held.iter().for_each(|held| owner.release(held));
        owner.disruptions.record();
        owner
    }

    fn take(&mut self, name: &str, ttl: u64) -> (Lease, LeaseHandle) {
        self.kept.take_confirmed(name, ttl, CONFIRM, self.now)
    }

    /// Gets a confirmed grant, for which no renewal is due during a test.
    fn resume(&mut self) {
        self.take("other", 100 * TTL);
    }

    /// Acknowledges a release that never reaches the store, as a replaced primary does.
    fn release(&mut self, (lease, handle): &(Lease, LeaseHandle)) {
        _ = self.kept.end_release(lease, *handle, Ok(Response::Released), self.now).unwrap();
    }

    /// Runs until `end`. Returns the time and the size of each request.
    fn run(&mut self, end: u64) -> Vec<(u128, usize)> {
        let mut requests = Vec::new();
        loop {
            match self.kept.manager.poll(self.now) {
                Step::Send { id, op, .. } => {
                    let size = if let Op::ReleaseBatch(all) = &op { all.len() } else { 1 };
                    requests.push((self.now.since(at(0)).as_millis(), size));
                    let reply = self
                        .error
                        .clone()
                        .map_or_else(|| self.kept.store.apply(&op, self.now), Err);
                    self.now = self.now + ms(self.round_trip);
                    self.kept.manager.handle(Event::Reply(id, reply), self.now);
                }
                Step::Wait(until) if until <= at(end) => self.now = until,
                _ => break,
            }
        }
        self.now = self.now.max(at(end));
        requests
    }

    fn is_asleep(&mut self) -> bool {
        matches!(self.kept.manager.poll(self.now), Step::Wait(Timestamp::NEVER))
    }
}

#[test]
fn release_before_a_disruption_is_repeated_twice_after_the_next_grant() {
    let mut owner = Owner::disrupted(1, TTL);
    owner.resume();
    assert_eq!(owner.run(5_000), [(0, 1)]);
    assert_eq!(owner.kept.store.token(&Key::new("0").unwrap(), owner.now), Ok(None));
    owner.disruptions.record();
    assert_eq!(owner.run(TTL), [(15_000, 1)]);
}

#[test]
fn owner_without_a_grant_repeats_after_a_calm_second_and_stays_in_doubt() {
    let mut owner = Owner::disrupted(1, TTL);
    assert_eq!(owner.run(60_000), [(2_000, 1)]);
    owner.resume();
    assert_eq!(owner.run(TTL), [(60_000, 1), (75_000, 1)]);
}

#[test]
fn lasting_disruptions_delay_a_repetition_by_ten_seconds() {
    let mut owner = Owner::disrupted(1, TTL);
    let second = |nth: u64| {
        owner.disruptions.record();
        owner.run(nth * 1_000)
    };
    assert_eq!((1..25).flat_map(second).collect::<Vec<_>>(), [(10_000, 1), (20_000, 1)]);
}

#[test]
fn nothing_is_repeated_without_a_disruption_or_after_a_later_grant() {
    let mut owner = Owner::new();
    let held = owner.take("idle", TTL);
    owner.release(&held);
    assert_eq!(owner.run(TTL), []);
    assert!(owner.is_asleep());
    let held = owner.take("busy", TTL);
    owner.release(&held);
    owner.resume();
    owner.disruptions.record();
    assert_eq!(owner.run(3 * TTL), []);
}

#[test]
fn earlier_grant_or_that_of_another_node_confirms_no_release() {
    for is_earlier in [true, false] {
        let mut owner = Owner::new();
        let elsewhere = Address { host: "elsewhere".into(), port: 1 };
        let node_of = move |it: &Key| (!is_earlier && *it == key()).then(|| elsewhere.clone());
        owner.kept.manager = owner.kept.manager.with_nodes(node_of);
        let held = owner.take("k", TTL);
        owner.run(1_000);
        owner.release(&held);
        let grant = owner.kept.granted("other", TTL, at(if is_earlier { 999 } else { 1_000 }));
        owner.kept.manager.register(Grant { confirm: CONFIRM, ..grant }, (), None, owner.now);
        owner.disruptions.record();
        assert_eq!(owner.run(30_000), [(3_000, 1)]);
    }
}

#[test]
fn unconfirmed_transferred_and_detached_leases_are_never_repeated() {
    let mut owner = Owner::new();
    let unconfirmed = owner.kept.take_confirmed("unconfirmed", TTL, None, at(0));
    let [transferred, (detached, handle)] = ["a", "b"].map(|name| owner.take(name, TTL));
    transferred.0.mark_transferred();
    owner.release(&unconfirmed);
    owner.release(&transferred);
    _ = owner.kept.manager.detach(&detached, handle, at(0)).unwrap();
    owner.kept.manager.on_end_confirmed(&detached, handle, at(0));
    owner.disruptions.record();
    owner.resume();
    assert_eq!(owner.run(TTL), []);
}

#[test]
fn repetition_keeps_the_end_of_min_hold() {
    for (min, is_set_later) in [(60_000, false), (60_000, true), (3_600_000, false)] {
        let mut owner = Owner::new();
        let hold = HoldLimits { min: (!is_set_later).then_some(ms(min)), max: None };
        let mut held = owner.kept.hold_confirmed("k", TTL, hold, CONFIRM, at(0));
        if is_set_later {
            held.1 = owner.kept.manager.set_min_hold(held.1, ms(min), at(0));
        }
        owner.release(&held);
        owner.disruptions.record();
        owner.resume();
        owner.run(30_000);
        let is_held = |now| owner.kept.store.token(&key(), at(now)).unwrap().is_some();
        assert_eq!([min - 1, min].map(is_held), [true, false]);
    }
}

#[test]
fn release_of_a_run_is_repeated_only_after_its_end_is_confirmed() {
    for exit in ["release", "drop", "max_hold"] {
        let mut owner = Owner::new();
        let hold = HoldLimits { min: None, max: Some(ms(500)) };
        let held = owner.kept.hold_confirmed("k", TTL, hold, CONFIRM, at(0));
        held.0.with_effects(|effects| effects.is_run = true);
        match exit {
            "release" => owner.release(&held),
            "drop" => owner.kept.manager.release_in_background(&held.0, held.1, at(0)),
            _ => {}
        }
        owner.run(1_000);
        owner.disruptions.record();
        owner.resume();
        assert_eq!(owner.run(60_000), [], "{exit}");
        owner.kept.manager.on_end_confirmed(&held.0, held.1, owner.now);
        assert_eq!(owner.run(TTL), [(62_000, 1)], "{exit}");
    }
}

#[test]
fn end_that_is_confirmed_during_a_cancelled_release_counts() {
    let mut owner = Owner::new();
    let (lease, handle) = owner.take("k", TTL);
    lease.with_effects(|effects| effects.is_run = true);
    let manager = &mut owner.kept.manager;
    drop(manager.start_release(&lease, handle, at(0)));
    manager.on_end_confirmed(&lease, handle, at(0));
    manager.release_in_background(&lease, handle, at(0));
    assert_eq!(owner.run(500), [(0, 1)]);
    owner.disruptions.record();
    assert_eq!(owner.run(TTL), [(2_000, 1)]);
}

#[test]
fn close_waits_for_no_repetition() {
    let mut owner = Owner::disrupted(20, TTL);
    owner.run(1_000);
    let manager = &mut owner.kept.manager;
    assert!(matches!(manager.poll(at(2_000)), Step::Send { channel: LeaseChannel::Spare, .. }));
    assert!(!manager.owns(&token("0")) && !manager.owns(&token("19")));
    manager.close(at(2_000));
    assert!(manager.is_idle() && matches!(manager.poll(at(2_000)), Step::Done(())));
}

#[test]
fn repetitions_are_bounded_and_take_an_eighth_of_the_time() {
    let mut owner = Owner { round_trip: 10, ..Owner::disrupted(5_000, TTL) };
    let expected: Vec<_> = (0..4_096 / 8).map(|nth| (2_000 + nth * 80, 8)).collect();
    assert_eq!(owner.run(TTL), expected);
}

#[test]
fn undone_grants_leave_room_for_leases() {
    let mut owner = Owner::new();
    let held = owner.take("k", TTL);
    for nth in 0..5_000 {
        owner.kept.manager.on_undone(&key(), &token(&nth.to_string()), held.1.ttl(), at(0));
    }
    owner.release(&held);
    owner.disruptions.record();
    assert_eq!(owner.run(5_000).iter().map(|it| it.1).sum::<usize>(), 1_024 + 1);
    assert_eq!(owner.kept.store.token(&key(), owner.now), Ok(None));
}

#[test]
fn failing_repetition_ends_with_the_ttl_five_minutes_or_a_refusal() {
    let refusal = BackendError::new(BackendErrorKind::Permission, "no");
    for (ttl, error, end) in
        [(10_000, lost_reply(), 10_000), (900_000, lost_reply(), 300_000), (TTL, refusal, 3_000)]
    {
        let mut owner = Owner { error: Some(error), ..Owner::disrupted(1, ttl) };
        let expected: Vec<_> = (2_000..end).step_by(3_000).map(|at| (at, 1)).collect();
        assert_eq!(owner.run(900_000), expected);
        assert!(owner.is_asleep());
    }
}
