//! Tests of the lease manager: renewals, losses, and the completion of releases.

use super::*;
use crate::{
    Lease, LeaseState, LossReason, ReleaseOutcome, options::HoldLimits, proto::callers::Ticket,
};

pub(super) struct Leases {
    pub(super) manager: LeaseManager<&'static str>,
    pub(super) store: Store,
}

impl Leases {
    pub(super) fn end_release(
        &mut self,
        lease: &Lease,
        handle: LeaseHandle,
        reply: Result<Response, BackendError>,
        now: Timestamp,
    ) -> Result<ReleaseOutcome, BackendError> {
        let release = self.manager.start_release(lease, handle, now);
        let outcome = self.manager.finish_release(release.with_reply(reply), now);
        self.manager.take_notices().deliver();
        outcome
    }

    pub(super) fn new() -> Self {
        Self { manager: LeaseManager::new(LIMIT), store: Store::new() }
    }

    fn take(&mut self, name: &str, ttl: u64, renew: bool, now: Timestamp) -> (Lease, LeaseHandle) {
        self.take_as(name, ttl, renew, HoldLimits::default(), None, now)
    }

    pub(super) fn hold(
        &mut self,
        name: &str,
        ttl: u64,
        hold: HoldLimits,
        now: Timestamp,
    ) -> (Lease, LeaseHandle) {
        self.take_as(name, ttl, true, hold, None, now)
    }

    pub(super) fn hold_in_turn(
        &mut self,
        name: &str,
        ttl: u64,
        hold: HoldLimits,
        turn: Option<Ticket>,
        now: Timestamp,
    ) -> (Lease, LeaseHandle) {
        self.take_as(name, ttl, true, hold, turn, now)
    }

    pub(super) fn take_confirmed(
        &mut self,
        name: &str,
        ttl: u64,
        confirm: Option<Confirm>,
        now: Timestamp,
    ) -> (Lease, LeaseHandle) {
        self.hold_confirmed(name, ttl, HoldLimits::default(), confirm, now)
    }

    pub(super) fn hold_confirmed(
        &mut self,
        name: &str,
        ttl: u64,
        hold: HoldLimits,
        confirm: Option<Confirm>,
        now: Timestamp,
    ) -> (Lease, LeaseHandle) {
        let grant = Grant { confirm, hold, ..self.granted(name, ttl, now) };
        self.manager.register(grant, (), None, now)
    }

    pub(super) fn take_as(
        &mut self,
        name: &str,
        ttl: u64,
        renew: bool,
        hold: HoldLimits,
        turn: Option<Ticket>,
        now: Timestamp,
    ) -> (Lease, LeaseHandle) {
        let grant = Grant { renew, hold, ..self.granted(name, ttl, now) };
        self.manager.register(grant, (), turn, now)
    }

    pub(super) fn granted(&mut self, name: &str, ttl: u64, now: Timestamp) -> Grant {
        let (key, token) = (Key::new(name).unwrap(), token(name));
        let ttl = Ttl::new(ms(ttl)).unwrap();
        let op = Op::Acquire { key: key.clone(), token: token.clone(), ttl };
        assert_eq!(self.store.apply(&op, now), Ok(Response::Granted));
        let facts = granted(token, ttl, now);
        let (renew, hold, confirm) = (true, HoldLimits::default(), None);
        Grant { key, ttl, renew, hold, confirm, has_default_ttl: false, facts }
    }

    /// Runs until `end`; the store replies at once unless `fails` returns `true`. Returns the sends.
    pub(super) fn run(
        &mut self,
        end: Timestamp,
        fails: impl Fn(Timestamp) -> bool,
    ) -> Vec<(Timestamp, Op)> {
        let mut now = at(0);
        let mut sends = Vec::new();
        loop {
            let step = self.manager.poll(now);
            self.manager.take_notices().deliver();
            match step {
                Step::Send { id, op, .. } => {
                    let reply =
                        if fails(now) { Err(lost_reply()) } else { self.store.apply(&op, now) };
                    sends.push((now, op));
                    self.manager.handle(Event::Reply(id, reply), now);
                }
                Step::Wait(until) if until > end => return sends,
                Step::Wait(until) => now = now.max(until),
                Step::Done(()) => return sends,
            }
        }
    }
}

