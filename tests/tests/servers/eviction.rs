//! Tests of a server that can evict: it gets nothing that must last, a missing key is doubted after
//! an eviction, and nothing else stops.

use std::{fmt::Debug, thread, time::Duration};

use tairlock::{
    BackendErrorKind, CommandSet, Confirm, Error, Expiry, ReleaseOutcome, doctor::Severity,
};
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
    what_must_last_is_refused_from_the_first_call_until_the_repair,
    what_exists_is_still_replayed_written_and_renewed,
    evicted_lock_gets_no_second_holder,
    waiter_gets_no_evicted_lock,
    grant_that_has_waited_behind_a_fill_is_doubted,
    wait_outlasts_the_doubt,
    election_health_check_and_doctor_name_the_eviction,
    old_eviction_stops_no_new_client,
    old_evictions_of_shards_behind_a_proxy_stop_locks_once,
    nearly_full_server_is_asked_with_each_grant_and_no_release,
    value_that_expires_is_doubted_after_an_eviction,
    policy_counts_wherever_info_shows_it,
    server_that_hides_its_eviction_or_is_accepted_is_not_refused,
);

const LONG: u64 = 600_000;
const PERMIT: Part = Part::Permits { of: 2, count: 1 };
const HOUR: Duration = Duration::from_secs(3_600);

fn server(policy: &str) -> Server {
    let server = Server::redis7().maxmemory("16mb").config(["maxmemory-policy", policy]);
    server.start().expect("a server")
}

fn set(server: &Server, name: &str, value: &str) {
    redis::cmd("CONFIG").arg("SET").arg(name).arg(value).exec(&mut server.cli()).expect("CONFIG");
}

/// Returns a server that has evicted keys, and that has a megabyte left.
fn nearly_full() -> Server {
    let server = server("volatile-lru");
    server.evict_all();
    redis::cmd("SETRANGE").arg(("big", 12 << 20, "x")).exec(&mut server.cli()).expect("SETRANGE");
    let info: redis::InfoDict = redis::cmd("INFO").query(&mut server.cli()).expect("INFO");
    let used: u64 = info.get("used_memory").expect("a size");
    set(&server, "maxmemory", &(used + (1 << 20)).to_string());
    server
}

fn exists(server: &Server, key: &str) -> bool {
    redis::cmd("EXISTS").arg(key).query(&mut server.cli()).expect("EXISTS")
}

fn run(client: &dyn TestClient, key: &str, keep: Duration) -> Result<Option<Vec<u8>>, Error> {
    client.once(&OnceOptions { keep, ..OnceOptions::new(key) }, &mut |_| Ok(key.into()))
}

fn push(client: &dyn TestClient, options: &ValueOptions) -> Result<(), Error> {
    client.value(options).update_or(b"", &mut |value| {
        value.push(b'x');
        Ok(())
    })
}

fn expiring(key: &str) -> ValueOptions {
    ValueOptions::new(key).expire(HOUR)
}

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(LONG).wait(0)
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, cause: &str) {
    let error = result.expect_err("a refusal");
    let kind = error.backend_error().map(tairlock::BackendError::kind);
    let is_doubt = ["holder", "not have expired"].contains(&cause);
    let expected = if is_doubt { BackendErrorKind::OutOfMemory } else { BackendErrorKind::Config };
    assert_eq!(kind, Some(expected), "{error}");
    for words in [cause, "noeviction", "accept_eviction", "TAIRLOCK_ACCEPT_EVICTION"] {
        assert!(error.to_string().contains(words), "{error}");
    }
}

fn what_must_last_is_refused_from_the_first_call_until_the_repair(driver: &dyn Driver) {
    type Call = fn(&dyn TestClient, &str) -> Result<(), Error>;
    // Each call has the number of the two policies below that refuse it.
    let calls: [(usize, Call); 10] = [
        (2, |it, key| run(it, key, HOUR).map(drop)),
        (1, |it, key| run(it, key, Expiry::LONGEST).map(drop)),
        (1, |it, key| push(it, &ValueOptions::new(key))),
        (1, |it, key| it.value(&ValueOptions::new(key)).create(b"x").map(drop)),
        (1, |it, key| it.value(&ValueOptions::new(key)).overwrite(b"x").map(drop)),
        (1, |it, key| it.fenced_set(key.as_bytes(), b"x", 1)),
        (0, |it, key| push(it, &expiring(key))),
        (0, |it, key| it.value(&expiring(key)).create(b"x").map(drop)),
        (0, |it, key| it.value(&expiring(key)).overwrite(b"x").map(drop)),
        (0, |it, key| it.acquire(&lock(key).fenced()).map(drop)),
    ];
    for (rank, policy) in ["allkeys-lru", "volatile-lru"].into_iter().enumerate() {
        let server = server(policy);
        let config = Config { is_lazy: true, ..Config::patient(server.url()) };
        let mut refused = Vec::new();
        for (at, (refusals, call)) in calls.into_iter().enumerate() {
            let (client, key) = (driver.connect(&config).expect("a client"), format!("k{at}"));
            let result = call(&*client, &key);
            if refusals <= rank {
                result.unwrap_or_else(|error| panic!("{policy}, call {at}: {error}"));
                continue;
            }
            assert_refused(result, policy);
            assert!(!exists(&server, &key) && !exists(&server, &format!("{key}:tairlock:once")));
            refused.push(move || call(&*client, &key).is_ok());
        }
        set(&server, "maxmemory-policy", "noeviction");
        refused.iter().for_each(|passes| wait_until("a call after the repair", passes));
    }
}

