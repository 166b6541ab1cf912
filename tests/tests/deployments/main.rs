//! Tests on clusters, sentinels and quorums: slots, failovers, faults, and the commands that are sent.

mod advice;
mod announced;
mod by_default;
mod cluster;
mod confirm;
mod confirmation;
mod confirmed_values;
mod connected;
mod contention;
mod credentials;
mod degrading;
mod distance;
mod doctor;
mod early_wait;
mod eviction;
mod failover;
mod fixtures;
mod health;
mod hidden_replicas;
mod killed_primary;
mod late_replica;
mod lost_releases;
mod ordinary;
#[cfg(feature = "tls")]
mod own_server;
#[cfg(feature = "tls")]
mod panicking_map;
mod pem;
mod plain_url;
mod procedures;
mod queue;
mod quorum;
mod quorum_faults;
mod quorum_releases;
mod replaced_primary;
mod replica_visits;
mod replica_waits;
mod resharding;
mod round_trips;
mod sentinel;
mod server_identity;
#[cfg(feature = "tls")]
mod start_remedies;
mod starts;
mod startup;
mod switching_proxy;
mod tair_page;
#[cfg(feature = "http")]
mod tair_service;
#[cfg(feature = "tls")]
mod tls;
mod troubles;
mod wait_check;
mod wait_order;

use std::{fmt::Debug, time::Duration};

use tairlock::{BackendErrorKind, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Sentinels},
    driver::{Config, Driver, LockOptions, TestClient, TestGuard},
    server::Builder,
    test_server::Endpoint,
};

/// Makes a test of each function for an async driver and for the blocking one: the others differ in
/// nothing that a failover would show.
macro_rules! for_either_driver {
    ($($name:ident),* $(,)?) => {
        mod tokio {
            $(#[test] fn $name() {
                super::$name(&tairlock_tests::driver::TokioDriver::default());
            })*
        }
        mod blocking {
            $(#[test] fn $name() {
                super::$name(&tairlock_tests::driver::BlockingDriver::default());
            })*
        }
    };
}
use for_either_driver;

fn client_of(driver: &dyn Driver, at: Endpoint) -> Result<Box<dyn TestClient>, Error> {
    driver.connect(&Config::at(at))
}

/// Returns a client whose calls do not time out on a busy machine, for tests of exact outcomes.
fn patient(driver: &dyn Driver, at: Endpoint) -> Box<dyn TestClient> {
    let timeout = Some(Duration::from_secs(10));
    let config = Config { response: timeout, connect: timeout, ..Config::at(at) };
    driver.connect(&config).unwrap_or_else(|error| panic!("{error}"))
}

fn cluster_of(with: impl Fn() -> Builder) -> Cluster {
    Cluster::start(with).unwrap_or_else(|error| panic!("{error}"))
}

fn in_cluster(driver: &dyn Driver, cluster: &Cluster) -> Box<dyn TestClient> {
    client_of(driver, Endpoint::Cluster(cluster.urls())).unwrap_or_else(|error| panic!("{error}"))
}

fn under(driver: &dyn Driver, sentinels: &Sentinels) -> Box<dyn TestClient> {
    let at = Endpoint::Sentinel(sentinels.name().to_owned(), sentinels.urls());
    client_of(driver, at).unwrap_or_else(|error| panic!("{error}"))
}

fn send<T: redis::FromRedisValue>(server: &Server, line: &str) -> T {
    let words: Vec<_> = line.split_whitespace().collect();
    redis::cmd(words[0]).arg(&words[1..]).query(&mut server.cli()).expect(line)
}

/// Takes a lock that is free, or will be.
#[track_caller]
fn take(client: &dyn TestClient, options: &LockOptions) -> Box<dyn TestGuard> {
    client.acquire(options).unwrap_or_else(|error| panic!("a free lock: {error}"))
}

#[track_caller]
fn kind<T: Debug>(outcome: Result<T, Error>) -> BackendErrorKind {
    let error = outcome.expect_err("a fault");
    error.backend_error().unwrap_or_else(|| panic!("no fault: {error}")).kind()
}

/// Returns the number of clients whose listener is subscribed on `server`.
fn listeners(server: &Server) -> usize {
    let mut query = redis::cmd("PUBSUB");
    let channels: Vec<String> = query.arg("CHANNELS").query(&mut server.cli()).expect("PUBSUB");
    channels.iter().filter(|channel| channel.contains("tairlock")).count()
}

/// The next number.
#[expect(clippy::unnecessary_wraps, reason = "a change of a value may fail")]
fn add(value: &mut u64) -> Result<(), Error> {
    *value += 1;
    Ok(())
}

/// Appends a byte.
#[expect(clippy::unnecessary_wraps, reason = "a change of a value may fail")]
fn push(value: &mut Vec<u8>) -> Result<(), Error> {
    value.push(b'x');
    Ok(())
}

/// Some key that node number `at` serves.
fn key_at(cluster: &Cluster, at: usize) -> String {
    let mut keys = (0..).map(|number| format!("key{number}"));
    let found = keys.find(|key| {
        let third = usize::from(tairlock_core::key::slot::slot(key.as_bytes())) * 3 / 16_384;
        third == at
    });
    let key = found.expect("every node serves keys");
    assert_eq!(cluster.owner(key.as_bytes()).expect("an owner"), at, "{key}");
    key
}
