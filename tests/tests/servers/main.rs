//! Tests on real servers beyond conformance: the commands that are sent, and the errors of faults.

mod acl_example;
mod admission;
mod auto_pipeline;
mod cancel_safety;
mod claims;
mod coalescing;
mod commands;
mod confirm;
mod connect;
mod contention;
mod detection;
mod disruption;
#[cfg(feature = "tokio")]
mod elections;
mod errors;
mod eviction;
mod executor;
#[cfg(feature = "tokio")]
mod exits;
mod fairness;
mod fences;
mod hand_over;
mod host_names;
mod hosted;
mod limits;
mod listing;
mod lost_replies;
mod migration;
mod moved_to_tair;
mod moving;
#[cfg(feature = "tokio")]
mod not_acquired;
mod outages;
mod own_words;
#[cfg(feature = "tokio")]
mod paused_holder;
mod permissions;
mod push;
mod real_time;
mod recovery;
#[cfg(feature = "tokio")]
#[cfg(feature = "tokio")]
mod reference;
mod regressions;
mod renewal;
mod script_time;
#[cfg(feature = "tokio")]
mod subscriber;
mod transactions;
mod turns;
#[cfg(feature = "tokio")]
mod updates;
mod user_pool;
mod user_pool_shortage;
mod values;
mod watch;

use tairlock::Error;
use tairlock_tests::{
    HANG_TIMEOUT, LONG_TIMEOUT,
    driver::{Config, Driver, LockOptions, TestClient, TestGuard},
    for_each_driver,
};

/// A client of the server at `url`, with the default timeouts.
fn client_at(driver: &dyn Driver, url: impl Into<String>) -> Box<dyn TestClient> {
    try_client_at(driver, url).unwrap_or_else(|error| panic!("connecting: {error}"))
}

/// A client with long timeouts, for a test in which no reply is lost.
fn patient_client_at(driver: &dyn Driver, url: impl Into<String>) -> Box<dyn TestClient> {
    let limit = Some(LONG_TIMEOUT);
    let config = Config { connect: limit, response: limit, ..Config::at(url.into()) };
    driver.connect(&config).expect("a client")
}

/// A client that opens no listener. So no command watches its leases.
fn polling_client_at(driver: &dyn Driver, url: String) -> Box<dyn TestClient> {
    let config = Config { polls: true, ..Config::at(url) };
    driver.connect(&config).expect("a client")
}

fn try_client_at(
    driver: &dyn Driver,
    url: impl Into<String>,
) -> Result<Box<dyn TestClient>, Error> {
    driver.connect(&Config::at(url.into()))
}

/// Takes a lock that is free.
#[track_caller]
fn take(client: &dyn TestClient, options: &LockOptions) -> Box<dyn TestGuard> {
    client.acquire(options).unwrap_or_else(|error| panic!("a free lock: {error}"))
}

/// The error of a lock that cannot be had, which is not that it is busy.
#[track_caller]
fn refusal(client: &dyn TestClient, options: &LockOptions) -> Error {
    match client.try_acquire(options) {
        Err(error) => {
            assert!(!error.is_busy(), "a fault is never busy: {error}");
            error
        }
        Ok(Some(_)) => panic!("granted"),
        Ok(None) => panic!("a fault was reported as busy"),
    }
}
