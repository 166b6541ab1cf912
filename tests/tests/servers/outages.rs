//! Tests of calls while the server is silent or gone: none takes longer than it may, and none costs the others.

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{BlockingDriver, Config, Driver, LockOptions},
    real_time::{await_renewal, wait_until},
};

use crate::{client_at, for_each_driver, take, try_client_at};

for_each_driver!(
    many_dropped_guards_are_all_released,
    callers_of_a_silent_server_do_not_queue,
    operations_survive_a_connection_that_died_idle,
    refused_connections_share_one_backoff,
    server_at_its_limit_of_clients_says_so,
    lease_outlives_the_limit_of_clients,
);

fn many_dropped_guards_are_all_released(driver: &dyn Driver) {
    const DROPPED: usize = 1_000;
    let server = Server::redis7().start().expect("a server");
    let client = driver.connect(&Config::patient(server.url())).expect("a client");
    let hold = |name: &str, count: usize| -> Vec<_> {
        // Beyond the end of the test: a key is gone because it was released.
        let options = |nth| LockOptions::new(format!("{name}{nth}")).ttl(600_000);
        (0..count).map(|nth| take(&*client, &options(nth))).collect()
    };
    let (kept, dropped) = (hold("kept", 20), hold("dropped", DROPPED));
    drop(dropped);
    let mut cli = server.cli();
    let mut keys = || redis::cmd("DBSIZE").query::<usize>(&mut cli).expect("DBSIZE");
    wait_until("only the kept keys are left", || keys() == kept.len());
    assert!(kept.iter().all(|guard| guard.lease().is_held()));
    assert!(client.close(), "all releases are acknowledged");
    assert_eq!(keys(), 0);
}

/// A loop over many guards would otherwise wait for a connect timeout at each one.
#[test]
fn blocking_drop_does_not_wait_after_a_failed_connect() {
    const CONNECT: Duration = Duration::from_secs(2);
    let server = Server::redis7().start().expect("a server");
    let config = Config { connect: Some(CONNECT), polls: true, ..Config::patient(server.url()) };
    let client = BlockingDriver.connect(&config).expect("a client");
    let guards = ["a", "b", "c"].map(|key| take(&*client, &LockOptions::new(key).ttl(600_000)));
    redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).exec(&mut server.cli()).expect("KILL");
    server.pause();
    client.try_acquire(&LockOptions::new("other")).map(drop).expect_err("the server is silent");
    // A busy machine can delay any one of them.
    let times = guards.map(|guard| {
        let began = Instant::now();
        drop(guard);
        began.elapsed()
    });
    assert!(times.iter().any(|it| *it < CONNECT / 2), "{times:?}");
}

/// Each may take its wait and one response timeout: 0.7 s. One after the other, they took 0.2 s each for connecting.
fn callers_of_a_silent_server_do_not_queue(driver: &dyn Driver) {
    const CALLERS: usize = 40;
    let server = Server::redis7().start().expect("a server");
    let (url, response) = (Some(server.url()), Some(Duration::from_millis(200)));
    let config = Config { url, response, ..Config::default() };
    let client = driver.connect(&config).expect("a client");
    drop(take(&*client, &LockOptions::new("warm").wait(30_000)));
    server.pause();
    let began = Instant::now();
    let callers: Vec<_> = (0..CALLERS)
        .map(|caller| {
            let client = client.another();
            thread::spawn(move || {
                let options = LockOptions::new(format!("k{caller}")).wait(500);
                assert!(client.acquire(&options).is_err(), "the server is silent");
                began.elapsed()
            })
        })
        .collect();
    let slowest = callers.into_iter().map(|caller| caller.join().expect("no panic")).max();
    server.resume();
    assert!(slowest.expect("callers") < Duration::from_secs(5), "{slowest:?}");
}

#[test]
fn silent_server_is_not_reported_as_a_small_pool() {
    let server = Server::redis7().start().expect("a server");
    let client = tairlock_sync::Client::builder()
        .url(server.url())
        .pool_size(1)
        .response_timeout(Duration::from_millis(200))
        .build()
        .expect("a client");
    server.pause();
    thread::scope(|scope| {
        for caller in 0..8 {
            let lock = client.lock(format!("k{caller}")).wait(Duration::from_millis(800));
            scope.spawn(move || {
                let error = lock.acquire().expect_err("the server is silent").to_string();
                assert!(!error.contains("pool_size"), "{error}");
            });
        }
    });
    server.resume();
}

fn operations_survive_a_connection_that_died_idle(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let client = driver.connect(&Config::patient(server.url())).expect("a client");
    let options = LockOptions::new("k").ttl(60_000);
    let kill = || {
        let mut kill = redis::cmd("CLIENT");
        kill.arg("KILL").arg("TYPE").arg("normal").arg("SKIPME").arg("yes");
        kill.exec(&mut server.cli()).expect("CLIENT KILL");
    };
    for _ in 0..3 {
        let guard = take(&*client, &options);
        kill();
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    let guard = take(&*client, &options);
    // Longer than a connection is trusted without a check.
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(600)), None);
    kill();
    let holder = client.force_release(b"k").expect("no fault");
    assert!(holder.is_some_and(|holder| holder.is_own()));
}

fn refused_connections_share_one_backoff(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    drop(take(&*client, &LockOptions::new("warm")));
    proxy.refuse(true);
    proxy.cut();
    let fail_together = |wait| {
        thread::scope(|scope| {
            for caller in 0..8 {
                let client = client.another();
                let options = LockOptions::new(format!("k{caller}")).wait(wait);
                scope.spawn(move || assert!(client.acquire(&options).is_err(), "it is gone"));
            }
        });
    };
    // Until a second failure proves an outage, all callers may connect at once. The scheduler decides how many do.
    fail_together(1_000);
    let (began, before) = (Instant::now(), proxy.refused());
    fail_together(2_000);
    let refused = proxy.refused() - before;
    // A pause is now 125 ms at least. An attempt has a second connection, which asks for the reason.
    let most = 2 * (began.elapsed().as_millis() as usize / 125 + 2);
    assert!((1..=most).contains(&refused), "{refused} connections, of {most} at most");
    proxy.refuse(false);
    take(&*client, &LockOptions::new("k").wait(HANG_TIMEOUT.as_millis() as u64));
}

/// Admits no further client. Open connections stay.
fn limit_clients(cli: &mut redis::Connection) {
    redis::cmd("CONFIG").arg("SET").arg("maxclients").arg(1).exec(cli).expect("CONFIG SET");
}

fn server_at_its_limit_of_clients_says_so(driver: &dyn Driver) {
    let server = Server::redis7().password("secret").start().expect("a server");
    let open = Server::redis7().start().expect("a server");
    for server in [&server, &open] {
        let mut cli = server.cli();
        limit_clients(&mut cli);
        let Err(error) = try_client_at(driver, server.url()) else { panic!("connected") };
        assert!(error.to_string().contains("max number of clients reached"), "{error}");
        assert!(error.is_transient(), "{error}");
    }
}

/// The callers' connection is open, and the server refuses another one for renewals.
fn lease_outlives_the_limit_of_clients(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let mut cli = server.cli();
    let client = client_at(driver, server.url());
    limit_clients(&mut cli);
    let ttl = Duration::from_millis(1_500);
    let guard = take(&*client, &LockOptions::new("k").ttl(1_500));
    assert_eq!(guard.lease().wait_lost(ttl * 2), None);
    // A renewal has the only connection, and a release at that moment is left to the background.
    await_renewal(guard.lease());
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}
