//! The transfer of a lease to the next waiter of the same client.

use super::{lease_manager::Leases, server_queue::client, *};
use crate::{Lease, LeaseState, options::HoldLimits};

/// A client whose server has a queue, with the lock's holder and a waiter behind it.
pub(super) struct Fixture {
    pub(super) leases: Leases,
    keys: Arc<Keys>,
    pub(super) holder: (Lease, LeaseHandle),
    pub(super) next: Acquire,
}

/// The lock is held since `at(0)` with a TTL of 30 s, and `wanted` by the next caller.
pub(super) fn fixture(wanted: &LockOptions, hold: HoldLimits) -> Fixture {
    fixture_with_ttl(30_000, wanted, hold)
}

fn fixture_with_ttl(ttl: u64, wanted: &LockOptions, hold: HoldLimits) -> Fixture {
    let (keys, mut leases) = (client(None), Leases::new());
    leases.manager = LeaseManager::new(LIMIT).with_keys(Arc::clone(&keys));
    let holder = leases.hold_in_turn("k", ttl, hold, Some(holders_ticket(&keys, "k")), at(0));
    let mut next = caller(&keys, wanted, "me", at(1));
    assert!(run(&mut next, at(1), |op| panic!("{op:?}")).is_err(), "it waits for the holder");
    Fixture { leases, keys, holder, next }
}

impl Fixture {
    /// Drops the holder's guard. Returns whether its lease was transferred.
    fn drop_guard(&mut self, now: Timestamp) -> bool {
        let (lease, handle) = &self.holder;
        self.leases.manager.release_in_background(lease, *handle, now);
        self.leases.manager.take_notices().deliver();
        assert_eq!(lease.state_at(now), LeaseState::Released);
        !matches!(self.leases.manager.poll(now), Step::Send { .. })
    }

    /// Polls the waiter as a driver does.
    fn poll_next(&mut self, now: Timestamp) -> Result<AcquireOutcome, Timestamp> {
        run(&mut self.next, now, |op| panic!("{op:?}"))
    }
}

#[test]
fn released_lease_is_transferred_to_the_next_waiter() {
    let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
    let valid_until = of.holder.0.valid_until();
    assert!(of.drop_guard(at(5)));
    let Ok(AcquireOutcome::Granted(facts)) = of.poll_next(at(6)) else { panic!() };
    assert_eq!((&facts.token, facts.valid_until), (of.holder.0.token(), valid_until));
    assert_eq!((facts.sent, facts.held_since), (at(0), at(6)));
    assert!(of.next.orphaned_tokens().is_empty());
}

/// The guard is one of several, whose common release waits for the reply about another lock.
/// If the cancelled release deleted the key of the lease that it has passed on, the lock could have two holders.
#[test]
fn cancelled_release_leaves_a_transferred_lease_alone() {
    let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
    drop(of.leases.manager.start_release(&of.holder.0, of.holder.1, at(5)));
    assert!(of.drop_guard(at(5)), "the key of the next holder is released");
    assert!(matches!(of.poll_next(at(6)), Ok(AcquireOutcome::Granted(_))));
}

#[test]
fn waiter_that_wants_another_lease_receives_none() {
    let other_ttl = request(20_000, 60_000);
    let same = request(30_000, 60_000);
    let fenced = LockOptions { fence: true, ..same.clone() };
    let not_renewed = LockOptions { renew: false, ..same.clone() };
    let confirmed = LockOptions { confirm: Some(Confirm::replicas(1)), ..same.clone() };
    for wanted in [other_ttl, fenced, not_renewed, confirmed] {
        assert!(!fixture(&wanted, HoldLimits::default()).drop_guard(at(5)), "{wanted:?}");
    }
    let hold = HoldLimits { min: Some(ms(100)), max: None };
    assert!(!fixture(&same, hold).drop_guard(at(5)), "the key stays for `min_hold`");
}

#[test]
fn lease_is_transferred_for_ten_milliseconds_at_most() {
    let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
    assert!(!of.drop_guard(at(10)), "another client may wait");
}

#[test]
fn lease_is_transferred_32_times_at_most() {
    let wanted = request(30_000, 60_000);
    let mut of = fixture(&wanted, HoldLimits::default());
    for _ in 0..32 {
        assert!(of.drop_guard(at(1)));
        let Ok(AcquireOutcome::Granted(facts)) = of.poll_next(at(1)) else { panic!() };
        let (ttl, hold) = (wanted.ttl, wanted.hold);
        let grant = Grant {
            key: key(),
            ttl,
            renew: true,
            hold,
            confirm: None,
            has_default_ttl: false,
            facts,
        };
        let ticket = of.next.take_ticket();
        of.holder = of.leases.manager.register(grant, (), Some(ticket), at(1));
        of.next = caller(&of.keys, &wanted, "me", at(1));
        assert!(of.poll_next(at(1)).is_err(), "it waits for the holder");
    }
    of.leases.manager.release_in_background(&of.holder.0, of.holder.1, at(1));
    let sends = of.leases.run(at(1), |_| false);
    assert!(matches!(sends[..], [(_, Op::Release { .. })]), "{sends:?}");
    assert!(of.leases.manager.is_idle(), "a lease that was taken is not under way");
}

/// The lease is valid until `at(14)`.
#[test]
fn short_lease_is_transferred_only_in_its_first_half() {
    let short = || fixture_with_ttl(16, &request(16, 60_000), HoldLimits::default());
    assert!(!short().drop_guard(at(6)));
    let mut of = short();
    assert!(of.drop_guard(at(5)));
    let sends = of.leases.run(at(13), |_| false);
    assert!(matches!(sends[..], [(_, Op::Leave { .. })]), "released before its end: {sends:?}");
}

/// A late renewal could shorten the time of the next holder.
#[test]
fn lease_with_unanswered_renewal_is_not_transferred() {
    for (reply, is_transferred) in [(Response::Renewed, true), (Response::RenewedByMajority, false)]
    {
        let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
        of.leases.manager.extend(of.holder.1, Ttl::DEFAULT, at(2));
        run(&mut of.leases.manager, at(2), |_| Ok(reply.clone())).unwrap_err();
        assert_eq!(of.drop_guard(at(5)), is_transferred);
    }
}

#[test]
fn lock_is_released_if_the_next_waiter_is_not_polled() {
    let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
    assert!(of.drop_guard(at(5)));
    let sends = of.leases.run(at(20), |_| false);
    assert!(matches!(sends[..], [(now, Op::Leave { .. })] if now == at(15)), "{sends:?}");
    assert_eq!(
        of.leases.store.apply(&Op::QueryTtl { key: key() }, at(16)),
        Ok(Response::KeyMissing)
    );
}

#[test]
fn cancelled_or_closed_waiter_releases_the_transferred_lease() {
    for closes in [false, true] {
        let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
        assert!(of.drop_guard(at(5)));
        if closes {
            of.keys.close();
            assert!(matches!(of.poll_next(at(6)), Ok(AcquireOutcome::Closed)));
        }
        assert_eq!(of.next.orphaned_tokens(), [of.holder.0.token().clone()]);
    }
}

/// `Client::force_release` promises that a guard of the same client learns of it at once.
#[test]
fn force_released_lease_under_way_is_not_taken() {
    let mut of = fixture(&request(30_000, 60_000), HoldLimits::default());
    let token = of.holder.0.token().clone();
    assert!(of.drop_guard(at(5)));
    // The server deleted the key, and told this client whose token it held.
    assert!(of.leases.manager.on_force_released(&token));
    assert!(!matches!(of.next.poll(at(6)), Step::Done(_)), "no key");
}
