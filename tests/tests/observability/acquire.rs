//! Tests of an acquire's outcomes in spans and metrics, by every driver.

use std::{sync::mpsc, thread, time::Duration};

use tairlock::{Confirm, Error, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Replicated,
    driver::{Config, Driver, ElectionOptions},
    for_each_driver,
    proxy::Fault,
    real_time::wait_until,
    test_server::TestServer,
};

use crate::{
    client, client_at, name, options, recorder,
    scrape::{acquires, count, series, text},
    server, take,
};

for_each_driver!(
    grant_records_a_wait_and_a_hold,
    busy_and_timed_out_have_distinct_outcomes,
    backend_error_is_counted_by_kind,
    closed_client_is_counted,
    gauges_return_to_zero,
    slow_wait_is_logged,
    endless_wait_logs_each_outage_once,
    candidate_outlasts_an_absent_replica,
    token_appears_in_no_event,
    thousand_keys_share_a_metric_name,
    lock_without_name_is_unnamed,
    dropped_guard_is_recorded_as_released,
    first_acquire_shows_described_metrics_at_zero,
);

fn grant_records_a_wait_and_a_hold(driver: &dyn Driver) {
    let name = name(driver, "grant");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name).fenced());
    let fence = guard.fence().expect("requested").to_string();
    assert_eq!(recorder::outcomes("tairlock.wait", name), ["granted"]);
    assert_eq!(count("tairlock_held", name, &[]), 1.0);
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    assert_eq!(recorder::outcomes("tairlock.hold", name), ["released"]);

    let store = recorder::store();
    let (wait, hold) = (store.of("tairlock.wait", name), store.of("tairlock.hold", name));
    for (_, span) in wait.iter().chain(&hold) {
        assert_eq!((&*span.fields["key"], &*span.fields["owner"]), (name, "till-7"));
        assert_eq!(span.parent, None, "it has no parent");
    }
    assert_eq!(hold[0].1.fields["fence"], fence);
    drop(store);

    assert_eq!(acquires(name, "granted"), 1.0);
    assert_eq!(count("tairlock_wait_seconds_count", name, &[("outcome", "granted")]), 1.0);
    assert_eq!(count("tairlock_hold_seconds_count", name, &[("outcome", "released")]), 1.0);
    assert_eq!(count("tairlock_releases_total", name, &[("outcome", "released")]), 1.0);
    assert_eq!(count("tairlock_losses_total", name, &[]), 0.0);
    // Series exist before their first event, so that the first event is an increase.
    for reason in
        ["expired", "taken", "vanished", "unreachable", "max_hold", "login_rejected", "closed"]
    {
        let zero = format!("tairlock_losses_total{{name=\"{name}\",reason=\"{reason}\"}} 0");
        assert!(text().lines().any(|line| line == zero), "no {zero}");
    }
    assert!(
        text().contains(&format!("tairlock_renewal_margin_seconds_count{{name=\"{name}\"}} 0"))
    );
    assert!(text().contains(&format!("tairlock_waiters{{name=\"{name}\"}} 0")));
}

fn busy_and_timed_out_have_distinct_outcomes(driver: &dyn Driver) {
    let name = name(driver, "refused");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name));
    assert!(client.try_acquire(&options(name)).unwrap().is_none());
    assert!(matches!(client.acquire(&options(name)), Err(Error::Busy { .. })));
    assert!(matches!(client.acquire(&options(name).wait(20)), Err(Error::TimedOut { .. })));
    assert_eq!((acquires(name, "busy"), acquires(name, "timed_out")), (2.0, 1.0));
    let recorded = recorder::outcomes("tairlock.wait", name);
    assert_eq!(recorded, ["granted", "busy", "busy", "timed_out"]);
    drop(guard);
    assert!(count("tairlock_wait_seconds_sum", name, &[("outcome", "timed_out")]) >= 0.02);
    // An acquire that is refused before a request is sent has no wait.
    assert!(matches!(client.acquire(&options(name).ttl(1)), Err(Error::Config(_))));
    assert_eq!(count("tairlock_acquires_total", "unnamed", &[("outcome", "config")]).signum(), 1.0);
    assert_eq!(recorder::outcomes("tairlock.wait", name).len(), 4);
}

