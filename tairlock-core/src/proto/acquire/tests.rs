//! Tests of a waiter's timing: yields, slots, the wait for the holder's TTL, and throttled queries.

use std::{cmp::Ordering, time::Duration};

use super::{
    contention::{Contention, ContentionTracker, StartDelay},
    wait_strategy::{WaitAction, WaitStrategy},
};
use crate::{
    BackendError, BackendErrorKind, Key, op::Response, proto::RequestId, time::Timestamp,
    token::random::SplitMix64,
};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_nanos(0) + ms(1_000_000 + millis)
}

/// A generator whose next number is 0, which draws the longest slot: four times the mean.
fn unlucky() -> SplitMix64 {
    SplitMix64(0x9E37_79B9_7F4A_7C15_u64.wrapping_neg())
}

fn mean_slot(contention: &Contention, lost: u32, now: Timestamp) -> Duration {
    contention.draw_slot(&mut unlucky(), lost, now) / 4
}

/// The estimate of a client that has met another one, and lost `count` races, at `at(0)`.
fn after_losses(count: u32) -> Contention {
    let mut contention = Contention::default();
    contention.record_contender(at(0));
    (0..count).for_each(|_| contention.record_loss(at(0)));
    contention
}

/// Returns the start of an acquire after a release at `released`. A waiter stores `learned` in between.
fn start_after_release(learned: Contention, released: Timestamp) -> StartDelay {
    let (tracker, key) = (ContentionTracker::default(), Key::new("k").unwrap());
    tracker.record_release(&key, released);
    tracker.update(&key, learned, released);
    tracker.get(&key).first_attempt(true, &mut unlucky(), released)
}

#[test]
fn full_tracker_keeps_estimates_until_they_expire() {
    let tracker = ContentionTracker::default();
    let release = |nth: u32, now| tracker.record_release(&Key::new(format!("{nth}")).unwrap(), now);
    assert!(tracker.is_empty());
    release(0, at(200));
    (1..1_024).for_each(|nth| release(nth, at(0)));
    release(1_024, at(299));
    assert_eq!(tracker.len(), 1_024);
    release(1_024, at(300));
    assert_eq!((tracker.len(), tracker.is_empty()), (2, false));
}

#[test]
fn yield_lasts_three_round_trips_longer() {
    let mut contention = after_losses(0);
    (0..50).for_each(|_| contention.record_rtt(ms(1)));
    let StartDelay::Yield(until) = start_after_release(contention, at(0)) else { panic!() };
    assert!(until.since(at(0)).abs_diff(ms(2 + 3)) < Duration::from_micros(1), "{until:?}");
}

#[test]
fn releaser_starts_behind_the_slots_of_others() {
    let (low, high) = (after_losses(3), after_losses(20));
    let longest = mean_slot(&low, 0, at(0)) * 4;
    assert_eq!(start_after_release(low, at(0)), StartDelay::Yield(at(2) + longest));
    // A mean slot, and then its own.
    assert_eq!(start_after_release(high, at(0)), StartDelay::Delay(at(2 + 48 + 4 * 48)));
}

#[test]
fn mean_slot_follows_races_and_time() {
    let mut contention = after_losses(20);
    for (lost, now, mean) in [(6, 99, 48), (0, 100, 24), (7, 0, 24), (11, 100, 0)] {
        assert_eq!(mean_slot(&contention, lost, at(now)), ms(mean), "{lost} losses, {now} ms");
    }
    contention.record_win(at(0));
    assert_eq!(mean_slot(&contention, 0, at(0)), ms(12), "three more races in 48 ms");
    contention.record_loss(at(0));
    assert_eq!(mean_slot(&contention, 0, at(0)), ms(18));
}

struct Waiter {
    strategy: WaitStrategy,
    contention: Contention,
}

impl Waiter {
    fn new(losses: u32) -> Self {
        Self { strategy: WaitStrategy::new(1), contention: after_losses(losses) }
    }

    fn poll(&mut self, now: Timestamp) -> WaitAction {
        self.strategy.poll(now, &ContentionTracker::default())
    }

    /// Sends the TTL query that is due, and takes its reply.
    fn query(&mut self, reply: Result<Response, BackendError>, now: Timestamp) {
        assert_eq!(self.poll(now), WaitAction::QueryTtl);
        self.strategy.inquiring(RequestId(1), now);
        self.strategy.on_ttl(RequestId(1), reply, now, &mut self.contention);
    }