#[test]
fn lease_renews_at_a_third_of_ttl_until_release() {
    let mut kept = Leases::new();
    let (lease, handle) = kept.take("a", 300, true, at(0));
    let sends = kept.run(at(1_000), |_| false);
    let times: Vec<_> = sends.iter().map(|(now, _)| *now).collect();
    assert_eq!(times[..3], [at(100), at(200), at(300)]);
    assert_eq!(lease.state_at(at(1_000)), LeaseState::Held);
    _ = kept.manager.start_release(&lease, handle, at(0));
    assert!(kept.run(at(9_000), |_| false).is_empty(), "never renewed after a release was begun");
}

#[test]
fn renewals_are_sent_in_batches_of_hundred() {
    let mut kept = Leases::new();
    let leases: Vec<_> =
        (0..250).map(|i| kept.take(&format!("k{i}"), 3_000, true, at(i / 10)).0).collect();
    let sends = kept.run(at(1_500), |_| false);
    let sizes: Vec<_> = sends
        .iter()
        .map(|(_, op)| match op {
            Op::RenewBatch(renewals) => renewals.len(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(sizes, [100, 100, 50]);
    assert!(leases.iter().all(|lease| lease.state_at(at(3_900)) == LeaseState::Held));
}

#[test]
fn ten_thousand_leases_renew_in_batches_of_hundred() {
    const SECONDS: u64 = 10;
    let mut kept = Leases::new();
    // Acquired within 90 ms, as one client does.
    let leases: Vec<_> =
        (0..10_000).map(|i| kept.take(&format!("k{i}"), 3_000, true, at(i / 111)).0).collect();
    let sends = kept.run(at(SECONDS * 1_000), |_| false);
    let batches = u64::try_from(sends.len()).unwrap();
    assert!(batches <= 110 * SECONDS, "{batches} batches in {SECONDS} s");
    assert!(leases.iter().all(|lease| lease.state_at(at(SECONDS * 1_000)) == LeaseState::Held));
}

#[test]
fn expiring_lease_does_not_delay_renewals() {
    let mut kept = Leases::new();
    let (renewed, _) = kept.take("a", 300, true, at(0));
    // The lease ends at 102 ms: 2 ms after the other's renewal is due, and near enough for the same batch.
    let (ending, _) = kept.take("b", 105, false, at(0));
    let sends = kept.run(at(250), |_| false);
    assert_eq!(sends.len(), 2);
    assert_eq!(renewed.state_at(at(250)), LeaseState::Held);
    assert_eq!(ending.state_at(at(102)), LeaseState::Lost(LossReason::Expired));
}

#[test]
fn one_failed_renewal_is_uncertain_not_lost() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, true, at(0));
    kept.run(at(110), |now| now < at(120));
    assert_eq!(lease.state_at(at(110)), LeaseState::Uncertain);
    kept.run(at(150), |now| now < at(120));
    assert_eq!(lease.state_at(at(150)), LeaseState::Held);
}

#[test]
fn unresponsive_server_loses_the_lease_at_its_end() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, true, at(0));
    kept.run(at(2_000), |_| true);
    assert_eq!(lease.state_at(at(294)), LeaseState::Lost(LossReason::Unreachable));
    assert!(kept.manager.is_idle(), "nothing is kept for what was lost");
}

#[test]
fn uncertain_lease_expires_as_unreachable() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, true, at(0));
    kept.run(at(110), |_| true);
    let Step::Wait(due) = kept.manager.poll(at(110)) else { panic!() };
    let Step::Send { id, .. } = kept.manager.poll(due) else { panic!("renews again") };
    let gone = Response::Batch(vec![Ok(Response::KeyMissing)]);
    kept.manager.handle(Event::Reply(id, Ok(gone)), at(300));
    assert_eq!(lease.state_at(at(300)), LeaseState::Lost(LossReason::Unreachable));
}

