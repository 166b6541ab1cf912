//! Renewals, uncertain leases and losses, which the lease worker records on its own thread, by every driver.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use futures_util::FutureExt as _;
use metrics::{
    Counter, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use tairlock::{Confirm, Error, LossReason};
use tairlock_core::telemetry::CallerSpan;
use tairlock_tests::{
    Proxy, Server,
    deployment::Replicated,
    driver::{Driver, TestGuard},
    for_each_driver,
    proxy::Fault,
    real_time::wait_until,
    test_server::TestServer,
};
use tracing::{Event, Id, Level, Subscriber};
use tracing_subscriber::{
    Layer, Registry,
    layer::{Context, SubscriberExt as _},
    registry::LookupSpan,
};

use crate::{
    HANG_TIMEOUT, client, client_at, name, options, recorder,
    scrape::{acquires, count},
    server, take,
};

for_each_driver!(
    renewal_records_the_remaining_ttl,
    expired_lease_is_logged,
    stolen_lease_is_logged,
    missing_key_is_logged,
    max_hold_is_logged,
    silent_server_is_logged_before_the_loss,
    missing_replicas_are_logged_before_the_loss,
    loss_found_by_release_is_logged,
    lost_release_reply_is_not_a_lost_lease,
    worker_events_reach_the_callers_subscriber,
    spans_close_in_the_callers_subscriber,
    subscriber_may_drop_guards_and_panic,
    recorder_that_panics_keeps_no_lock,
);

/// Asserts that the loss of the lock is counted and logged once, in its hold span.
#[track_caller]
fn lost(name: &'static str, reason: &str) {
    wait_until("the loss is logged", || recorder::outcomes("tairlock.hold", name) == ["lost"]);
    assert_eq!(count("tairlock_losses_total", name, &[("reason", reason)]), 1.0);
    assert_eq!(count("tairlock_losses_total", name, &[]), 1.0);
    assert_eq!(count("tairlock_hold_seconds_count", name, &[("outcome", "lost")]), 1.0);
    assert_eq!(count("tairlock_held", name, &[]), 0.0);
    let store = recorder::store();
    let (recorded, holds) = (store.recorded("lease lost", name), store.of("tairlock.hold", name));
    assert_eq!((recorded.len(), holds.len()), (1, 1));
    assert_eq!((recorded[0].level, &*recorded[0].fields["reason"]), (Level::WARN, reason));
    assert_eq!(recorded[0].span, Some(holds[0].0), "it is logged in its own span");
}

fn renewal_records_the_remaining_ttl(driver: &dyn Driver) {
    let name = name(driver, "renewal");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name).ttl(2_400));
    let renewed = || count("tairlock_renewals_total", name, &[("outcome", "confirmed")]);
    wait_until("two renewals", || renewed() >= 2.0);
    _ = guard.release().expect("it is ours");
    let (sum, count) = (
        count("tairlock_renewal_margin_seconds_sum", name, &[]),
        count("tairlock_renewal_margin_seconds_count", name, &[]),
    );
    assert_eq!(count, renewed());
    assert!(sum > 0.0 && sum <= 1.6 * count, "a third of the ttl is gone by then: {sum} / {count}");
}

fn expired_lease_is_logged(driver: &dyn Driver) {
    let name = name(driver, "expired");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name).ttl(2_400).fixed());
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::Expired));
    lost(name, "expired");
}

fn stolen_lease_is_logged(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "taken"), TestServer::memory());
    let client = client(driver, &test_server);
    let guard = take(&*client, &options(name).ttl(2_400));
    test_server.steal(name.as_bytes(), "a stranger");
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::HeldByOther));
    lost(name, "taken");
}

fn missing_key_is_logged(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "vanished"), TestServer::memory());
    let client = client(driver, &test_server);
    let guard = take(&*client, &options(name).ttl(2_400));
    test_server.delete(name.as_bytes());
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
    lost(name, "vanished");
}

fn max_hold_is_logged(driver: &dyn Driver) {
    let name = name(driver, "max-hold");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name).ttl(2_400).max_hold(2_400));
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::MaxHold));
    lost(name, "max_hold");
}

fn silent_server_is_logged_before_the_loss(driver: &dyn Driver) {
    let (name, server) = (name(driver, "unreachable"), server());
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let guard = take(&*client, &options(name).ttl(2_400));
    let renewed = || count("tairlock_renewals_total", name, &[("outcome", "confirmed")]);
    wait_until("the lease worker is connected", || renewed() >= 1.0);
    proxy.black_hole(true);
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::Unreachable));
    lost(name, "unreachable");
    assert!(count("tairlock_renewals_total", name, &[("outcome", "unconfirmed")]) >= 1.0);
    let store = recorder::store();
    let recorded = store.recorded("a renewal was not confirmed", name);
    assert_eq!(recorded.len(), 1, "once, not at every try");
    assert!(recorded[0].fields.contains_key("fault"));
    assert_eq!(recorded[0].span, Some(store.of("tairlock.hold", name)[0].0));
    drop(store);
    proxy.black_hole(false);
    drop(guard);
}

