//! Cases of versions: no change is lost, and no version comes twice.

use std::{
    collections::{HashMap, HashSet},
    env,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use tairlock::{Error, Expiry, Snapshot};

use super::ways::ValueContext;
use crate::driver::Value;

/// How many threads, and how often each: `TAIRLOCK_INCREMENTS=64x1000` asks for more.
fn scale(context: ValueContext<'_>) -> (u64, u64) {
    let asked = env::var("TAIRLOCK_INCREMENTS").ok();
    let numbers = asked.as_deref().and_then(|text| text.split_once('x')).map(|(threads, each)| {
        (threads.parse().expect("a number of threads"), each.parse().expect("a number of rounds"))
    });
    // Twice the clients meet more conflicts, and pause after them.
    numbers.unwrap_or((8, context.rounds(if context.takes_turns { 20 } else { 100 }).into()))
}

fn number(bytes: &[u8]) -> u64 {
    std::str::from_utf8(bytes).expect("text").parse().expect("a number")
}

fn text(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

fn add_one(bytes: &mut Vec<u8>) -> Result<(), Error> {
    *bytes = text(number(bytes) + 1);
    Ok(())
}

fn read_existing(value: &dyn Value) -> Snapshot<Vec<u8>> {
    value.read().expect("read").expect("a value is there")
}

/// Does by hand what an update does.
fn add_one_by_hand(value: &dyn Value) -> u64 {
    loop {
        let Snapshot { value: seen, version, .. } = read_existing(value);
        match value.compare_and_set(&text(number(&seen) + 1), version) {
            Ok(version) => return version,
            Err(error) => assert!(error.is_conflict(), "{error}"),
        }
    }
}

/// No WATCH and no connection state: the write itself compares the version.
pub(super) fn no_increment_is_lost(context: ValueContext<'_>) {
    let (threads, each) = scale(context);
    let shared = context.client();
    let first = shared.value(&context.value_options("n")).create(b"0").expect("create");
    let versions = Mutex::new(HashSet::from([first]));
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let watcher =
            scope.spawn(|| watch(&*context.client().value(&context.value_options("n")), &over));
        let writers: Vec<_> = (0..threads)
            .map(|nth| {
                // Half of them share a client, the others have one each.
                let client = if nth % 2 == 0 { shared.clone() } else { context.client() };
                let (value, versions) = (client.value(&context.value_options("n")), &versions);
                scope.spawn(move || {
                    for round in 0..each {
                        // Some of it by hand, which returns the version.
                        if nth % 4 == 3 && round % 10 == 0 {
                            let version = add_one_by_hand(&*value);
                            let mut versions = versions.lock().expect("no panic");
                            assert!(versions.insert(version), "version {version} came twice");
                        } else {
                            value.update(&mut add_one).expect("update");
                        }
                    }
                })
            })
            .collect();
        // The takers end after a writer's panic too, or the scope would wait for them for ever.
        let written: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
        over.store(true, Ordering::Relaxed);
        written.into_iter().for_each(|written| written.expect("a writer"));
        watcher.join().expect("the watcher");
    });
    let last = read_existing(&*shared.value(&context.value_options("n")));
    assert_eq!(number(&last.value), threads * each);
    // Updates that one client commits together share a version.
    assert!((first + 1..=first + threads * each).contains(&last.version), "{last:?} after {first}");
}

/// Each update appends its number to one value, and every tenth fails after that. Those of one client share commits.
pub(super) fn shared_updates_end_as_they_would_alone(context: ValueContext<'_>) {
    let (threads, each) = scale(context);
    let clients = [context.client(), context.client()];
    let value = clients[0].value(&context.value_options("list"));
    value.create(b"").expect("create");
    let has_failed = |number: u64| number % 10 == 3;
    thread::scope(|scope| {
        for (thread, client) in (0..threads).zip(clients.iter().cycle()) {
            let value = client.value(&context.value_options("list"));
            scope.spawn(move || {
                for number in thread * each..(thread + 1) * each {
                    let outcome = value.update(&mut |list| {
                        list.extend(number.to_be_bytes());
                        if has_failed(number) { Err(Error::NoDefaultClient) } else { Ok(()) }
                    });
                    assert_eq!(outcome.is_err(), has_failed(number), "{number}: {outcome:?}");
                }
            });
        }
    });
    let list = read_existing(&*value).value;
    let mut numbers: Vec<_> =
        list.as_chunks().0.iter().map(|number| u64::from_be_bytes(*number)).collect();
    numbers.sort_unstable();
    let expected: Vec<_> = (0..threads * each).filter(|&number| !has_failed(number)).collect();
    assert_eq!(numbers, expected, "each once, and no trace of those that failed");
}