#[test]
fn late_renewal_releases_the_lost_lease() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, true, at(0));
    let Step::Wait(due) = kept.manager.poll(at(0)) else { panic!() };
    let Step::Send { id, op, .. } = kept.manager.poll(due) else { panic!("renews") };
    let confirmed = kept.store.apply(&op, due);
    kept.manager.handle(Event::Reply(id, confirmed), at(295));
    assert!(matches!(lease.state_at(at(295)), LeaseState::Lost(_)));
    let Step::Send { op, .. } = kept.manager.poll(at(295)) else { panic!("frees the key") };
    assert_eq!(kept.store.apply(&op, at(295)), Ok(Response::Released));
}

#[test]
fn held_by_other_differs_from_key_missing() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, true, at(0));
    let (other, _) = kept.take("b", 300, true, at(0));
    let (a, b) = (Key::new("a").unwrap(), Key::new("b").unwrap());
    assert!(kept.store.delete(&a, at(50)) && kept.store.delete(&b, at(50)));
    let ttl = Ttl::DEFAULT;
    kept.store.apply(&Op::Acquire { key: b, token: token("thief"), ttl }, at(60)).unwrap();
    kept.run(at(150), |_| false);
    assert_eq!(lease.state_at(at(150)), LeaseState::Lost(LossReason::KeyMissing));
    assert_eq!(other.state_at(at(150)), LeaseState::Lost(LossReason::HeldByOther));
    assert_eq!(kept.store.token(&a, at(150)), Ok(None), "a renewal never makes a key");
}

#[test]
fn unrenewed_lease_expires_without_requests() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 300, false, at(0));
    assert!(kept.run(at(1_000), |_| false).is_empty());
    assert_eq!(lease.state_at(at(295)), LeaseState::Lost(LossReason::Expired));
}

#[test]
fn lost_release_reply_is_unknown_and_retried() {
    let mut kept = Leases::new();
    let (lease, handle) = kept.take("a", 2_000, true, at(0));
    _ = kept.manager.start_release(&lease, handle, at(0));
    let out = kept.end_release(&lease, handle, Err(lost_reply()), at(0));
    assert!(matches!(out, Ok(ReleaseOutcome::Unknown)));
    let sends = kept.run(at(3_000), |now| now < at(600));
    assert_eq!(sends.len(), 3, "sent again with backoff until answered: {sends:?}");
    assert_eq!(kept.store.token(&Key::new("a").unwrap(), at(800)), Ok(None));
    assert!(kept.manager.is_idle());
}

#[test]
fn partial_grant_is_released_twice() {
    for seen_through in [false, true] {
        let mut kept = Leases::new();
        let mut grant = kept.granted("a", 20_000, at(0));
        grant.facts.partial = MemberSet::ALL;
        let (lease, handle) = kept.manager.register(grant, (), None, at(0));
        if seen_through {
            kept.manager.release_in_background(&lease, handle, at(0));
        } else {
            _ = kept.manager.start_release(&lease, handle, at(0));
            let out = kept.end_release(&lease, handle, Ok(Response::Released), at(0));
            assert_eq!(out, Ok(ReleaseOutcome::Released));
        }
        let sends = kept.run(at(3_000), |_| false);
        let released = |(_, op): &(Timestamp, Op)| matches!(op, Op::Release { .. });
        assert!(sends.iter().all(released));
        let when: Vec<_> = sends.into_iter().map(|(when, _)| when).collect();
        let again = at(0) + LIMIT;
        assert_eq!(when, if seen_through { vec![at(0), again] } else { vec![again] });
        assert!(kept.manager.is_idle());
    }
}

#[test]
fn refused_release_is_an_error_and_not_retried() {
    let mut kept = Leases::new();
    let (lease, handle) = kept.take("a", 2_000, true, at(0));
    _ = kept.manager.start_release(&lease, handle, at(0));
    let refusal = BackendError::new(BackendErrorKind::Permission, "no");
    assert!(kept.end_release(&lease, handle, Err(refusal), at(0)).is_err());
    assert!(kept.manager.is_idle());
}

