//! Bodies under the attribute run inside their lock's span, on any thread.

use std::sync::OnceLock;
use tairlock_tests::real_time::wait_until;

use tairlock::{Error, distributed_lock};
use tracing::Instrument as _;

use crate::{
    recorder,
    scrape::{acquires, count},
};

type Answer<T = ()> = Result<T, Error>;

fn locks() -> &'static tairlock::Client {
    static CLIENT: OnceLock<tairlock::Client> = OnceLock::new();
    recorder::listen();
    CLIENT.get_or_init(tairlock::Client::in_memory)
}

fn blocking_locks() -> &'static tairlock_sync::Client {
    static CLIENT: OnceLock<tairlock_sync::Client> = OnceLock::new();
    recorder::listen();
    CLIENT.get_or_init(tairlock_sync::Client::in_memory)
}

/// Asserts that the event about `key` is in the hold span of the lock `name`, and that one in `around`.
#[track_caller]
fn recorded_inside(key: &str, name: &str, around: &str) {
    let store = recorder::store();
    let recorded = store.recorded("working", key);
    assert_eq!(recorded.len(), 2, "before and after an await");
    for recorded in recorded {
        let hold = &store.spans[recorded.span.expect("in a span")];
        assert_eq!(
            (hold.name, &*hold.fields["name"], &*hold.fields["key"]),
            ("tairlock.hold", name, key)
        );
        let parent = &store.spans[hold.parent.expect("in a span")];
        assert_eq!((parent.name, &*parent.fields["key"]), (around, key));
    }
}

