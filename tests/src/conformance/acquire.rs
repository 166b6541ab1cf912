//! Cases of acquiring, holding and releasing a lock.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::Duration,
};

use tairlock::{Error, LeaseState, ReleaseOutcome};

use super::{Context, assert_busy, take};
use crate::driver::Config;

/// Under contention and without faults, two holders never overlap.
pub(super) fn one_holder_at_a_time(context: Context<'_>) {
    const THREADS: u32 = 8;
    let rounds = context.rounds(40);
    let inside = AtomicU32::new(0);
    let count = AtomicU32::new(0);
    // Half of them share a client, the others have one each.
    let shared = context.client();
    thread::scope(|scope| {
        for number in 0..THREADS {
            let client = if number % 2 == 0 { shared.another() } else { context.client() };
            let (inside, count) = (&inside, &count);
            scope.spawn(move || {
                for _ in 0..rounds {
                    let guard = take(&*client, &context.options("k").wait(60_000));
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders");
                    // Read, then write: an update is lost if another holder is here.
                    let read = count.load(Ordering::SeqCst);
                    thread::yield_now();
                    count.store(read + 1, Ordering::SeqCst);
                    assert_eq!(inside.fetch_sub(1, Ordering::SeqCst), 1, "two holders");
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                }
            });
        }
    });
    assert_eq!(count.into_inner(), THREADS * rounds);
    assert!(context.test_server.is_released(&context.key("k")));
}

pub(super) fn busy_lock_is_no_error(context: Context<'_>) {
    let (mine, theirs) = (context.client(), context.client());
    let guard = take(&*mine, &context.options("k"));
    assert_busy(&*theirs, &context.options("k"));
    assert_busy(&*mine, &context.options("k"));
    match theirs.acquire(&context.options("k")) {
        Err(error @ Error::Busy { .. }) => {
            assert!(error.is_busy() && error.is_transient());
            assert!(error.to_string().contains(context.name), "names the key: {error}");
        }
        other => panic!("{:?}", other.map(|_| ())),
    }
    drop(take(&*theirs, &context.options("another")));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

/// Each way in which a hold ends has an outcome of its own.
pub(super) fn release_reports_its_outcome(context: Context<'_>) {
    let client = context.client();
    let guard = take(&*client, &context.options("k"));
    let lease = guard.lease().clone();
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert_eq!(lease.state(), LeaseState::Released);
    assert!(!lease.is_held() && lease.remaining().is_zero());
    assert!(context.test_server.is_released(&context.key("k")));

    let guard = take(&*client, &context.options("k"));
    context.test_server.delete(&context.key("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Expired);

    let guard = take(&*client, &context.options("k"));
    context.test_server.steal(&context.key("k"), "another holder");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::HeldByOther);
}

pub(super) fn dropped_guard_releases(context: Context<'_>) {
    let client = context.client();
    for _ in 0..20 {
        drop(take(&*client, &context.options("k").wait(5_000)));
    }
    // The release of the last drop may be in flight; a waiter is served by it.
    let other = context.client();
    assert_eq!(
        take(&*other, &context.options("k").wait(5_000)).release().expect("release"),
        ReleaseOutcome::Released
    );
}

/// Every key has an expiry, and its value is the token, byte for byte.
pub(super) fn every_key_expires(context: Context<'_>) {
    let guard = take(&*context.client(), &context.options("k").ttl(7_000));
    let left = context.test_server.ttl(&context.key("k")).expect("the key is there");
    assert!(left <= Duration::from_secs(7) && left > Duration::from_secs(5), "{left:?}");
    let stored = context.test_server.get(&context.key("k"));
    assert_eq!(stored.as_deref(), Some(guard.lease().token().as_bytes()));
}

/// A renewal uses the same unit as the grant: the key never lives longer than its TTL.
pub(super) fn lease_is_renewed_while_its_guard_lives(context: Context<'_>) {
    let ttl = context.ttl(900);
    let guard = take(&*context.client(), &context.options("k").ttl(ttl));
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(2 * ttl + 200)), None);
    assert!(guard.lease().is_held());
    let stored = context.test_server.get(&context.key("k"));
    assert_eq!(stored.as_deref(), Some(guard.lease().token().as_bytes()));
    assert!(
        context.test_server.ttl(&context.key("k")).expect("there") <= Duration::from_millis(ttl)
    );
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

pub(super) fn validity_is_shorter_than_the_ttl(context: Context<'_>) {
    let guard = take(&*context.client(), &context.options("k").ttl(10_000).fixed());
    let stored = context.test_server.ttl(&context.key("k")).expect("the key is there");
    let certain = guard.lease().remaining();
    assert!(certain <= Duration::from_millis(10_000 - 102), "{certain:?}");
    assert!(certain > Duration::from_secs(8), "{certain:?}");
    assert!(certain < stored);
}

pub(super) fn any_bytes_are_a_valid_key(context: Context<'_>) {
    let client = context.client();
    let mut keys: Vec<Vec<u8>> = (0..=255).map(|byte| vec![byte]).collect();
    keys.truncate(context.rounds(256) as usize);
    keys.extend([b"a}b{c".to_vec(), b"{}".to_vec(), b"\r\n$1\r\n".to_vec(), vec![0; 300]]);
    for bytes in keys {
        let key = context.key(bytes);
        let guard = take(&*client, &crate::driver::LockOptions::new(&key));
        assert_eq!(guard.lease().key().as_bytes(), context.stored(&key));
        assert!(context.test_server.exists(&key), "{key:?}");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        assert!(context.test_server.is_released(&key), "{key:?}");
    }
}

pub(super) fn prefix_and_label_are_stored(context: Context<'_>) {
    let [prefix, whole, _] = ["app:", "app:k", "app:other"].map(|key| context.key(key));
    let config = Config { prefix, label: Some("worker-3"), ..Config::default() };
    let guard = take(&*context.client_with(&config), &crate::driver::LockOptions::new("k"));
    assert_eq!(guard.lease().key().as_bytes(), context.stored(&whole));
    let token = context.test_server.get(&whole).expect("the key is there");
    assert!(token.starts_with(b"worker-3@"), "{}", token.escape_ascii());

    let again = take(&*context.client_with(&config), &crate::driver::LockOptions::new("other"));
    assert_ne!(again.lease().token(), guard.lease().token(), "a token per acquisition");
}

pub(super) fn panic_releases(context: Context<'_>) {
    let client = context.client();
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        let _guard = take(&*client, &context.options("k"));
        std::panic::resume_unwind(Box::new("the body panicked"));
    }));
    assert!(panicked.is_err());
    drop(take(&*context.client(), &context.options("k").wait(5_000)));
}

pub(super) fn close_releases_all_and_grants_nothing(context: Context<'_>) {
    let client = context.client();
    let guards: Vec<_> =
        (0..10).map(|number| take(&*client, &context.options(&format!("k{number}")))).collect();
    assert!(client.close(), "every release is answered");
    for (number, guard) in guards.iter().enumerate() {
        assert!(!guard.lease().is_held() && guard.lease().wait_lost(Duration::ZERO).is_some());
        assert!(context.test_server.is_released(&context.key(format!("k{number}"))));
    }
    assert!(matches!(client.acquire(&context.options("k")), Err(Error::Closed)));
    assert!(matches!(client.another().try_acquire(&context.options("k")), Err(Error::Closed)));
    assert!(client.close(), "closing again finds nothing to do");
}
