//! Cases of several locks that are acquired together.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    thread,
};

use tairlock::{ConfigError, Error, LossReason, ReleaseOutcome};

use super::{Context, assert_busy, take};
use crate::{
    HANG_TIMEOUT,
    driver::{Config, LockOptions, Part, TestClient},
};

const TWO_OF_THREE: Part = Part::Permits { of: 3, count: 2 };

fn acquire_all(client: &dyn TestClient, all: &[LockOptions]) -> Vec<ReleaseOutcome> {
    let guards = client.acquire_all(all).unwrap_or_else(|error| panic!("free locks: {error}"));
    assert!(guards.leases().is_held() && guards.leases().iter().count() == all.len());
    guards.release().expect("release")
}

pub(super) fn several_locks_are_all_held_or_none(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let all = ["c", "a", "b"].map(|key| context.options(key));
    let guards = one.acquire_all(&all).expect("free locks");
    let keys: Vec<_> = guards.leases().iter().map(|lease| lease.key().as_bytes()).collect();
    assert_eq!(keys, ["a", "b", "c"].map(|key| context.stored(&context.key(key))));
    all.iter().for_each(|options| assert_busy(&*two, options));
    assert_eq!(guards.release().expect("release"), [ReleaseOutcome::Released; 3]);

    let holder = take(&*one, &context.options("b"));
    // No lock is retained that the caller never got.
    let error = two.acquire_all(&all.clone().map(|options| options.min_hold(5_000))).err();
    let busy = context.stored(&context.key("b"));
    assert!(matches!(&error, Some(Error::Busy { key, .. }) if key.as_bytes() == busy));
    for key in ["a", "c"] {
        drop(take(&*one, &context.options(key).wait(60_000).ttl(60_000)));
    }
    let error = two.acquire_all(&all.clone().map(|options| options.wait(100))).err();
    assert!(matches!(error, Some(Error::TimedOut { .. })), "{error:?}");
    thread::scope(|scope| {
        let waiter =
            scope.spawn(|| acquire_all(&*two, &all.clone().map(|options| options.wait(60_000))));
        assert_eq!(holder.release().expect("release"), ReleaseOutcome::Released);
        assert_eq!(waiter.join().expect("the waiter"), [ReleaseOutcome::Released; 3]);
    });
    for key in ["a", "b", "c"] {
        assert!(context.test_server.is_released(&context.key(key)), "{key} remains");
    }
}

pub(super) fn loss_of_one_of_several_locks_is_reported(context: Context<'_>) {
    let client = context.client();
    let all = ["a", "b", "c"].map(|key| context.options(key).ttl(context.ttl(900)));
    let guards = client.acquire_all(&all).expect("free locks");
    context.test_server.delete(&context.key("b"));
    let (key, reason) = guards.leases().wait_lost(HANG_TIMEOUT).expect("a loss");
    assert_eq!(key.as_bytes(), context.stored(&context.key("b")));
    assert_eq!(reason, LossReason::KeyMissing);
    assert!(!guards.leases().is_held());
    let outcomes = guards.release().expect("release");
    assert_eq!(outcomes[0], ReleaseOutcome::Released);
    assert_eq!(outcomes[1], ReleaseOutcome::Expired);
}

/// Two groups in opposite orders: every caller gets its locks, one after the other.
pub(super) fn several_locks_in_any_order_do_not_deadlock(context: Context<'_>) {
    const KEYS: [&[&str]; 3] = [&["a", "b", "c"], &["c", "b"], &["c", "b", "a"]];
    const THREADS: usize = 6;
    const ROUNDS: usize = 10;
    let (inside, shared) = (AtomicU32::new(0), context.client());
    thread::scope(|scope| {
        for number in 0..THREADS {
            let client = if number % 2 == 0 { shared.another() } else { context.client() };
            // Any two of them have a lock in common.
            let keys = KEYS[number % KEYS.len()];
            let inside = &inside;
            scope.spawn(move || {
                let options = |key: &&str| context.options(key).wait(60_000);
                let all: Vec<_> = keys.iter().map(options).collect();
                for _ in 0..ROUNDS {
                    let guards = client.acquire_all(&all).expect("served");
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders");
                    thread::yield_now();
                    assert_eq!(inside.fetch_sub(1, Ordering::SeqCst), 1, "two holders");
                    drop(guards);
                }
            });
        }
    });
    drop(take(&*shared, &context.options("b").wait(60_000)));
}

