//! Tests of telemetry in a production service: spans and events by a subscriber of the tests' own, metrics as
//! Prometheus scrapes them. Every test has a lock name of its own, so that all can share one process.

mod acquire;
mod address;
mod alerts;
mod attribute;
mod cancellation;
mod documented;
mod drift;
mod lease;
#[cfg(feature = "http")]
mod log_crate;
mod login;
mod misuse;
mod once;
mod outages;
mod panics;
mod quorum;
mod recorder;
#[cfg(feature = "http")]
mod redirect;
mod runtime_end;
mod scrape;
#[cfg(feature = "http")]
mod server_errors;
mod updates;
mod user_pool;
mod variables;
mod writes;

use tairlock_tests::{
    HANG_TIMEOUT, Server,
    driver::{Config, Driver, LockOptions, TestClient, TestGuard},
    real_time::wait_until,
    test_server::TestServer,
};

/// Returns the name of a test's lock, which is also its key.
fn name(driver: &dyn Driver, test: &str) -> &'static str {
    format!("{}-{test}", driver.name()).leak()
}

fn options(name: &'static str) -> LockOptions {
    LockOptions::new(name).named(name)
}

/// Returns a client of the server at `url`, after the recorder is installed.
fn client_at(driver: &dyn Driver, url: String) -> Box<dyn TestClient> {
    recorder::listen();
    let config = Config { label: Some("till-7"), ..Config::at(url) };
    driver.connect(&config).expect("a client")
}

/// Returns a client of `test_server`, after the recorder is installed.
fn client(driver: &dyn Driver, test_server: &TestServer) -> Box<dyn TestClient> {
    recorder::listen();
    let config = Config { label: Some("till-7"), ..Config::default() };
    driver.client(test_server, &config).expect("a client")
}

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

/// Waits for a running period in this `field` of the record of replicas, and makes it an hour old.
fn skip_grace_period(primary: &Server, field: &str) {
    let script = "local record = redis.call('HGET', KEYS[1], ARGV[1]) or ''
        local head, tail = record:match('^(.* )%d+( %S+)$')
        return head and redis.call('HSET', KEYS[1], ARGV[1], head .. '3600000' .. tail)";
    let mut skip = redis::cmd("EVAL");
    skip.arg((script, 1, "tairlock:replicas", field));
    wait_until("a grace period", || {
        skip.query::<Option<u8>>(&mut primary.cli()).expect("EVAL").is_some()
    });
}

#[track_caller]
fn take(client: &dyn TestClient, options: &LockOptions) -> Box<dyn TestGuard> {
    client.acquire(options).unwrap_or_else(|error| panic!("a free lock: {error}"))
}
