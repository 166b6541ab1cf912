//! Cases of `max_hold` and `min_hold`.

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock::{ConfigError, Error, LeaseState, LossReason, ReleaseOutcome};
use tairlock_core::Ttl;

use super::{Context, assert_busy, take};

const SOON: Duration = Duration::from_secs(10);

/// RedLock.net#68: renewed without limit while the body is stuck.
pub(super) fn max_hold_ends_a_stuck_lease(context: Context<'_>) {
    let client = context.client();
    let ttl = context.ttl(1_500);
    let max_hold = ttl + ttl / 3;
    let options = context.options("k").ttl(ttl).max_hold(max_hold);
    let began = Instant::now();
    let guard = take(&*client, &options);
    let waiting = client.another();
    thread::scope(|scope| {
        // A waiter of the same client is served when the key is free, not when the lease is lost.
        let next = scope.spawn(|| take(&*waiting, &context.options("k").wait(10_000)));
        assert_eq!(guard.lease().wait_lost(SOON), Some(LossReason::MaxHold));
        let held = began.elapsed();
        assert!(held >= Duration::from_millis(max_hold - 100), "not before: {held:?}");
        assert!(!guard.lease().is_held() && guard.lease().remaining().is_zero());
        let next = next.join().expect("the waiter");
        // The last renewal was after one TTL or later, so that the key had two thirds of that to live.
        let served = began.elapsed();
        assert!(
            served < Duration::from_millis(max_hold + ttl * 3 / 5),
            "released, not expired: {served:?}"
        );
        assert_eq!(guard.lease().state(), LeaseState::Lost(LossReason::MaxHold));
        assert!(matches!(guard.release().expect("release"), ReleaseOutcome::HeldByOther));
        assert!(next.lease().is_held(), "untouched by the previous holder");
    });
}

pub(super) fn unrenewed_lease_expires_before_max_hold(context: Context<'_>) {
    let guard = take(
        &*context.client(),
        &context.options("k").ttl(context.ttl(300)).max_hold(context.ttl(300)).fixed().wait(10_000),
    );
    assert_eq!(guard.lease().wait_lost(SOON), Some(LossReason::Expired));
}

pub(super) fn early_release_retains_the_key_for_min_hold(context: Context<'_>) {
    let (client, stranger) = (context.client(), context.client());
    let key = context.key("k");
    let asked = Instant::now();
    let guard = take(&*client, &context.options("k").ttl(30_000).min_hold(3_000));
    match guard.release().expect("release") {
        ReleaseOutcome::Retained { remaining } => {
            assert!(remaining <= Duration::from_secs(3), "{remaining:?}")
        }
        other => panic!("{other:?}"),
    }
    // The key's own time to live keeps it, whatever becomes of this process, and no longer.
    let left = context.test_server.ttl(&key);
    assert!(left.is_some_and(|left| left <= Duration::from_millis(3_001)), "{left:?}");
    assert_busy(&*stranger, &context.options("k"));
    assert_busy(&*client, &context.options("k"));
    assert!(client.close(), "nothing is left to do for it");

    let next = take(&*stranger, &context.options("k").wait(10_000));
    let held = asked.elapsed();
    assert!(held >= Duration::from_millis(2_990), "free before its time: {held:?}");
    assert_eq!(next.release().expect("release"), ReleaseOutcome::Released);
}

pub(super) fn early_drop_retains_the_key_for_min_hold(context: Context<'_>) {
    let client = context.client();
    let asked = Instant::now();
    // Longer than the TTL, too.
    let ttl = context.ttl(900);
    let guard = take(&*client, &context.options("k").ttl(ttl).min_hold(ttl + 300).wait(1_000));
    drop(guard);
    // The next waiter of the same client.
    let next = take(&*client, &context.options("k").wait(10_000));
    let held = asked.elapsed();
    assert!(held >= Duration::from_millis(ttl + 290), "free before its time: {held:?}");
    assert_eq!(next.release().expect("release"), ReleaseOutcome::Released);
}

/// The rest of a hold is never sent as an expiry of zero.
pub(super) fn release_after_min_hold_frees_the_key(context: Context<'_>) {
    let client = context.client();
    let guard = take(&*client, &context.options("k").min_hold(300));
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(350)), None);
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert!(context.test_server.is_released(&context.key("k")));
}

