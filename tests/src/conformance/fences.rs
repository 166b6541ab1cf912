//! Cases of fences.

use std::{ops::RangeInclusive, thread, time::Duration};

use tairlock::{
    BackendErrorKind, ConfigError, Error, FencedSnapshot, Key, LossReason, ReleaseOutcome,
};
use tairlock_core::key::slot::fence_key;

use super::{Context, take};
use crate::{
    driver::{Config, Part},
    real_time::wait_until,
};

const SOON: Duration = Duration::from_secs(10);

fn record_key(context: &Context<'_>, lock: &str) -> Key {
    fence_key(&Key::new(context.stored(&context.key(lock))).expect("a key"))
}

/// Fences increase however a lock changes hands.
pub(super) fn fences_increase(context: Context<'_>) {
    let (client, other) = (context.client(), context.client());
    let options = context.options("k").fenced().wait(10_000);
    let mut last = 0;
    let mut next = |guard: &dyn crate::driver::TestGuard| {
        let fence = guard.fence().expect("a fence was asked for");
        assert_eq!(guard.lease().fence(), Some(fence));
        assert!(fence > last, "{fence} after {last}");
        // Later than 2020 in microseconds, and exact in a script's double.
        assert!(fence > 1_577_836_800_000_000, "{fence}");
        assert!(fence < 1 << 53, "{fence}");
        last = fence;
    };
    for round in 0..20 {
        let guard = take(if round % 2 == 0 { &*client } else { &*other }, &options);
        next(&*guard);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    // Without release.
    let guard = take(&*client, &options.clone().ttl(context.ttl(300)).fixed().wait(10_000));
    next(&*guard);
    assert_eq!(guard.lease().wait_lost(SOON), Some(LossReason::Expired));
    next(&*take(&*other, &options));
    // Taken away, deleted, and stolen.
    let guard = take(&*client, &options);
    next(&*guard);
    other.force_release(&options.key).expect("taken").expect("it was held");
    let taken = take(&*other, &options);
    next(&*taken);
    context.test_server.delete(&options.key);
    let deleted = take(&*client, &options);
    next(&*deleted);
    context.test_server.steal(&options.key, "a stranger");
    context.test_server.delete(&options.key);
    next(&*take(&*client, &options));
    // And with many at once.
    let all: Vec<u64> = thread::scope(|scope| {
        let take = || {
            let client = context.client();
            (0..10).map(|_| take(&*client, &options).fence().expect("a fence")).collect::<Vec<_>>()
        };
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(take)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    let mut sorted = all.clone();
    sorted.sort_unstable();
    sorted.dedup();
    assert_eq!(sorted.len(), all.len(), "a number was given twice");
    assert!(all.iter().all(|&fence| fence > last));
}

pub(super) fn fence_is_issued_only_on_request(context: Context<'_>) {
    let client = context.client();
    let guard = take(&*client, &context.options("k"));
    assert_eq!((guard.fence(), guard.lease().fence()), (None, None));
    let record_key = fence_key(guard.lease().key());
    assert!(!context.test_server.exists(record_key.as_bytes()));
}

/// A fenced lock is a lock like any other: renewed, kept from others, and from itself.
pub(super) fn fenced_lock_excludes_and_is_renewed(context: Context<'_>) {
    let (client, other) = (context.client(), context.client());
    let ttl = context.ttl(900);
    let guard = take(&*client, &context.options("k").fenced().ttl(ttl));
    super::assert_busy(&*other, &context.options("k").fenced());
    super::assert_busy(&*other, &context.options("k"));
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(ttl + 600)), None);
    let left = context.test_server.ttl(&context.key("k")).expect("it is there");
    assert!(left <= Duration::from_millis(ttl), "{left:?}");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert!(!context.test_server.exists(&context.key("k")));

    context.test_server.put_foreign(&context.key("hash"));
    let error = client.acquire(&context.options("hash").fenced()).map(|_| ()).expect_err("no lock");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::WrongType,
        "{error}"
    );
}

