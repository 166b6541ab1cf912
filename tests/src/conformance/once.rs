//! Work that runs once.

use std::{
    sync::atomic::{AtomicU8, Ordering},
    thread,
    time::Duration,
};

use tairlock::Error;

use super::{Context, elsewhere};
use crate::{
    driver::{Config, OnceOptions, TestClient},
    real_time::wait_until,
};

const HOUR: Duration = Duration::from_secs(3_600);

/// The error of a body.
const DECLINED: Error = Error::NoDefaultClient;

/// A server that can evict gets a record only from a client that accepts its loss.
fn config(context: Context<'_>) -> Config {
    Config { accepts_eviction: context.test_server.may_evict(), ..Config::default() }
}

fn connect(context: Context<'_>) -> Box<dyn TestClient> {
    context.client_with(&config(context))
}

fn run(client: &dyn TestClient, options: &OnceOptions, result: &str) -> Result<String, Error> {
    let ran = client.once(options, &mut |_| Ok(result.into()))?;
    Ok(ran.map_or("skipped".to_owned(), |bytes| String::from_utf8(bytes).expect("text")))
}

/// Returns the options of this trial's work called `key`, and notes the key of its record.
fn options_of(context: Context<'_>, key: &str) -> OnceOptions {
    _ = context.key(format!("{key}:tairlock:once"));
    OnceOptions::new(context.key(key))
}

fn lifetime_of_record(context: Context<'_>) -> Duration {
    context.test_server.ttl(&context.key("k:tairlock:once")).expect("a record")
}

pub(super) fn stores_its_result_for_keep(context: Context<'_>) {
    let (first, second) = (connect(context), connect(context));
    let options = options_of(context, "k");
    let hurried = OnceOptions { wait: Duration::ZERO, ..options.clone() };
    let ran = first.once(&options, &mut |_| {
        assert_eq!(elsewhere(|| run(&*second, &hurried, "second")).expect("busy"), "skipped");
        assert!(elsewhere(|| second.forget(&hurried)).expect_err("in progress").is_busy());
        Ok(b"first\n".to_vec())
    });
    assert_eq!(ran.expect("it runs"), Some(b"first\n".to_vec()));
    assert!((HOUR / 2..=HOUR).contains(&lifetime_of_record(context)));
    // A stored result needs no lock.
    context.test_server.steal(&options.key, "another");
    assert_eq!(run(&*second, &hurried, "second").expect("stored"), "first\n");
    context.test_server.delete(&options.key);
    assert!(second.forget(&options).expect("forgotten"));
    assert!(!second.forget(&options).expect("nothing to forget"));
    assert_eq!(run(&*first, &options, "third").expect("it runs"), "third");
}

pub(super) fn tries_again_after_an_error(context: Context<'_>) {
    let options = options_of(context, "k");
    let failed = connect(context).once(&options, &mut |_| Err(DECLINED));
    assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    assert_eq!(run(&*connect(context), &options, "second").expect("it runs"), "second");
}

pub(super) fn reports_an_unknown_outcome(context: Context<'_>) {
    let (first, second) = (connect(context), connect(context));
    let options = options_of(context, "k");
    let reruns = OnceOptions { rerun_unknown: true, ..options.clone() };
    let assert_unknown = || {
        let found = run(&*second, &options, "second");
        assert!(matches!(found, Err(Error::OutcomeUnknown { .. })), "{found:?}");
        // The refusal removes the expiry that a failed rerun has set.
        wait_until("a record without an expiry", || lifetime_of_record(context) == Duration::MAX);
    };
    let failed = first.once(&options, &mut |attempt| {
        assert!(!attempt.is_rerun());
        attempt.mark_unknown();
        Err(DECLINED)
    });
    assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    assert_unknown();
    // That a second run did nothing says nothing about the first.
    let failed = first.once(&reruns, &mut |attempt| {
        assert!(attempt.is_rerun());
        Err(DECLINED)
    });
    assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    assert_unknown();
    assert_eq!(run(&*first, &reruns, "again").expect("it runs"), "again");
    assert_eq!(run(&*second, &options, "second").expect("stored"), "again");
    assert!(lifetime_of_record(context) <= HOUR);
}

/// The first run loses its lock in the body, and goes on after a second one has ended.
pub(super) fn keeps_the_record_of_a_later_run(context: Context<'_>) {
    let (first, second) = (connect(context), connect(context));
    for (key, late) in [("ok", Ok(b"first".to_vec())), ("err", Err(DECLINED))] {
        let options = options_of(context, key);
        let reruns = OnceOptions { rerun_unknown: true, ..options.clone() };
        let ended = first.once(&options, &mut |_| {
            context.test_server.delete(&options.key);
            let found = elsewhere(|| run(&*second, &options, "second"));
            assert!(matches!(found, Err(Error::OutcomeUnknown { .. })), "{found:?}");
            assert_eq!(elsewhere(|| run(&*second, &reruns, "second")).expect("it runs"), "second");
            late.clone()
        });
        assert_eq!(ended.expect_err("overtaken").is_lost(), late.is_ok());
        assert_eq!(run(&*first, &options, "third").expect("stored"), "second");
    }
}

pub(super) fn computes_a_cold_key_once(context: Context<'_>) {
    let (clients, runs) = ([connect(context), connect(context)], AtomicU8::new(0));
    let options = options_of(context, "k");
    let call = |client: &dyn TestClient| {
        let ran = client.once(&options, &mut |_| Ok(vec![runs.fetch_add(1, Ordering::SeqCst)]));
        assert_eq!(ran.expect("a result"), Some(vec![0]));
    };
    thread::scope(|scope| {
        for client in clients.iter().cycle().take(8) {
            scope.spawn(|| call(&**client));
        }
    });
    assert_eq!(runs.into_inner(), 1);
}

pub(super) fn lists_unknown_outcomes(context: Context<'_>) {
    let client = context.client_with(&Config { prefix: context.key("*"), ..config(context) });
    for stored in ["*a", "*a*", "*ab", "*b]", "*c"] {
        options_of(context, stored);
    }
    for key in ["a", "a*", "ab", "b]"] {
        // Only a run that allows reruns has an expiry to list.
        let reruns = OnceOptions { rerun_unknown: true, ..OnceOptions::new(key) };
        let failed = client.once(&reruns, &mut |attempt| {
            attempt.mark_unknown();
            Err(DECLINED)
        });
        assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    }
    run(&*client, &OnceOptions::new("c"), "begun 01\n").expect("it runs");
    // A proxy that splits reads asks a replica for the expiry, which may not have the record yet.
    wait_until("the expiry of every record", || {
        client.unknown_runs(b"*").expect("a listing").iter().all(|(_, left)| left.is_some())
    });
    let patterns = [
        ("*", "a a* ab b]"),
        ("?", "a"),
        (r"a\*", "a*"),
        ("*[b-c]", "ab"),
        (r"[^a][x\]]", "b]"),
        ("c", ""),
    ];
    for (pattern, expected) in patterns {
        let listed = client.unknown_runs(pattern.as_bytes()).expect("a listing");
        assert!(listed.iter().all(|(_, remaining)| *remaining > Some(23 * HOUR)), "{listed:?}");
        let keys: Vec<_> = listed.iter().map(|(key, _)| String::from_utf8_lossy(key)).collect();
        assert_eq!(keys.join(" "), expected, "{pattern}");
    }
}