pub(super) fn lost_lease_is_not_retained(context: Context<'_>) {
    let client = context.client();
    let guard = take(&*client, &context.options("k").min_hold(20_000));
    context.test_server.delete(&context.key("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Expired);
    assert!(!context.test_server.exists(&context.key("k")));

    let guard = take(&*client, &context.options("k").min_hold(20_000));
    context.test_server.steal(&context.key("k"), "a stranger");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::HeldByOther);
    let left = context.test_server.ttl(&context.key("k")).expect("the stranger's key");
    assert!(left > Duration::from_secs(45), "the stranger's minute is untouched: {left:?}");
}

/// A duration of 0 deletes the lock in other libraries, and one too long never ends.
pub(super) fn invalid_hold_limits_are_refused(context: Context<'_>) {
    let client = context.client();
    let ttl = Ttl::DEFAULT;
    let max = [
        Duration::ZERO,
        Duration::from_nanos(1),
        Duration::from_micros(999),
        Duration::from_millis(1),
        Duration::from_millis(2),
        Duration::from_secs(1),
        Duration::from_millis(9_999),
    ];
    for given in max {
        let options = crate::driver::LockOptions { max_hold: Some(given), ..context.options("k") };
        let refused = ConfigError::MaxHoldBelowTtl { given, ttl: ttl.as_duration() };
        super::config::assert_refused(&*client, &options, &Error::Config(refused));
    }
    let days = Duration::from_secs(24 * 24 * 3600);
    for (given, max_hold, most) in [
        (Duration::MAX, None, days),
        (Duration::from_millis(i64::MAX.unsigned_abs()), None, days),
        (days + Duration::from_nanos(1), Some(Duration::MAX), days),
        (Duration::from_millis(10_001), Some(Duration::from_secs(10)), Duration::from_secs(10)),
    ] {
        let options =
            crate::driver::LockOptions { min_hold: Some(given), max_hold, ..context.options("k") };
        let refused = ConfigError::MinHoldTooLong { given, most };
        super::config::assert_refused(&*client, &options, &Error::Config(refused));
    }
    assert!(!context.test_server.exists(&context.key("k")), "nothing was sent");

    // What does make sense, at its edges. Zero is none; what is next to nothing is a release.
    for given in [0, 1, 999_999, 1_000_000, 2_000_000, 10_000_000].map(Duration::from_nanos) {
        let options = crate::driver::LockOptions {
            min_hold: Some(given),
            ..context.options("k").wait(5_000)
        };
        let guard = take(&*client, &options);
        let left = context.test_server.ttl(&context.key("k")).expect("the key is there");
        assert!(left > Duration::from_secs(5), "a hold shortens no lease: {left:?}");
        assert!(guard.release().expect("release").was_held(), "{given:?}");
    }
    let longest = context.options("long").max_hold(u64::MAX);
    let guard = take(&*client, &crate::driver::LockOptions { min_hold: Some(days), ..longest });
    assert!(matches!(guard.release().expect("release"), ReleaseOutcome::Retained { .. }));
    context.test_server.delete(&context.key("long"));
}

/// Nobody releases the key of a holder that has detached or crashed, so its TTL is all that ends it.
pub(super) fn extension_ends_with_max_hold(context: Context<'_>) {
    let client = context.client();
    let assert_limited = |after| {
        let left = context.test_server.ttl(&context.key("k")).expect("it is held");
        assert!((30..=61).contains(&left.as_secs()), "{left:?} after the {after}");
    };
    let guard = take(&*client, &context.options("k").max_hold(60_000));
    let held = guard.extend(Duration::from_secs(3_600)).expect("extended");
    assert!((30..=60).contains(&held.as_secs()), "{held:?}");
    assert_limited("extension");
    let _resumed = client.resume(guard.detach().expect("held")).expect("resumed");
    assert_limited("resumption");
}

/// The client keeps no record of a retained key, so its waiters must learn of the end from the server.
pub(super) fn retained_key_is_served_locally(context: Context<'_>) {
    let (client, began) = (context.client(), Instant::now());
    let options = context.options("k").wait(30_000);
    let guard = take(&*client, &options.clone().min_hold(300));
    thread::scope(|scope| {
        let next = scope.spawn(|| take(&*client, &options));
        drop(guard);
        assert!(next.join().expect("the waiter").lease().is_held());
    });
    assert!((Duration::from_millis(290)..SOON).contains(&began.elapsed()));
}