/// Unused counters pile up. Here each lock has one fence key, which expires.
pub(super) fn fence_record_expires(context: Context<'_>) {
    let client = context.client();
    for _ in 0..3 {
        drop(take(&*client, &context.options("a}b{").fenced().wait(10_000)));
    }
    let record_key = record_key(&context, "a}b{");
    let week = Duration::from_secs(7 * 24 * 3600);
    let left = context.test_server.ttl(record_key.as_bytes()).expect("it is kept");
    assert!(left > week - Duration::from_secs(60), "{left:?}");
    assert!(left <= week + Duration::from_secs(10), "{left:?}");
}

fn with_retention(secs: u64) -> Config {
    Config { fence_retention: Some(Duration::from_secs(secs)), ..Config::default() }
}

#[track_caller]
fn assert_kept(context: &Context<'_>, key: &str, secs: RangeInclusive<u64>) {
    let record_key = record_key(context, key);
    let left = context.test_server.ttl(record_key.as_bytes()).expect("it is kept");
    assert!(secs.contains(&left.as_secs()), "{key}: {left:?}");
}

pub(super) fn fence_record_lasts_for_its_retention(context: Context<'_>) {
    let guard = take(&*context.client_with(&with_retention(120)), &context.options("k").fenced());
    assert_kept(&context, "k", 90..=130);
    guard.extend(Duration::from_secs(3_600)).expect("extended");
    assert_kept(&context, "k", 3_690..=3_720);
    for secs in [59, 24 * 24 * 3_600 + 1] {
        let error = context.driver.client(context.test_server, &with_retention(secs)).err();
        assert!(error.expect("no client").to_string().contains("pass 1 minute to 24 days"));
    }
}

pub(super) fn handed_over_fence_has_the_waiters_retention(context: Context<'_>) {
    let client = context.client_with(&with_retention(120));
    for (key, part) in [("plain", Part::Whole), ("written", Part::Write)] {
        let options = context.options(key).part(part).fenced().wait(30_000);
        drop(take(&*client, &options).release());
        assert_kept(&context, key, 90..=130);

        // Another client hands the lock over, and issues the fence.
        let holder = take(&*context.client(), &options);
        let guard = thread::scope(|scope| {
            let waiter = scope.spawn(|| take(&*client, &options));
            wait_until("a waiter", || client.waiters(&context.key(key)).expect("a count") > 0);
            drop(holder.release());
            waiter.join().expect("the waiter")
        });
        assert_kept(&context, key, 90..=130);
        guard.extend(Duration::from_secs(3_600)).expect("extended");
        assert_kept(&context, key, 3_690..=3_720);
    }
}

pub(super) fn invalid_fence_record_is_refused(context: Context<'_>) {
    let client = context.client();
    let record_key = record_key(&context, "k");
    for text in ["", "7", "nonsense", "9007199254740991 x", "99999999999999999999999 x"] {
        context.test_server.steal(record_key.as_bytes(), text);
        let error =
            client.try_acquire(&context.options("k").fenced()).map(|_| ()).expect_err("broken");
        assert_eq!(
            error.backend_error().expect("a fault").kind(),
            BackendErrorKind::Config,
            "{error}"
        );
        assert!(error.to_string().contains("tairlock:fence:"), "says where: {error}");
        assert!(
            !context.test_server.exists(&context.key("k")),
            "refused before the lock was taken"
        );
    }
    context.test_server.delete(record_key.as_bytes());
    context.test_server.put_foreign(record_key.as_bytes());
    let error = client.try_acquire(&context.options("k").fenced()).map(|_| ()).expect_err("broken");
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Config, "{error}");
    context.test_server.delete(record_key.as_bytes());
    // A number that is ahead of the server's clock is followed all the same.
    context.test_server.steal(record_key.as_bytes(), "9007199254740989 x");
    let guard = take(&*client, &context.options("k").fenced());
    assert_eq!(guard.fence(), Some(9_007_199_254_740_990));
    context.test_server.delete(record_key.as_bytes());
}