fn what_exists_is_still_replayed_written_and_renewed(driver: &dyn Driver) {
    let server = server("noeviction");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let (guard, writer) =
        (take(&*client, &lock("k")), take(&*client, &lock("rw").part(Part::Write)));
    run(&*client, "job", HOUR).expect("a run");
    push(&*client, &ValueOptions::new("v")).expect("an update");
    client.fenced_set(b"f", b"x", 1).expect("a fenced write");
    let ended = client.once(&OnceOptions::new("begun"), &mut |_| {
        set(&server, "maxmemory-policy", "allkeys-lru");
        proxy.always("INFO stats", Fault::Answer(b"$17\r\nevicted_keys:99\r\n\r\n".to_vec()));
        Ok(b"done".to_vec())
    });
    assert_eq!(ended.expect("a run that has begun"), Some(b"done".to_vec()));
    wait_until("a refusal", || client.acquire(&lock("free")).is_err_and(|it| !it.is_busy()));
    assert_refused(client.acquire(&lock("other")).map(drop), "holder");
    writer.downgrade().expect("a downgrade");
    guard.extend(Duration::from_millis(LONG)).expect("a renewal");
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    let replayed = client.once(&OnceOptions::new("job"), &mut |_| Ok(b"again".to_vec()));
    assert_eq!(replayed.expect("a replay"), Some(b"job".to_vec()));
    push(&*client, &ValueOptions::new("v")).expect("an update of a stored value");
    client.value(&ValueOptions::new("v")).overwrite(b"y").expect("a write of a stored value");
    client.fenced_set(b"f", b"y", 2).expect("a write of a stored fenced value");
}

fn evicted_lock_gets_no_second_holder(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let unconfirmed = Config { confirm: Some(Confirm::none()), ..Config::patient(proxy.url()) };
    let stated = Config { command_set: CommandSet::Redis, ..unconfirmed.clone() };
    let rivals = [Config::patient(proxy.url()), unconfirmed, stated];
    let rivals = rivals.map(|it| driver.connect(&it).expect("a client"));
    let holder = patient_client_at(driver, server.url());
    let _guard = take(&*holder, &lock("k"));
    server.evict_all();
    let parts = [("r", Part::Read), ("w", Part::Write), ("s", PERMIT)];
    let parts = parts.map(|(key, part)| vec![lock(key).part(part)]);
    let plain = [vec![lock("k")], vec![lock("f").fenced()], vec![lock("a"), lock("b")]];
    for (client, loses_reply) in rivals.iter().flat_map(|it| [(it, false), (it, true)]) {
        for locks in plain.iter().chain(&parts) {
            let key = str::from_utf8(&locks[0].key).expect("text");
            if loses_reply {
                proxy.once("", Fault::SwallowAndCut);
            }
            let acquired = match &locks[..] {
                [one] => client.acquire(one).map(drop),
                all => client.acquire_all(all).map(drop),
            };
            assert_refused(acquired, "holder");
            wait_until("the releases", || !exists(&server, key) && !exists(&server, "b"));
        }
    }
}

/// A real eviction would also fill the server for a moment, whose own error would hide a grant.
fn waiter_gets_no_evicted_lock(driver: &dyn Driver) {
    for part in [lock("k").part, Part::Write, Part::Permits { of: 1, count: 1 }] {
        let server = server("volatile-lru");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let [holder, waiter] = [server.url(), proxy.url()].map(|it| patient_client_at(driver, it));
        let _guard = take(&*holder, &lock("k").part(part));
        thread::scope(|scope| {
            let waiting =
                scope.spawn(|| waiter.acquire(&lock("k").part(part).wait(4_000)).map(drop));
            wait_until("a waiter", || holder.waiters(b"k").is_ok_and(|count| count == 1));
            proxy.always("INFO stats", Fault::Answer(b"$17\r\nevicted_keys:99\r\n\r\n".to_vec()));
            redis::cmd("DEL").arg("k").exec(&mut server.cli()).expect("DEL");
            assert_refused(waiting.join().expect("no panic"), "holder");
        });
    }
}

