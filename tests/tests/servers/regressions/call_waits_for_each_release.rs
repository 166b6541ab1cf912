//! A slow server: the releases of a call that fails, or of several guards, do not add a response timeout each.

use std::time::{Duration, Instant};

use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{BlockingDriver, Config, Driver, LockOptions, Part, TestClient},
    proxy::Fault,
    test_server::Endpoint,
};

use crate::{commands::round_trips, for_each_driver, take};

for_each_driver!(
    slow_failure_of_several_locks_awaits_no_release,
    failed_downgrade_awaits_no_release
);

/// Returns a client with this response timeout. The server knows its scripts.
fn proxied(driver: &dyn Driver, response: Duration) -> (Server, Proxy, Box<dyn TestClient>) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let endpoint = Some(Endpoint::Url(proxy.url()));
    let config = Config { endpoint, polls: true, response: Some(response), ..Config::default() };
    let client = driver.connect(&config).expect("a client");
    _ = take(&*client, &lock("warm")).release().expect("a release");
    (server, proxy, client)
}

fn lock(key: &str) -> LockOptions {
    LockOptions { ttl: HANG_TIMEOUT * 6, ..LockOptions::new(key).wait(0) }
}

#[test]
fn dropped_guards_share_one_round_trip() {
    let (_server, proxy, client) = proxied(&BlockingDriver, HANG_TIMEOUT);
    let guards = client.acquire_all(&["a", "b", "c"].map(lock)).expect("free locks");
    proxy.clear();
    drop(guards);
    assert_eq!((proxy.script_calls(), round_trips(&BlockingDriver, &proxy)), (3, 1));
}

#[test]
fn distant_server_has_released_the_locks_of_a_failed_call() {
    let (server, proxy, client) = proxied(&BlockingDriver, HANG_TIMEOUT);
    redis::cmd("SET").arg("b").arg("other").exec(&mut server.cli()).expect("SET");
    proxy.delay(Duration::from_millis(120));
    assert!(client.acquire_all(&["a", "b"].map(lock)).is_err_and(|error| error.is_busy()));
    drop(client.acquire(&lock("a")).expect("a free lock"));
}

fn slow_failure_of_several_locks_awaits_no_release(driver: &dyn Driver) {
    let response = Duration::from_secs(6);
    let (server, proxy, client) = proxied(driver, response);
    redis::cmd("SET").arg("b").arg("other").exec(&mut server.cli()).expect("SET");
    proxy.once("SET", Fault::Delay(response * 3 / 5));
    proxy.always("EVALSHA", Fault::Swallow);
    let began = Instant::now();
    let error = client.acquire_all(&["a", "b"].map(lock)).err().expect("a busy lock");
    assert!(error.is_busy() && began.elapsed() < response, "{error}");
    assert!(proxy.wait_for("EVALSHA", 2, HANG_TIMEOUT), "the first lock is released");
    proxy.heal();
    proxy.cut();
}

fn failed_downgrade_awaits_no_release(driver: &dyn Driver) {
    let (_server, proxy, client) = proxied(driver, HANG_TIMEOUT);
    let writer = take(&*client, &lock("k").part(Part::Write).fixed());
    proxy.clear();
    proxy.once("EVALSHA", Fault::Answer(b"-OOM refused\r\n".to_vec()));
    proxy.once("EVALSHA", Fault::Swallow);
    let began = Instant::now();
    assert!(writer.downgrade().is_err() && began.elapsed() < HANG_TIMEOUT);
    assert!(proxy.wait_for("EVALSHA", 2, HANG_TIMEOUT), "the lock is released");
    proxy.cut();
}