fn backend_error_is_counted_by_kind(driver: &dyn Driver) {
    let name = name(driver, "fault");
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    proxy.always("SET", Fault::Answer(b"-OOM command not allowed\r\n".to_vec()));
    assert!(matches!(client.acquire(&options(name)), Err(Error::Backend { .. })));
    let labels = [("outcome", "backend"), ("fault", "out_of_memory")];
    assert_eq!(count("tairlock_acquires_total", name, &labels), 1.0);
    assert_eq!(recorder::outcomes("tairlock.wait", name), ["backend"]);
}

fn closed_client_is_counted(driver: &dyn Driver) {
    let name = name(driver, "closed");
    let client = client(driver, &TestServer::memory());
    assert!(client.close());
    assert!(matches!(client.acquire(&options(name)), Err(Error::Closed)));
    assert_eq!(acquires(name, "closed"), 1.0);
}

fn gauges_return_to_zero(driver: &dyn Driver) {
    let name = name(driver, "levels");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name));
    thread::scope(|scope| {
        let waiting: Vec<_> = (0..3)
            .map(|_| {
                let client = client.another();
                scope.spawn(move || drop(take(&*client, &options(name).wait(20_000))))
            })
            .collect();
        wait_until("three wait", || count("tairlock_waiters", name, &[]) == 3.0);
        assert_eq!(count("tairlock_held", name, &[]), 1.0);
        drop(guard);
        for waiter in waiting {
            waiter.join().expect("its turn");
        }
    });
    assert_eq!(count("tairlock_waiters", name, &[]), 0.0);
    assert_eq!(count("tairlock_held", name, &[]), 0.0);
    assert_eq!(acquires(name, "granted"), 4.0);
    assert_eq!(count("tairlock_hold_seconds_count", name, &[]), 4.0);
}

fn slow_wait_is_logged(driver: &dyn Driver) {
    let name = name(driver, "slow");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name));
    assert!(client.acquire(&options(name).wait(500)).is_err());
    assert!(recorder::store().recorded("slow wait", name).is_empty(), "under a second is not slow");
    assert!(client.acquire(&options(name).wait(1_100)).is_err());
    let store = recorder::store();
    let recorded = store.recorded("slow wait", name);
    assert_eq!(recorded.len(), 1);
    assert_eq!(recorded[0].fields["outcome"], "timed_out");
    let waits = store.of("tairlock.wait", name);
    assert_eq!(recorded[0].span, Some(waits[2].0), "it is logged in its own span");
    drop((store, guard));
}

/// Returns the faults in the warnings of waits for `key`.
fn outages(key: &str) -> Vec<String> {
    let store = recorder::store();
    let events = store.recorded("a wait goes on during an outage", key);
    assert!(events.iter().all(|event| event.level == tracing::Level::WARN));
    events.iter().map(|event| event.fields["fault"].clone()).collect()
}

fn endless_wait_logs_each_outage_once(driver: &dyn Driver) {
    let (name, server) = (name(driver, "outage"), server());
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let (leader, client) = (client_at(driver, server.url()), client_at(driver, proxy.url()));
    let election = ElectionOptions::new(name);
    let term = leader.campaign(&election).expect("elected");
    let (sender, elected) = mpsc::channel();
    thread::spawn(move || sender.send(client.campaign(&election).map(drop)));
    for outage in 1..=2 {
        proxy.clear();
        assert!(
            proxy.wait_for("EVALSHA", 2, HANG_TIMEOUT),
            "the server has answered the candidate"
        );
        proxy.answer("EVALSHA", b"-LOADING the dataset\r\n");
        wait_until("a warning", || outages(name).len() >= outage);
        proxy.clear();
        assert!(proxy.wait_for("EVALSHA", 5, HANG_TIMEOUT), "the candidate goes on");
        proxy.allow("EVALSHA");
        assert_eq!(outages(name), vec!["LOADING the dataset"; outage]);
    }
    drop(term);
    elected.recv_timeout(HANG_TIMEOUT).expect("an end").expect("elected");
}