pub(super) fn locks_of_all_kinds_are_acquired_together(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let all = [
        context.options("semaphore").part(TWO_OF_THREE),
        context.options("plain").fenced(),
        context.options("written").part(Part::Write),
        context.options("read").part(Part::Read),
    ];
    let guards = one.acquire_all(&all).expect("free locks");
    let plain = guards.leases().get(context.key("plain")).expect("its lease");
    assert!(plain.fence().is_some());
    for busy in [&all[0], &all[1], &all[2], &context.options("read").part(Part::Write)] {
        assert_busy(&*two, busy);
    }
    drop(take(&*two, &all[3]));
    drop(take(&*two, &context.options("semaphore").part(Part::Permits { of: 3, count: 1 })));

    // A waiter for all of them gets the rest once the one that it waits for is free.
    let patient = all.clone().map(|options| options.wait(60_000));
    thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire_all(&*two, &patient));
        assert_eq!(guards.release().expect("release"), [ReleaseOutcome::Released; 4]);
        assert_eq!(waiter.join().expect("the waiter"), [ReleaseOutcome::Released; 4]);
    });
    // A lock that the waiter gave back in between may be released later than its guards.
    let whole = [Part::Permits { of: 3, count: 3 }, Part::Whole, Part::Write, Part::Write];
    for (options, part) in patient.into_iter().zip(whole) {
        let guard = take(&*one, &options.part(part));
        let key = guard.lease().key().clone();
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        assert!(!context.test_server.exists(key.as_bytes()), "{key} remains");
    }
}

pub(super) fn key_of_several_locks_has_one_mode(context: Context<'_>) {
    let client = context.client();
    let (read, write) = (Part::Read, Part::Write);
    for (one, other) in [(read, write), (Part::Whole, read), (write, TWO_OF_THREE)] {
        let all = [one, other].map(|part| context.options("k").part(part));
        let error = client.acquire_all(&all).err();
        assert!(
            matches!(&error, Some(Error::Config(ConfigError::DuplicateKey { .. }))),
            "{error:?}"
        );
    }
    // The permits of one semaphore add up.
    let twice = [TWO_OF_THREE; 2].map(|part| context.options("k").part(part));
    let error = client.acquire_all(&twice).err();
    let Some(Error::Config(ConfigError::PermitsOutOfRange { wanted: 4, .. })) = error else {
        panic!("{error:?}")
    };
    let guards = client.acquire_all(&[read; 2].map(|part| context.options("k").part(part)));
    let guards = guards.expect("a reader");
    assert_eq!(guards.leases().iter().count(), 1);
    // Another kind of lock is found by the server.
    let all = [context.options("a"), context.options("k").wait(60_000)];
    let error = client.acquire_all(&all).err();
    assert!(matches!(error, Some(Error::OtherKind { .. })), "{error:?}");
    drop(guards);
    drop(take(&*client, &context.options("a").wait(60_000)));
    assert_eq!(client.acquire_all(&[]).err().map(|error| error.is_busy()), Some(false));
}

pub(super) fn lease_is_found_by_its_key_without_prefix(context: Context<'_>) {
    let client = context.client_with(&Config { prefix: context.key(""), ..Config::default() });
    let keys = ["a", "b", "c"].map(|key| (key, context.stored(&context.key(key))));
    let guards = client.acquire_all(&["c", "a", "b"].map(LockOptions::new)).expect("free locks");
    for (key, whole) in keys {
        for name in [key.as_bytes(), &whole] {
            let lease = guards.leases().get(name).expect("its lease");
            assert_eq!(lease.key().as_bytes(), whole);
        }
    }
    assert!(guards.leases().get("d").is_none());
}

pub(super) fn repeated_lock_has_the_fence_of_either(context: Context<'_>) {
    let plain = context.options("k");
    let guards = context.client().acquire_all(&[plain.clone(), plain.fenced()]).expect("free");
    assert!(guards.leases().get(context.key("k")).expect("its lease").fence().is_some());
}