fn missing_replicas_are_logged_before_the_loss(driver: &dyn Driver) {
    let name = name(driver, "unconfirmed");
    let deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let client = client_at(driver, deployment.primary().url());
    let options =
        options(name).ttl(3_000).confirm(Confirm::replicas(1).timeout(Duration::from_secs(1)));
    let guard = take(&*client, &options);
    deployment.link(0).stall();
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::Unreachable));
    lost(name, "unreachable");
    assert!(count("tairlock_renewals_total", name, &[("outcome", "unconfirmed")]) >= 1.0);
    let store = recorder::store();
    let recorded = store.recorded("a renewal was not confirmed", name);
    assert_eq!(recorded.len(), 1, "once, not at every try");
    assert!(recorded[0].fields["fault"].starts_with("0 of 1 copies had it in time: a replica is"));
    drop(store);

    // The lease worker releases the key of the lost lease.
    wait_until("the key is gone", || client.inspect(name.as_bytes()).expect("a reply").is_none());
    let outcome = client.acquire(&options).map(drop);
    assert!(matches!(outcome, Err(Error::NotReplicated { .. })), "{outcome:?}");
    assert_eq!(acquires(name, "not_replicated"), 1.0);
}

fn loss_found_by_release_is_logged(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "found-late"), TestServer::memory());
    let client = client(driver, &test_server);
    let guard = take(&*client, &options(name));
    test_server.delete(name.as_bytes());
    assert_eq!(guard.release().expect("it is no fault"), tairlock::ReleaseOutcome::Expired);
    assert_eq!(recorder::outcomes("tairlock.hold", name), ["expired"]);
    assert_eq!(count("tairlock_losses_total", name, &[("reason", "vanished")]), 1.0);
    assert_eq!(count("tairlock_releases_total", name, &[("outcome", "expired")]), 1.0);
    assert_eq!(recorder::store().recorded("lease lost", name).len(), 1);
}

fn lost_release_reply_is_not_a_lost_lease(driver: &dyn Driver) {
    let (name, server) = (name(driver, "unknown"), server());
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let guard = take(&*client, &options(name));
    proxy.once("EVALSHA", Fault::Swallow);
    proxy.once("EVAL", Fault::Swallow);
    assert_eq!(guard.release().expect("it is no fault"), tairlock::ReleaseOutcome::Unknown);
    assert_eq!(count("tairlock_releases_total", name, &[("outcome", "unknown")]), 1.0);
    assert!(client.close(), "the lease worker completes it");
    assert_eq!(count("tairlock_losses_total", name, &[]), 0.0);
    assert_eq!(count("tairlock_releases_total", name, &[]), 1.0);
    assert_eq!(recorder::outcomes("tairlock.hold", name), ["unknown"]);
}

/// Counts the warnings.
struct Warnings(Arc<AtomicUsize>);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let warns = *event.metadata().level() == Level::WARN;
        self.0.fetch_add(usize::from(warns), Ordering::Relaxed);
    }
}

fn worker_events_reach_the_callers_subscriber(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "scoped"), TestServer::memory());
    let (client, warnings) = (client(driver, &test_server), Arc::new(AtomicUsize::new(0)));
    let subscriber = Registry::default().with(Warnings(Arc::clone(&warnings)));
    let guard =
        tracing::subscriber::with_default(subscriber, || take(&*client, &options(name).ttl(600)));
    test_server.delete(name.as_bytes());
    wait_until("the loss is logged", || warnings.load(Ordering::Relaxed) == 1);
    assert!(
        recorder::store().recorded("lease lost", name).is_empty(),
        "only the caller's subscriber gets it"
    );
    drop(guard);

    // The opposite case: a lock of the global subscriber is released under a scoped one.
    let name = crate::name(driver, "global");
    let guard = take(&*client, &options(name));
    test_server.delete(name.as_bytes());
    let subscriber = Registry::default().with(Warnings(Arc::clone(&warnings)));
    _ = tracing::subscriber::with_default(subscriber, || guard.release());
    wait_until("the loss is logged", || recorder::store().recorded("lease lost", name).len() == 1);
}

/// Counts the spans called `request` that have closed.
struct ClosedRequests(Arc<AtomicUsize>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for ClosedRequests {
    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let is_request = context.span(&id).is_some_and(|span| span.name() == "request");
        self.0.fetch_add(usize::from(is_request), Ordering::Relaxed);
    }
}

/// The request's span stayed open, and the global subscriber closed a span with the same ID.
fn spans_close_in_the_callers_subscriber(driver: &dyn Driver) {
    let client = client(driver, &TestServer::memory());
    let closed = Arc::new(AtomicUsize::new(0));
    let subscriber = Registry::default().with(ClosedRequests(Arc::clone(&closed)));
    let (guard, task) = tracing::subscriber::with_default(subscriber, || {
        let request = || tracing::info_span!("request");
        let guard = request().in_scope(|| take(&*client, &options(name(driver, "closing"))));
        // The end of a span closes its parent through the default subscriber.
        let handler = request().in_scope(|| tracing::info_span!("handler"));
        (guard, handler.in_scope(|| CallerSpan::current().instrument(async {})))
    });
    // Work that outlives its caller enters and leaves the span under another subscriber.
    assert_eq!((task.now_or_never(), closed.load(Ordering::Relaxed)), (Some(()), 1));
    drop(guard);
    wait_until("both requests have closed", || closed.load(Ordering::Relaxed) == 2);
}