fn candidate_outlasts_an_absent_replica(driver: &dyn Driver) {
    recorder::listen();
    let name = name(driver, "absent");
    let deployment = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(deployment.primary().addr()).expect("a proxy");
    let confirm = Some(Confirm::replicas(1).timeout(Duration::from_millis(100)));
    let config = Config { confirm, ..Config::at(proxy.url()) };
    let client = driver.connect(&config).expect("a client");
    deployment.link(0).cut();
    let (sender, elected) = mpsc::channel();
    thread::spawn(move || sender.send(client.campaign(&ElectionOptions::new(name)).map(drop)));
    wait_until("a third attempt", || {
        assert!(elected.try_recv().is_err(), "the campaign has ended");
        proxy.count("WAIT 1 100") >= 3
    });
    deployment.link(0).mend();
    elected.recv_timeout(HANG_TIMEOUT).expect("an end").expect("elected");
    assert!(matches!(&outages(name)[..], [fault] if fault.contains("0 of 1 replicas")));
}

fn token_appears_in_no_event(driver: &dyn Driver) {
    let name = name(driver, "token");
    let client = client(driver, &TestServer::memory());
    let guard = take(&*client, &options(name).fenced());
    let token = String::from_utf8(guard.lease().token().as_bytes().to_vec()).expect("text");
    let secret = token.rsplit('/').next().expect("an end").to_owned();
    assert_eq!(secret.len(), 36, "{token}");
    _ = guard.release().expect("it is ours");
    wait_until("it is closed", || recorder::outcomes("tairlock.hold", name).len() == 1);
    let store = recorder::store();
    let spans = store.spans.iter().map(|span| &span.fields);
    let all = spans.chain(store.events.iter().map(|recorded| &recorded.fields));
    assert!(all.flat_map(|fields| fields.values()).all(|value| !value.contains(&secret)));
    assert!(!text().contains(&secret));
}

fn thousand_keys_share_a_metric_name(driver: &dyn Driver) {
    let name = name(driver, "cardinality");
    let client = client(driver, &TestServer::memory());
    let work = |key: usize| {
        let options =
            tairlock_tests::driver::LockOptions::new(format!("{name}:{key}:key")).named(name);
        _ = take(&*client, &options).release().expect("it is ours");
    };
    work(0);
    let one = series(name);
    assert!(one > 0);
    (1..1_000).for_each(work);
    assert_eq!(series(name), one, "a series per key");
    assert_eq!(acquires(name, "granted"), 1_000.0);
    assert!(!text().contains(&format!("{name}:")), "a key in a metric");
}

fn lock_without_name_is_unnamed(driver: &dyn Driver) {
    let key = name(driver, "nameless");
    let client = client(driver, &TestServer::memory());
    let before = acquires("unnamed", "granted");
    _ = take(&*client, &tairlock_tests::driver::LockOptions::new(key))
        .release()
        .expect("it is ours");
    assert!(acquires("unnamed", "granted") > before);
    assert_eq!(series(key), 0);
    let store = recorder::store();
    assert!(store.of("tairlock.hold", "unnamed").iter().any(|(_, span)| span.fields["key"] == key));
}

fn dropped_guard_is_recorded_as_released(driver: &dyn Driver) {
    let name = name(driver, "dropped");
    let client = client(driver, &TestServer::memory());
    drop(take(&*client, &options(name)));
    wait_until("it is released", || recorder::outcomes("tairlock.hold", name) == ["released"]);
    assert_eq!(count("tairlock_releases_total", name, &[("outcome", "released")]), 1.0);
    assert_eq!(count("tairlock_held", name, &[]), 0.0);
}

fn first_acquire_shows_described_metrics_at_zero(driver: &dyn Driver) {
    let name = name(driver, "zeros");
    let client = client(driver, &TestServer::memory());
    let _guard = take(&*client, &options(name));
    let (text, loss) =
        (text(), format!("tairlock_losses_total{{name=\"{name}\",reason=\"taken\"}} 0"));
    assert!(text.contains(&loss), "Prometheus sees the first loss as an increase: {text}");
    assert!(text.contains("# HELP tairlock_losses_total Leases"), "{text}");
}