    /// Takes an invalidation, and returns the next action.
    fn invalidate(&mut self, now: Timestamp) -> WaitAction {
        self.strategy.changed(now, &mut self.contention);
        self.poll(now)
    }
}

/// An invalidation can be lost, so no wait for one is longer than 2 s.
#[test]
fn waiter_acts_when_the_holder_may_have_expired() {
    for (left, until, action) in [
        (Some(500), 502, WaitAction::Acquire),
        (Some(1_998), 2_000, WaitAction::Acquire),
        (Some(1_999), 2_000, WaitAction::QueryTtl),
        (None, 2_000, WaitAction::QueryTtl),
    ] {
        let mut waiter = Waiter::new(0);
        waiter.query(Ok(Response::Ttl(left.map(ms))), at(0));
        assert_eq!(waiter.poll(at(until - 1)), WaitAction::Wait(at(until)), "{left:?}");
        assert_eq!(waiter.poll(at(until)), action, "{left:?}");
    }
}

#[test]
fn lost_races_start_slots_until_the_waiter_starves() {
    let mut waiter = Waiter::new(0);
    (0..20).for_each(|_| waiter.strategy.begin(at(0), &mut waiter.contention));
    assert!(!waiter.contention.is_contended(at(0)), "a busy lock alone is no lost race");
    for lost in 0..20 {
        waiter.query(Ok(Response::KeyMissing), at(0));
        assert_eq!(waiter.poll(at(0)) != WaitAction::Acquire, (3..=10).contains(&lost), "{lost}");
        waiter.strategy.begin(at(0), &mut waiter.contention);
    }
}

#[test]
fn invalidation_under_contention_starts_a_slot() {
    let mut waiter = Waiter::new(20);
    waiter.query(Ok(Response::Ttl(None)), at(0));
    assert!(matches!(waiter.invalidate(at(0)), WaitAction::Wait(until) if until <= at(4 * 48)));
}

#[test]
fn slot_shrinks_by_a_win_and_grows_by_a_yield() {
    for (yields, reply, change) in [
        (false, Response::KeyMissing, Ordering::Less),
        (true, Response::KeyMissing, Ordering::Greater),
        (false, Response::Ttl(Some(ms(1))), Ordering::Equal),
    ] {
        let mut waiter = Waiter::new(4);
        let before = mean_slot(&waiter.contention, 0, at(0));
        if yields {
            waiter.strategy.give_way(at(10));
        }
        waiter.query(Ok(reply), at(0));
        waiter.strategy.end(at(10), &mut waiter.contention);
        assert_eq!(mean_slot(&waiter.contention, 0, at(10)).cmp(&before), change);
    }
}

/// Another client has had its turn if the key changed, and is free again.
#[test]
fn yield_ends_if_the_key_changes_during_its_query() {
    let mut waiter = Waiter::new(0);
    waiter.strategy.give_way(at(10));
    waiter.strategy.inquiring(RequestId(1), at(0));
    waiter.invalidate(at(1));
    waiter.strategy.on_ttl(RequestId(1), Ok(Response::KeyMissing), at(1), &mut waiter.contention);
    assert_eq!(waiter.poll(at(1)), WaitAction::Acquire);
}

#[test]
fn invalidation_ends_a_pause_only_with_tracking() {
    for (kind, ends) in [(BackendErrorKind::NotReady, true), (BackendErrorKind::Permission, false)]
    {
        let mut waiter = Waiter::new(0);
        waiter.query(Err(BackendError::new(kind, "no tracking")), at(0));
        assert_eq!(waiter.invalidate(at(0)) == WaitAction::QueryTtl, ends, "{kind:?}");
    }
}

#[test]
fn throttle_doubles_and_relaxes_after_a_change() {
    let (mut waiter, mut now) = (Waiter::new(0), at(0));
    // Each query finds a lease that ends at `end`, and is followed by an invalidation.
    let mut pause = |end: Timestamp| {
        waiter.query(Ok(Response::Ttl(Some(end.since(now)))), now);
        let WaitAction::Wait(until) = waiter.invalidate(now) else { return 0 };
        until.since(std::mem::replace(&mut now, until)).as_millis()
    };
    let pauses: Vec<_> = (0..100).map(|_| pause(at(100_000))).collect();
    assert_eq!(pauses[..32], [0; 32]);
    assert_eq!(pauses[32..43], [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 512]);
    let free = (0..32).take_while(|_| pause(at(200_000)) == 0).count();
    assert!((1..=16).contains(&free), "{free}: a single change restores only some free queries");
}