/// Drops a guard at the first warning, and panics at each.
struct Intrusive(Arc<Mutex<Option<Box<dyn TestGuard>>>>);

impl<S: Subscriber> Layer<S> for Intrusive {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == Level::WARN {
            let guard = self.0.lock().expect("no panic while it is locked").take();
            drop(guard);
            // `panic!` would print a backtrace on the lease thread. On a busy machine, that takes
            // longer than the TTL of a lease that waits for its renewal there.
            resume_unwind(Box::new("on purpose"));
        }
    }
}

fn subscriber_may_drop_guards_and_panic(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "intrusive"), TestServer::memory());
    let client = client(driver, &test_server);
    let other: &'static str = format!("{name}/other").leak();
    let kept = take(&*client, &options(format!("{name}/kept").leak()).ttl(900));
    let dropped = Arc::new(Mutex::new(Some(take(&*client, &options(other)))));
    let subscriber = Registry::default().with(Intrusive(Arc::clone(&dropped)));
    let lost =
        tracing::subscriber::with_default(subscriber, || take(&*client, &options(name).ttl(600)));
    test_server.delete(name.as_bytes());
    assert_eq!(lost.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
    wait_until("the subscriber's guard is released", || {
        client.try_acquire(&options(other)).expect("no fault").is_some()
    });
    // Two renewals later.
    assert_eq!(kept.lease().wait_lost(Duration::from_millis(1_000)), None);
    drop((kept, lost));
    assert!(client.close(), "all is released");
}

/// A recorder whose gauges panic when they are lowered.
struct PanickingRecorder;

impl GaugeFn for PanickingRecorder {
    fn increment(&self, _: f64) {}

    fn decrement(&self, _: f64) {
        panic!("on purpose");
    }

    fn set(&self, _: f64) {}
}

impl Recorder for PanickingRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Self))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// The call has waited, so it lowers the gauge of waiters when it returns its guard.
/// If the recorder's panic leaked that guard, the lock would stay held until the process ends.
fn recorder_that_panics_keeps_no_lock(driver: &dyn Driver) {
    let (name, test_server) = (name(driver, "panicking-recorder"), TestServer::memory());
    let (one, two) = (client(driver, &test_server), client(driver, &test_server));
    let options = options(name).ttl(600).wait(30_000);
    let held = take(&*one, &options);
    thread::scope(|scope| {
        scope.spawn(|| {
            metrics::with_local_recorder(&PanickingRecorder, || {
                _ = catch_unwind(AssertUnwindSafe(|| drop(two.acquire(&options))));
            });
        });
        wait_until("it waits", || one.waiters(name.as_bytes()).expect("waiters") == 1);
        drop(held);
    });
    drop(take(&*one, &options));
}

#[test]
fn refusal_degradation_and_recovery_are_each_logged_once() {
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let client = client_at(&tairlock_tests::driver::BlockingDriver, servers.primary().url());
    let confirm = Confirm::degrading_after(1, Duration::from_secs(600));
    let lock = options("degrading").confirm(confirm.timeout(Duration::from_millis(50)));
    let grant_twice =
        || (0..2).for_each(|_| _ = take(&*client, &lock.clone().wait(30_000)).release());
    let logged = |field, text| {
        let (store, server) = (recorder::store(), servers.primary().addr().to_string());
        let has = |it: &&recorder::Recorded, field: &str, text: &str| {
            it.fields.get(field).is_some_and(|it| it.contains(text))
        };
        store.events.iter().filter(|it| has(it, "server", &server) && has(it, field, text)).count()
    };
    servers.link(0).cut();
    for _ in 0..2 {
        wait_until("a refusal", || {
            client.acquire(&lock).is_err_and(|it| it.to_string().contains("writes pause"))
        });
    }
    crate::skip_grace_period(servers.primary(), "needed:1:600");
    grant_twice();
    assert_eq!((logged("cause", "writes pause"), logged("message", "is degraded")), (1, 1));
    let degraded = || {
        let text = crate::scrape::text();
        let count =
            |it: &str| it.strip_prefix("tairlock_degraded_confirmations_total ")?.parse().ok();
        text.lines().find_map(count).unwrap_or(0_u32)
    };
    // The last wait of the background, which has watched the period, counts too.
    wait_until("each grant counts once", || {
        let before = degraded();
        grant_twice();
        degraded() == before + 2
    });
    assert_eq!(logged("message", "is degraded"), 1);
    servers.link(0).mend();
    servers.await_sync().expect("in sync");
    drop(take(&*client, &lock.clone().wait(30_000)));
    assert_eq!(logged("message", "confirm writes again"), 1);
}