#[test]
fn orphan_release_uses_original_connection_first() {
    let mut manager = LeaseManager::new(LIMIT);
    let orphan = OrphanedToken {
        key: key(),
        token: token("me"),
        expires_at: at(10_000),
        channel: Some("own"),
        resend: false,
    };
    manager.release_orphan(orphan, at(0));
    let Step::Send { id, channel: LeaseChannel::Acquire("own"), .. } = manager.poll(at(0)) else {
        panic!("own line")
    };
    let gone = BackendError::ambiguous(BackendErrorKind::Unreachable, "closed");
    manager.handle(Event::Reply(id, Err(gone)), at(1));
    let Step::Send { id, channel: LeaseChannel::Node(None), .. } = manager.poll(at(1)) else {
        panic!("at once")
    };
    manager.handle(Event::Reply(id, Ok(Response::KeyMissing)), at(2));
    let Step::Wait(until) = manager.poll(at(2)) else { panic!("once more, later") };
    assert_eq!(until, at(2) + LIMIT);
    let Step::Send { id, channel: LeaseChannel::Node(None), .. } = manager.poll(until) else {
        panic!("once more")
    };
    manager.handle(Event::Reply(id, Ok(Response::Released)), until);
    assert!(manager.is_idle());
}

#[test]
fn orphan_release_stops_at_key_expiry() {
    let mut manager: LeaseManager<&str> = LeaseManager::new(LIMIT);
    manager.release_orphan(
        OrphanedToken {
            key: key(),
            token: token("me"),
            expires_at: at(1_000),
            channel: None,
            resend: false,
        },
        at(0),
    );
    let mut now = at(0);
    loop {
        match run(&mut manager, now, |_| Err(lost_reply())) {
            Err(until) if until == Timestamp::NEVER => break,
            Err(until) => now = until,
            Ok(()) => panic!("not closed"),
        }
    }
    assert!(now < at(1_000) && manager.is_idle());
}

#[test]
fn close_releases_leases_in_grant_order() {
    let mut kept = Leases::new();
    for nth in 0..20 {
        kept.take(&format!("k{nth}"), 2_000, true, at(0));
    }
    kept.manager.close(at(10));
    let sends = kept.run(at(500), |_| false);
    let [(_, Op::ReleaseBatch(releases))] = &sends[..] else { panic!("{sends:?}") };
    let keys: Vec<_> = releases.iter().filter_map(Op::key).map(ToString::to_string).collect();
    let expected: Vec<_> = (0..20).map(|nth| format!("k{nth}")).collect();
    assert_eq!(keys, expected);
}

#[test]
fn close_releases_all_leases_then_finishes() {
    let mut kept = Leases::new();
    let (lease, _) = kept.take("a", 2_000, true, at(0));
    kept.manager.close(at(10));
    let sends = kept.run(at(5_000), |_| false);
    assert!(matches!(&sends[..], [(_, Op::Release { .. })]));
    assert_eq!(lease.state_at(at(20)), LeaseState::Released);
    assert!(matches!(kept.manager.poll(at(20)), Step::Done(())));
}

#[test]
fn close_repeats_a_lost_release_without_a_rest() {
    for closed_after_loss in [false, true] {
        let mut kept = Leases::new();
        let (lease, handle) = kept.take("a", 30_000, true, at(0));
        kept.manager.release_in_background(&lease, handle, at(0));
        let Step::Send { id, .. } = kept.manager.poll(at(0)) else { panic!("the release") };
        let lost_at = at(0) + LIMIT;
        if !closed_after_loss {
            kept.manager.close(at(10));
        }
        kept.manager.handle(Event::Reply(id, Err(lost_reply())), lost_at);
        if closed_after_loss {
            kept.manager.close(lost_at);
        }
        let Step::Wait(until) = kept.manager.poll(lost_at) else { panic!("a short pause") };
        assert!(until <= lost_at + LIMIT / 4, "closed after the loss: {closed_after_loss}");
        assert!(matches!(kept.manager.poll(until), Step::Send { .. }));
    }
}