/// Observes the value: a version has one content, and versions increase.
fn watch(value: &dyn Value, over: &AtomicBool) {
    let (mut last, mut contents) = (0, HashMap::new());
    while !over.load(Ordering::Relaxed) {
        let Snapshot { value, version, .. } = read_existing(value);
        assert!(version >= last, "version {version} after {last}");
        let known = contents.entry(version).or_insert_with(|| value.clone());
        assert_eq!(*known, value, "two contents of version {version}");
        last = version;
    }
}

/// An expiry or a removal between reading and writing is a conflict.
pub(super) fn no_increment_is_lost_to_removals(context: ValueContext<'_>) {
    const WRITERS: u64 = 6;
    let each = u64::from(context.rounds(if context.takes_turns { 15 } else { 60 }));
    let (removed, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let versions = Mutex::new(HashSet::new());
    let take = |nth: usize, value: &dyn Value, short: &dyn Value| {
        let Some(Snapshot { value: seen, version, .. }) = value.read().expect("read") else {
            return;
        };
        // Removed amounts are counted, also for a 0 that may expire before another client adds to it.
        let taken = match nth {
            0 => value.remove(version),
            _ => short.compare_and_set(b"0", version).map(drop),
        };
        match taken {
            Ok(()) => {
                removed.fetch_add(number(&seen), Ordering::Relaxed);
                let fresh = versions.lock().expect("no panic").insert(version);
                assert!(fresh, "version {version} came twice");
            }
            Err(error) => assert!(error.is_conflict(), "{error}"),
        }
    };
    thread::scope(|scope| {
        let shared = context.client();
        let writers: Vec<_> = (0..WRITERS)
            .map(|nth| {
                let client = if nth % 2 == 0 { shared.clone() } else { context.client() };
                // An increment must not expire with the 0 that a taker has left.
                let value = client.value(&context.value_options("n").expire(Expiry::Persist));
                scope.spawn(move || {
                    for _ in 0..each {
                        value.update_or(b"0", &mut add_one).expect("update");
                    }
                })
            })
            .collect();
        let takers: Vec<_> = (0..2)
            .map(|nth| {
                let client = context.client();
                let value = client.value(&context.value_options("n"));
                let soon = Expiry::After(Duration::from_millis(1));
                let short = client.value(&context.value_options("n").expire(soon));
                let (take, over) = (&take, &over);
                scope.spawn(move || {
                    while !over.load(Ordering::Relaxed) {
                        take(nth, &*value, &*short);
                    }
                })
            })
            .collect();
        let written: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
        over.store(true, Ordering::Relaxed);
        written.into_iter().for_each(|written| written.expect("a writer"));
        takers.into_iter().for_each(|taker| taker.join().expect("a taker"));
    });
    let left = context.client().value(&context.value_options("n")).read().expect("read");
    let left = left.map_or(0, |snapshot| number(&snapshot.value));
    assert_eq!(left + removed.into_inner(), WRITERS * each);
}

/// A version from before a removal is never issued again.
pub(super) fn version_from_before_a_removal_conflicts(context: ValueContext<'_>) {
    let (early, late) = (context.client(), context.client());
    let (early, late) =
        (early.value(&context.value_options("k")), late.value(&context.value_options("k")));
    let before = early.create(b"1").expect("create");
    for round in 0..5 {
        context.test_server.delete(&context.key("k"));
        let after = late.create(b"2").expect("create");
        assert!(after > before, "{after} after {before}, round {round}");
        let error = early.compare_and_set(b"3", before).expect_err("from before");
        assert!(matches!(error, Error::Conflict { found: Some(found), .. } if found == after));
        assert!(early.remove(before).expect_err("from before").is_conflict());
        assert_eq!(read_existing(&*early).value, b"2");
    }
    // A handle's cached value from before is as stale.
    context.test_server.delete(&context.key("k"));
    late.create(b"6").expect("create");
    early.update(&mut add_one).expect("update");
    assert_eq!(read_existing(&*late).value, b"7");
    context.test_server.delete(&context.key("k"));
    assert!(matches!(early.update(&mut add_one), Err(Error::NotFound { .. })));
}

pub(super) fn fixed_initial_version_may_be_reused(context: ValueContext<'_>) {
    let value_options = context.value_options("k").initial_version(1);
    let (early, late) =
        (context.client().value(&value_options), context.client().value(&value_options));
    assert_eq!(early.create(b"1").expect("create"), 1);
    context.test_server.delete(&context.key("k"));
    assert_eq!(late.create(b"2").expect("create"), 1);
    // The default initial version prevents this.
    assert_eq!(early.compare_and_set(b"3", 1).expect("the same version"), 2);
    assert_eq!(read_existing(&*late).value, b"3");
}

pub(super) fn versions_are_exact_at_their_limits(context: ValueContext<'_>) {
    let client = context.client();
    let edges = [1, 99_999_999_999_999, 100_000_000_000_000, (1 << 53) - 1, 1 << 53, (1 << 53) + 1];
    for first in edges.into_iter().chain([i64::MAX as u64 - 3]) {
        let name = format!("from {first}");
        let value_options = context.value_options(&name).initial_version(first);
        let (value, other) = (client.value(&value_options), context.client().value(&value_options));
        assert_eq!(value.create(b"0").expect("create"), first);
        assert_eq!(value.create(b"0").expect_err("there").key().map(|_| ()), Some(()));
        value.update(&mut add_one).expect("update");
        assert_eq!(read_existing(&*other).version, first + 1, "{name}");
        assert!(value.compare_and_set(b"x", first).expect_err("stale").is_conflict());
        assert!(value.compare_and_set(b"x", first + 2).expect_err("ahead").is_conflict());
        let keep = client.value(&value_options.clone().expire(Expiry::Keep));
        assert_eq!(keep.compare_and_set(b"5", first + 1).expect("swap"), first + 2, "{name}");
        other.update(&mut add_one).expect("update");
        assert_eq!(read_existing(&*value), Snapshot::new(b"6".to_vec(), first + 3), "{name}");
        value.remove(first + 2).expect_err("stale");
        if first + 3 < i64::MAX as u64 - 1024 {
            assert_eq!(value.overwrite(b"7").expect("overwrite"), first + 4, "{name}");
            value.remove(first + 4).expect("remove");
        } else {
            for refused in [
                value.compare_and_set(b"7", first + 3).map(drop),
                value.overwrite(b"7").map(drop),
                value.update(&mut add_one),
            ] {
                let error = refused.expect_err("nothing follows the last version");
                assert!(error.to_string().contains("9223372036854775807"), "{error}");
            }
            assert_eq!(read_existing(&*value).value, b"6");
            value.remove(first + 3).expect("remove");
        }
        assert_eq!(value.read().expect("read"), None, "{name}");
    }
}

/// An update that always loses ends with an error.
pub(super) fn update_ends_after_max_attempts(context: ValueContext<'_>) {
    let (late, fast) = (context.client(), context.client());
    let (late, fast) = (
        late.value(&context.value_options("k").attempts(5)),
        fast.value(&context.value_options("k")),
    );
    late.create(b"0").expect("create");
    let mut tried = 0;
    let outcome = late.update(&mut |bytes| {
        tried += 1;
        // On a thread of its own: this one may be a runtime's.
        thread::scope(|scope| scope.spawn(|| fast.update(&mut add_one)).join())
            .expect("a writer")?;
        add_one(bytes)
    });
    assert!(matches!(outcome, Err(Error::Exhausted { attempts: 5, .. })), "{outcome:?}");
    assert_eq!(tried, 5);
    assert_eq!(read_existing(&*fast).value, b"5", "theirs, and none of ours");
}