/// With 20 GB free, an answer is trusted for a second, so this acquire asks nothing itself.
fn grant_that_has_waited_behind_a_fill_is_doubted(driver: &dyn Driver) {
    let server = server("volatile-lru");
    set(&server, "maxmemory", "20gb");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let mut keys = (0..).map(|at| format!("k{at}"));
    wait_until("a grant without a question", || {
        proxy.clear();
        take(&*client, &lock(&keys.next().expect("a key")));
        proxy.count("INFO stats") == 0
    });
    proxy.always("INFO stats", Fault::Answer(b"$17\r\nevicted_keys:99\r\n\r\n".to_vec()));
    redis::cmd("CLIENT").arg(("PAUSE", 2_500, "WRITE")).exec(&mut server.cli()).expect("a pause");
    assert_refused(client.acquire(&lock("late")).map(drop), "holder");
}

fn wait_outlasts_the_doubt(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let client = patient_client_at(driver, server.url());
    server.evict_all();
    let evicted = tairlock_core::time::now();
    take(&*client, &LockOptions::new("k").ttl(3_000).wait(LONG));
    assert!(tairlock_core::time::now().since(evicted) >= Duration::from_secs(3));
}

fn election_health_check_and_doctor_name_the_eviction(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let client = patient_client_at(driver, server.url());
    client.check_health(HANG_TIMEOUT).expect("locks work");
    let report = client.doctor().expect("a report");
    let finding = report.about("eviction").next().expect("a finding");
    let names = |words| finding.reason.contains(words);
    assert!(finding.severity == Severity::Critical && names("refuse runs"), "{report}");
    assert!(names("volatile-lru") && finding.remedy.contains("noeviction"), "{report}");
    server.evict_all();
    assert_refused(client.check_health(HANG_TIMEOUT), "holder");
    let election = ElectionOptions::new("e").wait(Duration::ZERO);
    assert_refused(client.campaign(&election).map(drop), "holder");
    set(&server, "maxmemory-policy", "noeviction");
    let report = patient_client_at(driver, server.url()).doctor().expect("a report");
    assert_eq!(report.about("eviction").chain(report.about("locks")).count(), 0, "{report}");
}

fn old_eviction_stops_no_new_client(driver: &dyn Driver) {
    let server = nearly_full();
    let connect = || patient_client_at(driver, server.url());
    connect().check_health(HANG_TIMEOUT).expect("a health check");
    let report = connect().doctor().expect("a report");
    assert_eq!(report.about("locks").count(), 0, "{report}");
    let began = tairlock_core::time::now();
    let holder = connect();
    let _guard = holder.try_acquire(&lock("k")).expect("no error").expect("a free lock");
    assert!(tairlock_core::time::now().since(began) >= Duration::from_secs(2), "after a watch");
    assert!(connect().try_acquire(&lock("k")).expect("no error").is_none());
    connect().acquire_all(&[lock("a"), lock("b")]).expect("several locks");

    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let watching = patient_client_at(driver, proxy.url());
    proxy.always("INFO stats", Fault::Answer(b"$17\r\nevicted_keys:99\r\n\r\n".to_vec()));
    assert_refused(watching.acquire(&lock("c")).map(drop), "holder");
}

fn old_evictions_of_shards_behind_a_proxy_stop_locks_once(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.always("CLIENT", Fault::Unknown);
    for count in [41, 17].into_iter().cycle().take(10_000) {
        let answer = format!("$17\r\nevicted_keys:{count}\r\n\r\n");
        proxy.once("INFO stats", Fault::Answer(answer.into()));
    }
    // A start takes one answer, whichever shard gives it.
    let client = patient_client_at(driver, proxy.url());
    assert_eq!(proxy.count("INFO stats"), 1);
    // Each call asks again, so a doubt would also stop the last one.
    for at in 0..5 {
        take(&*client, &lock(&format!("early{at}")).ttl(2_000).wait(30_000));
    }
    let last = client.acquire(&lock("last").ttl(2_000)).map(drop);
    assert!(last.is_ok() && (4..10_000).contains(&proxy.count("INFO stats")), "{last:?}");
}

fn nearly_full_server_is_asked_with_each_grant_and_no_release(driver: &dyn Driver) {
    let server = nearly_full();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let config = Config { polls: true, ..Config::patient(proxy.url()) };
    let client = driver.connect(&config).expect("a client");
    _ = take(&*client, &lock("first")).release().expect("a release");
    proxy.once("INFO stats", Fault::Answer(b"-ERR something odd\r\n".to_vec()));
    let mut keys = (0..).map(|at| format!("k{at}"));
    // A release asks too if a second has passed, as it may on a busy machine.
    wait_until("two round trips with one question", || {
        proxy.clear();
        _ = take(&*client, &lock(&keys.next().expect("a key"))).release().expect("a release");
        assert!(proxy.count("INFO stats") > 0);
        (proxy.round_trips(), proxy.count("INFO stats")) == (2, 1)
    });
}

