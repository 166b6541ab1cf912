//! Tests of a server that evicts: a missing key proves nothing there, and nothing else stops.

use std::{fmt::Debug, thread, time::Duration};

use tairlock::{BackendErrorKind, Confirm, Error, ReleaseOutcome, doctor::Severity};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{
        Config, Driver, ElectionOptions, LockOptions, OnceOptions, Part, TestClient, ValueOptions,
    },
    proxy::Fault,
    real_time::wait_until,
};

use crate::{for_each_driver, patient_client_at, take};

for_each_driver!(
    evicted_lock_gets_no_second_holder,
    waiter_gets_no_evicted_lock,
    election_health_check_and_doctor_name_the_eviction,
    question_joins_each_pipeline_and_outlasts_an_odd_error,
    grants_resume_after_a_ttl_and_runs_after_the_repair,
    held_locks_and_stored_results_outlast_the_eviction_of_others,
    default_replaces_no_evicted_value,
    volatile_policy_stops_only_the_default_of_a_value_that_expires,
    server_that_hides_its_eviction_or_is_accepted_is_not_refused,
);

const LONG: u64 = 600_000;
const PERMIT: Part = Part::Permits { of: 2, count: 1 };

fn server(policy: &str) -> Server {
    let server = Server::redis7().maxmemory("100mb").config(["maxmemory-policy", policy]);
    server.start().expect("a server")
}

fn set(server: &Server, name: &str, value: &str) {
    redis::cmd("CONFIG").arg("SET").arg(name).arg(value).exec(&mut server.cli()).expect("CONFIG");
}

fn exists(server: &Server, key: &str) -> bool {
    redis::cmd("EXISTS").arg(key).query(&mut server.cli()).expect("EXISTS")
}

fn run(client: &dyn TestClient, key: &str, result: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let options = OnceOptions { ttl: Some(Duration::from_secs(2)), ..OnceOptions::new(key) };
    client.once(&options, &mut |_| Ok(result.to_vec()))
}

fn push(client: &dyn TestClient, key: &str) -> Result<(), Error> {
    client.value(&ValueOptions::new(key)).update_or(b"", &mut |value| {
        value.push(b'x');
        Ok(())
    })
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, cause: &str) {
    let error = result.expect_err("a refusal");
    let kind = error.backend_error().map(tairlock::BackendError::kind);
    assert_eq!(kind, Some(BackendErrorKind::OutOfMemory), "{error}");
    for words in [cause, "noeviction", "accept_eviction", "TAIRLOCK_ACCEPT_EVICTION"] {
        assert!(error.to_string().contains(words), "{error}");
    }
}

fn await_grants(client: &dyn TestClient) {
    wait_until("a grant", || client.acquire(&LockOptions::new("free").ttl(2_000)).is_ok());
}

fn evicted_lock_gets_no_second_holder(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let lock = |key| LockOptions::new(key).ttl(LONG).wait(LONG);
    let unconfirmed = Config { confirm: Some(Confirm::none()), ..Config::patient(server.url()) };
    let unconfirmed = driver.connect(&unconfirmed).expect("a client");
    let earlier = patient_client_at(driver, server.url());
    let holder = patient_client_at(driver, server.url());
    let _guard = take(&*holder, &lock("k"));
    server.evict_all("volatile-lru");
    for client in [earlier, unconfirmed, patient_client_at(driver, server.url())] {
        assert_refused(client.acquire(&lock("k")).map(drop), "holder");
        assert_refused(client.acquire(&lock("k").fenced()).map(drop), "holder");
        assert_refused(client.acquire_all(&[lock("a"), lock("b")]).map(drop), "holder");
        for (key, part) in [("r", Part::Read), ("w", Part::Write), ("s", PERMIT)] {
            assert_refused(client.acquire(&lock(key).part(part)).map(drop), "holder");
        }
        let keys = ["k", "a", "b", "r", "w", "s"];
        wait_until("the releases", || !keys.iter().any(|key| exists(&server, key)));
    }
}

fn waiter_gets_no_evicted_lock(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let lock = LockOptions::new("k").ttl(LONG).wait(LONG);
    let [holder, waiter] = [(); 2].map(|()| patient_client_at(driver, server.url()));
    let _guard = take(&*holder, &lock);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(&lock).map(drop));
        wait_until("a waiter", || holder.waiters(b"k").is_ok_and(|count| count == 1));
        server.evict_all("volatile-lru");
        let error = waiting.join().expect("no panic").expect_err("a refusal");
        // For a moment, the server is really full.
        let kind = error.backend_error().map(tairlock::BackendError::kind);
        assert_eq!(kind, Some(BackendErrorKind::OutOfMemory), "{error}");
    });
}

fn election_health_check_and_doctor_name_the_eviction(driver: &dyn Driver) {
    let server = server("noeviction");
    server.evict_all("volatile-lru");
    let connect = || patient_client_at(driver, server.url());
    let election = ElectionOptions::new("e").wait(Duration::ZERO);
    assert_refused(connect().campaign(&election).map(drop), "holder");
    assert_refused(connect().check_health(HANG_TIMEOUT), "holder");
    let report = connect().doctor().expect("a report");
    let finding = report.about("eviction").next().expect("a finding");
    assert!(
        finding.severity == Severity::Critical && finding.reason.contains("refuse"),
        "{report}"
    );
    set(&server, "maxmemory-policy", "noeviction");
    connect().check_health(HANG_TIMEOUT).expect("a repaired server");
    let report = connect().doctor().expect("a report");
    assert_eq!(report.about("eviction").chain(report.about("locks")).count(), 0, "{report}");
}