#[distributed_lock(key = "body:{id}", using = locks())]
async fn inside(id: u32) -> Answer {
    tracing::info!(key = format!("body:{id}"), "working");
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    tracing::info!(key = format!("body:{id}"), "working");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn body_runs_in_hold_and_caller_spans() {
    recorder::listen();
    let tasks: Vec<_> = (0..20)
        .map(|id| {
            let around = tracing::info_span!("request", key = format!("body:{id}"));
            tokio::spawn(inside(id).instrument(around))
        })
        .collect();
    for task in tasks {
        task.await.expect("no panic").expect("it is free");
    }
    for id in 0..20 {
        recorded_inside(&format!("body:{id}"), "inside", "request");
    }
}

#[distributed_lock(key = "blocking-body:{id}", using = blocking_locks(), name = "till")]
fn inside_blocking(id: u32) -> Answer {
    tracing::info!(key = format!("blocking-body:{id}"), "working");
    tracing::info!(key = format!("blocking-body:{id}"), "working");
    Ok(())
}

#[test]
fn blocking_body_runs_in_hold_span() {
    recorder::listen();
    let around = tracing::info_span!("request", key = "blocking-body:1");
    around.in_scope(|| inside_blocking(1)).expect("it is free");
    recorded_inside("blocking-body:1", "till", "request");
}

#[distributed_lock(key = "outer:{id}", using = locks())]
async fn deadlock_outer(id: u32) -> Answer<u32> {
    deadlock_inner(id).await
}

#[distributed_lock(key = "outer:{id}", using = locks())]
async fn deadlock_inner(id: u32) -> Answer<u32> {
    Ok(id)
}

#[distributed_lock(key = "shared:{id}", using = locks())]
async fn share_outer(id: u32) -> Answer<u32> {
    share_inner(id).await
}

#[distributed_lock(key = "shared:{id}", using = locks(), reentrant = true)]
async fn share_inner(id: u32) -> Answer<u32> {
    Ok(id)
}

#[tokio::test]
async fn reentrant_acquire_has_its_own_outcome() {
    assert!(matches!(deadlock_outer(1).await, Err(Error::WouldDeadlock { .. })));
    assert_eq!(acquires("deadlock_inner", "would_deadlock"), 1.0);
    share_outer(1).await.expect("it is shared");
    assert_eq!((acquires("share_outer", "granted"), acquires("share_inner", "shared")), (1.0, 1.0));
    assert_eq!(count("tairlock_hold_seconds_count", "share_inner", &[]), 0.0, "it holds nothing");
    let store = recorder::store();
    let (outer, inner) =
        (store.of("tairlock.hold", "share_outer"), store.of("tairlock.wait", "share_inner"));
    assert_eq!(inner[0].1.parent, Some(outer[0].0), "its parent is the outer one");
}

#[distributed_lock(key = "blocking-outer", using = blocking_locks())]
fn blocking_deadlock_outer() -> Answer {
    blocking_deadlock_inner()
}

#[distributed_lock(key = "blocking-outer", using = blocking_locks())]
fn blocking_deadlock_inner() -> Answer {
    Ok(())
}

#[test]
fn blocking_reentrant_acquire_has_its_own_outcome() {
    assert!(matches!(blocking_deadlock_outer(), Err(Error::WouldDeadlock { .. })));
    assert_eq!(acquires("blocking_deadlock_inner", "would_deadlock"), 1.0);
}

#[distributed_lock(key = "nightly", using = locks(), on_busy = skip)]
async fn nightly() -> Answer {
    Ok(())
}

#[distributed_lock(key = "nightly-blocking", using = blocking_locks(), on_busy = skip)]
fn nightly_blocking() -> Answer {
    Ok(())
}

#[tokio::test]
async fn skipped_call_is_logged() {
    let guard = locks().lock("nightly").acquire().await.expect("it is free");
    nightly().await.expect("it is skipped");
    drop(guard);
    let guard = blocking_locks().lock("nightly-blocking").acquire().expect("it is free");
    nightly_blocking().expect("it is skipped");
    drop(guard);
    let store = recorder::store();
    for key in ["nightly", "nightly-blocking"] {
        assert_eq!(store.recorded("skipped", key).len(), 1, "{key}");
    }
    drop(store);
    assert_eq!((acquires("nightly", "busy"), acquires("nightly_blocking", "busy")), (1.0, 1.0));
}

#[tokio::test]
async fn cancelled_call_is_recorded() {
    let guard = locks().lock("cancelled").acquire().await.expect("it is free");
    let lock = locks().lock("cancelled").name("cancelled");
    tokio::select! {
        biased;
        _ = lock.acquire() => panic!("another guard holds it"),
        () = tokio::task::yield_now() => {}
    }
    drop(guard);
    assert_eq!(acquires("cancelled", "cancelled"), 1.0);
    assert_eq!(count("tairlock_waiters", "cancelled", &[]), 0.0);
    assert_eq!(recorder::outcomes("tairlock.wait", "cancelled"), ["cancelled"]);
}

#[tokio::test]
async fn dropped_body_ends_its_hold() {
    #[distributed_lock(key = "dropped-body", using = locks())]
    async fn dropped_body() -> Answer {
        std::future::pending().await
    }
    tokio::select! {
        biased;
        _ = dropped_body() => panic!("it never ends"),
        () = async { while count("tairlock_held", "dropped_body", &[]) == 0.0 { tokio::task::yield_now().await } } => {}
    }
    wait_until("it is released", || {
        recorder::outcomes("tairlock.hold", "dropped_body") == ["retained"]
    });
    assert_eq!(count("tairlock_held", "dropped_body", &[]), 0.0);
}

#[tokio::test]
async fn lock_all_records_a_hold_per_lock() {
    let lock = locks().lock_all(["several:b", "several:a"]).name("several");
    lock.acquire().await.expect("both are free").release().await.expect("they are ours");
    assert_eq!(acquires("several", "granted"), 2.0);
    assert_eq!(recorder::outcomes("tairlock.hold", "several"), ["released", "released"]);
}

/// Returns whether an event has this `message`, and an error that contains `says`.
fn is_logged(message: &str, says: &str) -> bool {
    recorder::store().events.iter().any(|event| {
        let has = |field, text| event.fields.get(field).map_or("", String::as_str).contains(text);
        event.level == tracing::Level::ERROR && has("message", message) && has("error", says)
    })
}

#[test]
fn restart_of_the_lease_worker_is_logged() {
    recorder::listen();
    tairlock_core::telemetry::log_worker_restart();
    assert!(is_logged("the lease worker panicked", ""));
}

#[tokio::test]
async fn body_that_close_interrupts_counts_as_a_loss() {
    #[distributed_lock(key = "interrupted", using = client)]
    async fn interrupted_by_close(client: &tairlock::Client) -> Answer {
        std::future::pending().await
    }

    recorder::listen();
    let client = tairlock::Client::in_memory();
    let _guard = client.lock("bare").name("bare_at_close").acquire().await.unwrap();
    let (ended, _) = tokio::join!(biased; interrupted_by_close(&client), client.close());
    assert!(ended.unwrap_err().is_lost());
    let losses = |name| count("tairlock_losses_total", name, &[("reason", "closed")]);
    assert_eq!((losses("interrupted_by_close"), losses("bare_at_close")), (1.0, 0.0));
}

#[tracing::instrument(err, fields(name = "order"))]
#[distributed_lock(key = "above", using = locks(), wait = 0)]
async fn instrument_above() -> Answer {
    Ok(())
}

#[distributed_lock(key = "below", using = locks(), wait = 0)]
#[tracing::instrument(err, fields(name = "order"))]
async fn instrument_below() -> Answer {
    Ok(())
}

#[tokio::test]
async fn only_instrument_below_the_lock_records_its_wait_and_its_error() {
    let _guards = locks().lock_all(["above", "below"]).acquire().await.expect("they are free");
    assert!(instrument_above().await.is_err() && instrument_below().await.is_err());
    let store = recorder::store();
    assert!(store.of("instrument_above", "order").is_empty());
    let [(below, _)] = store.of("instrument_below", "order")[..] else { panic!("one span") };
    let mut events = store.events.iter();
    assert!(events.any(|it| it.span == Some(below) && it.level == tracing::Level::ERROR));
    assert_eq!(store.of("tairlock.wait", "instrument_below")[0].1.parent, Some(below));
}

/// A subscriber searches all entered spans at each entry, so a poll under 3,000 keys took 3 ms.
#[tokio::test]
async fn body_under_many_keys_enters_only_the_last_span() {
    #[distributed_lock(keys = ["many:a", "many:b", "many:c"], using = locks())]
    async fn under_many() -> Answer {
        tokio::task::yield_now().await;
        Ok(())
    }
    #[distributed_lock(keys = ["many:a", "many:b", "many:c"], using = blocking_locks())]
    fn under_many_blocking() -> Answer {
        Ok(())
    }
    under_many().await.expect("they are free");
    under_many_blocking().expect("they are free");
    let store = recorder::store();
    for name in ["under_many", "under_many_blocking"] {
        let spans = store.of("tairlock.hold", name);
        let entered = spans.iter().filter(|(_, span)| span.was_entered);
        let keys: Vec<_> = entered.map(|(_, span)| &*span.fields["key"]).collect();
        assert_eq!((spans.len(), keys), (3, vec!["many:c"]), "{name}");
    }
}