fn value_that_expires_is_doubted_after_an_eviction(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let client = patient_client_at(driver, server.url());
    push(&*client, &expiring("cart")).expect("nothing has been evicted");
    server.evict_all();
    assert_refused(push(&*client, &expiring("cart")), "not have expired");
    assert_refused(client.value(&expiring("cart")).create(b"x"), "not have expired");
    push(&*client, &ValueOptions::new("stock")).expect("a value without an expiry");
    let brief = expiring("token").expire(Duration::from_secs(1));
    wait_until("the end of the doubt", || push(&*client, &brief).is_ok());
    client.value(&expiring("cart")).overwrite(b"a").expect("a value that the program states");
    push(&*client, &expiring("cart")).expect("an update of the restored value");
}

#[test]
fn only_an_update_that_creates_a_lasting_value_is_refused() {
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
    assert_refused(add(), "must last");
    let [one, other] = ["c", "d"].map(|key| client.versioned::<u64>(key));
    let missing = one.update(|_| Ok::<_, Error>(()));
    assert!(matches!(missing, Err(Error::NotFound { .. })), "{missing:?}");
    one.update_option(|_| Ok::<_, Error>(())).expect("an update that creates nothing");
    assert_refused(one.update_option(|it| Ok::<_, Error>(it.replace(1))), "must last");
    let optional = tairlock_sync::Values::new(vec![one.optional(), other.optional()]);
    optional.update(|_| Ok::<_, Error>(())).expect("an update that creates nothing");
    for at in 0..2 {
        assert_refused(optional.update(|all| Ok::<_, Error>(all[at].replace(1))), "must last");
    }
    let both = tairlock_sync::Values::new(vec![one, other]);
    let missing = both.update(|_| Ok::<_, Error>(()));
    assert!(matches!(missing, Err(Error::NotFound { .. })), "{missing:?}");
    set(&server, "maxmemory-policy", "noeviction");
    wait_until("an update after the repair", || add().is_ok());
    assert_eq!(add().expect("a further update"), 2);
}

fn policy_counts_wherever_info_shows_it(driver: &dyn Driver) {
    let server = server("volatile-lru");
    let section = |text: &str| Fault::Answer(format!("${}\r\n{text}\r\n", text.len()).into());
    for (command, fault, policy) in [
        ("CLIENT", Fault::Unknown, "volatile-lru"),
        ("INFO stats", section("# Stats\r\n"), "volatile-lru"),
        ("INFO memory", section("maxmemory_policy:optimistic-volatile\r\n"), "optimistic-volatile"),
    ] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        proxy.always(command, fault);
        assert_refused(run(&*patient_client_at(driver, proxy.url()), "job", HOUR), policy);
    }
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (0..2).for_each(|_| proxy.once("COMMAND", Fault::LoseRequest));
    assert_refused(run(&*patient_client_at(driver, proxy.url()), "job", HOUR), "volatile-lru");
    let (command_set, confirm) = (CommandSet::Redis, Some(Confirm::none()));
    let stated = Config { command_set, confirm, ..Config::patient(server.url()) };
    assert_refused(run(&*driver.connect(&stated).expect("a client"), "job", HOUR), "volatile-lru");
}

fn server_that_hides_its_eviction_or_is_accepted_is_not_refused(driver: &dyn Driver) {
    let server = server("allkeys-lru");
    let denied = Fault::Answer(b"-NOPERM no permissions\r\n".to_vec());
    let faults = [None, Some(denied), Some(Fault::Unknown), Some(Fault::LoseRequest)];
    for (at, fault) in faults.into_iter().enumerate() {
        for command_set in [CommandSet::Detect, CommandSet::Redis] {
            let proxy = Proxy::start(server.addr()).expect("a proxy");
            let accepts_eviction = fault.is_none();
            let config = Config { accepts_eviction, command_set, ..Config::patient(proxy.url()) };
            if let Some(fault) = &fault {
                proxy.always("INFO", fault.clone());
            }
            let (client, key) =
                (driver.connect(&config).expect("a client"), format!("{command_set:?}{at}"));
            run(&*client, &key, HOUR).expect("a run");
            push(&*client, &ValueOptions::new(format!("{key}:v"))).expect("an update");
            assert!(!accepts_eviction || proxy.count("INFO stats") == 0);
        }
    }
}