/// A paused holder writes too late and is refused.
pub(super) fn stale_fence_is_refused(context: Context<'_>) {
    let (client, other) = (context.client(), context.client());
    let key = context.key("v");
    assert_eq!(client.fenced_get(&key).expect("none"), None);
    let paused =
        take(&*client, &context.options("k").fenced().ttl(context.ttl(300)).fixed().wait(10_000));
    let old = paused.fence().expect("a fence");
    client.fenced_set(&key, b"first", old).expect("the first write");
    // A second write with the same fence is accepted; the writer has not noticed that its lease ended.
    client.fenced_set(&key, b"second", old).expect("the same fence");
    assert_eq!(paused.lease().wait_lost(SOON), Some(LossReason::Expired));
    let next = take(&*other, &context.options("k").fenced().wait(10_000));
    let new = next.fence().expect("a fence");
    // Until the next holder writes, a late writer looks like one in time.
    client.fenced_set(&key, b"late, and first", old).expect("no newer write");
    other.fenced_set(&key, b"third", new).expect("newer");
    match client.fenced_set(&key, b"late", old) {
        Err(error @ Error::StaleFence { fence, newest, .. }) => {
            assert_eq!((fence, newest), (old, new));
            assert!(!error.is_transient() && !error.is_busy());
            let text = error.to_string();
            assert!(text.contains(&old.to_string()) && text.contains(&new.to_string()), "{text}");
            assert!(text.contains(context.name), "names the key: {text}");
        }
        result => panic!("{result:?}"),
    }
    let written = FencedSnapshot::new(b"third".to_vec(), new);
    assert_eq!(client.fenced_get(&key).expect("read"), Some(written));
}

pub(super) fn fences_are_compared_numerically(context: Context<'_>) {
    let client = context.client();
    let key = context.key("v");
    let rising = [0, 9, 10, 99, 100, (1 << 53) - 1, 1 << 53, (1 << 53) + 1, u64::MAX - 1, u64::MAX];
    for (nth, fence) in rising.into_iter().enumerate() {
        let value = [0xff, 0, b'\n', nth as u8];
        client.fenced_set(&key, &value, fence).unwrap_or_else(|error| panic!("{error}"));
        for lower in &rising[..nth] {
            let refused = client.fenced_set(&key, b"late", *lower);
            assert!(
                matches!(refused, Err(Error::StaleFence { newest, .. }) if newest == fence),
                "{lower} after {fence}: {refused:?}"
            );
        }
        let written = FencedSnapshot::new(value.to_vec(), fence);
        assert_eq!(client.fenced_get(&key).expect("read"), Some(written));
    }
}

pub(super) fn foreign_type_is_no_fenced_value(context: Context<'_>) {
    let client = context.client();
    context.test_server.put_foreign(&context.key("hash"));
    context.test_server.steal(&context.key("text"), "a lock");
    client.value(&context.value_options("versioned")).create(b"1").expect("created");
    for name in ["hash", "text", "versioned"] {
        let key = context.key(name);
        let set = client.fenced_set(&key, b"1", 1).expect_err("no fenced value");
        let get = client.fenced_get(&key).map(|_| ()).expect_err("no fenced value");
        for error in [set, get] {
            assert_eq!(
                error.backend_error().expect("a fault").kind(),
                BackendErrorKind::WrongType,
                "{error}"
            );
            assert!(error.to_string().contains(context.name), "names the key: {error}");
        }
    }
    // Nor is a fenced value anything else.
    let key = context.key("v");
    client.fenced_set(&key, b"1", 7).expect("written");
    let error = client
        .value(&context.value_options("v"))
        .read()
        .map(|_| ())
        .expect_err("no versioned value");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::WrongType,
        "{error}"
    );
    let error = client.try_acquire(&context.options("v")).map(|_| ()).expect_err("no lock");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::WrongType,
        "{error}"
    );
    assert_eq!(client.fenced_get(&key).expect("untouched").expect("there").fence, 7);
    let empty = client.fenced_set(b"", b"1", 1);
    assert!(matches!(empty, Err(Error::Config(ConfigError::EmptyKey))));
    client.close();
    assert!(matches!(client.fenced_set(&key, b"1", 9), Err(Error::Closed)));
}