fn question_joins_each_pipeline_and_outlasts_an_odd_error(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let config = Config { polls: true, ..Config::patient(proxy.url()) };
    let client = driver.connect(&config).expect("a client");
    let lock = |key| LockOptions::new(key).ttl(LONG);
    proxy.once("INFO stats", Fault::Answer(b"-ERR something odd\r\n".to_vec()));
    let _first = take(&*client, &lock("a"));
    proxy.clear();
    let _second = take(&*client, &lock("b"));
    assert_eq!((proxy.round_trips(), proxy.count("INFO stats")), (1, 1));
    server.evict_all("volatile-lru");
    assert_refused(client.acquire(&lock("a")).map(drop), "holder");
}

fn grants_resume_after_a_ttl_and_runs_after_the_repair(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let client = patient_client_at(driver, server.url());
    run(&*client, "job", b"first").expect("nothing has been evicted");
    server.evict_all("volatile-lru");
    await_grants(&*client);
    assert_refused(run(&*client, "job", b"second"), "record");
    assert!(!exists(&server, "job:tairlock:once"));
    push(&*client, "v").expect("this policy evicts no value without an expiry");
    set(&server, "maxmemory-policy", "noeviction");
    assert_eq!(run(&*client, "next", b"done").expect("a run"), Some(b"done".to_vec()));
    take(&*patient_client_at(driver, server.url()), &LockOptions::new("k").ttl(LONG));
}

fn held_locks_and_stored_results_outlast_the_eviction_of_others(driver: &dyn Driver) {
    let server = server("noeviction");
    server.evict_all("allkeys-lru");
    set(&server, "maxmemory-policy", "noeviction");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(LONG));
    let writer = take(&*client, &LockOptions::new("rw").ttl(LONG).part(Part::Write));
    run(&*client, "job", b"first").expect("a run");
    push(&*client, "v").expect("an update");
    set(&server, "maxmemory-policy", "allkeys-lru");
    let mut keys = (0..).map(|at| format!("new{at}"));
    wait_until("a refusal", || keys.next().is_some_and(|key| push(&*client, &key).is_err()));
    // Another number of evictions counts as a new one.
    proxy.always("INFO stats", Fault::Answer(b"$17\r\nevicted_keys:99\r\n\r\n".to_vec()));
    assert_refused(client.acquire(&LockOptions::new("free").ttl(LONG)).map(drop), "holder");
    writer.downgrade().expect("a downgrade");
    guard.extend(Duration::from_millis(LONG)).expect("a renewal");
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    assert_eq!(run(&*client, "job", b"second").expect("a replay"), Some(b"first".to_vec()));
    push(&*client, "v").expect("an update of a stored value");
}

fn volatile_policy_stops_only_the_default_of_a_value_that_expires(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let client = patient_client_at(driver, server.url());
    let expiry = tairlock::Expiry::After(Duration::from_millis(LONG));
    let cart = client.value(&ValueOptions { expiry, ..ValueOptions::new("cart") });
    let add = || {
        cart.update_or(b"", &mut |items| {
            items.push(b'x');
            Ok(())
        })
    };
    add().expect("nothing has been evicted");
    server.evict_all("volatile-lru");
    assert_refused(add(), "default");
    push(&*client, "stock").expect("a value without an expiry");
}

fn default_replaces_no_evicted_value(driver: &dyn Driver) {
    let server = server("allkeys-lru");
    let client = patient_client_at(driver, server.url());
    push(&*client, "v").expect("nothing has been evicted");
    let idle = patient_client_at(driver, server.url());
    server.evict_all("allkeys-lru");
    assert_refused(push(&*client, "v"), "default");
    assert_refused(push(&*idle, "v"), "default");
    assert_refused(push(&*client, "w"), "default");
    assert!(!exists(&server, "v"));
    let restored = patient_client_at(driver, server.url()).value(&ValueOptions::new("v"));
    restored.create(b"a").expect("a value that the program states");
    push(&*client, "v").expect("an update of the restored value");
    assert_eq!(restored.read().expect("a read").expect("a value").value, b"ax");
    set(&server, "maxmemory-policy", "noeviction");
    push(&*client, "w").expect("an update after the repair");
}

#[test]
fn default_replaces_no_evicted_value_among_several() {
    let server = server("allkeys-lru");
    let builder = tairlock_sync::Client::builder().url(server.url());
    let client = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
    let client = client.expect("a client");
    let values = ["a", "b"].map(|key| client.versioned::<u64>(key).default(0));
    let values = tairlock_sync::Values::new(Vec::from(values));
    let add = || {
        values.update(|all| {
            all[0] += 1;
            all[1] += 1;
            Ok::<_, Error>(all[0])
        })
    };
    assert_eq!(add().expect("nothing has been evicted"), 1);
    server.evict_all("allkeys-lru");
    assert_refused(add(), "default");
    set(&server, "maxmemory-policy", "noeviction");
    assert_eq!(add().expect("an update after the repair"), 1);
}

fn server_that_hides_its_eviction_or_is_accepted_is_not_refused(driver: &dyn Driver) {
    let server = server("noeviction");
    server.evict_all("allkeys-lru");
    let denied = Fault::Answer(b"-NOPERM no permissions\r\n".to_vec());
    let faults = [None, Some(denied), Some(Fault::Unknown), Some(Fault::LoseRequest)];
    for (at, fault) in faults.into_iter().enumerate() {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let config = Config { accepts_eviction: fault.is_none(), ..Config::patient(proxy.url()) };
        if let Some(fault) = fault {
            proxy.always("INFO", fault);
        }
        let client = driver.connect(&config).expect("a client");
        run(&*client, &format!("job{at}"), b"done").expect("a run");
        push(&*client, &format!("v{at}")).expect("an update");
        assert!(!config.accepts_eviction || proxy.count("INFO stats") == 0);
    }
}
