//! A server that admits no new connection: leases are renewed on the ones that work.

use std::{thread, time::Duration};

use tairlock::{Confirm, LossReason};
use tairlock_core::Lease;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::await_renewal,
    test_server::Endpoint,
};

use crate::{confirm::pair, for_each_driver, take};

for_each_driver!(
    hanging_connect_costs_no_lease,
    hanging_connects_to_a_quorum_cost_no_lease,
    broken_connection_costs_no_working_one,
    busy_caller_keeps_no_connection_from_renewals,
    confirmed_lease_outlives_refused_connections,
);

fn proxied() -> (Server, Proxy) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (server, proxy)
}

/// Returns a client whose timeouts are those of its leases. A reply that is late closes a connection for good here.
pub(super) fn patient_client(driver: &dyn Driver, at: Endpoint) -> Box<dyn TestClient> {
    let limit = Some(Duration::from_secs(10));
    let config = Config { polls: true, connect: limit, response: limit, ..Config::at(at) };
    driver.connect(&config).expect("a client")
}

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(6_000)
}

/// Waits for two renewals, because the first may have been under way.
#[track_caller]
fn assert_renewed(lease: &Lease) {
    (0..2).for_each(|_| await_renewal(lease));
}

fn hanging_connect_costs_no_lease(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let client = patient_client(driver, Endpoint::Url(proxy.url()));
    proxy.always("COMMAND", Fault::Swallow);
    proxy.delay(Duration::from_millis(10));
    await_renewal(take(&*client, &lock("k")).lease());
}

fn hanging_connects_to_a_quorum_cost_no_lease(driver: &dyn Driver) {
    let members = [proxied(), proxied(), proxied()];
    let urls = members.iter().map(|(_, proxy)| proxy.url()).collect();
    let client = patient_client(driver, Endpoint::Quorum(urls));
    members.iter().for_each(|(_, proxy)| proxy.always("COMMAND", Fault::Swallow));
    // Each member has a third of the time for a reply.
    await_renewal(take(&*client, &lock("k").ttl(15_000)).lease());
}

fn broken_connection_costs_no_working_one(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let client = patient_client(driver, Endpoint::Url(proxy.url()));
    let guard = take(&*client, &lock("k"));
    await_renewal(guard.lease());
    proxy.refuse(true);
    proxy.once("ZCARD", Fault::LoseRequest);
    assert!(client.waiters(b"other").is_err(), "the connection of the callers is gone");
    assert_renewed(guard.lease());
}

fn busy_caller_keeps_no_connection_from_renewals(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let client = patient_client(driver, Endpoint::Url(proxy.url()));
    proxy.refuse(true);
    proxy.delay(Duration::from_millis(10));
    let guard = take(&*client, &lock("k"));
    thread::scope(|scope| {
        let lease = guard.lease();
        let renewals = scope.spawn(|| assert_renewed(lease));
        while !renewals.is_finished() {
            _ = client.inspect(b"other");
        }
    });
}

fn confirmed_lease_outlives_refused_connections(driver: &dyn Driver) {
    let (_deployment, proxy) = pair(Server::redis7);
    let client = patient_client(driver, Endpoint::Url(proxy.url()));
    // The connection for plain renewals is open, and cannot wait for replicas.
    await_renewal(take(&*client, &lock("plain")).lease());
    let guard = take(&*client, &lock("k").confirm(Confirm::replicas(1)));
    proxy.refuse(true);
    assert_renewed(guard.lease());
}

#[test]
fn renewal_uses_a_connection_from_the_callers_pool() {
    let (_server, proxy) = proxied();
    let manager = redis::Client::open(proxy.url()).expect("a URL");
    let pool = r2d2::Pool::builder().max_size(2).test_on_check_out(false);
    let pool = pool.connection_timeout(HANG_TIMEOUT).build(manager).expect("a pool");
    let client = tairlock_sync::Client::builder().url(proxy.url()).pool(pool);
    let client = client.build().expect("a client");
    proxy.refuse(true);
    let ttl = Duration::from_secs(6);
    let guard = client.lock("k").ttl(ttl).acquire().expect("a free lock");
    assert_renewed(guard.lease());
}

/// The old primary still replies, and calls itself the primary.
#[test]
fn working_connection_to_a_former_primary_is_not_kept() {
    let [(_old, old), (_new, new), (_sentinel, sentinel)] = [proxied(), proxied(), proxied()];
    let name_primary = |primary: &Proxy| {
        let port = primary.port().to_string();
        let address = format!("*2\r\n$9\r\n127.0.0.1\r\n${}\r\n{port}\r\n", port.len());
        sentinel.allow("SENTINEL");
        sentinel.answer("SENTINEL", address.as_bytes());
    };
    name_primary(&old);
    let client =
        patient_client(&BlockingDriver, Endpoint::Sentinel("m".into(), vec![sentinel.url()]));
    let guard = take(&*client, &lock("k"));
    await_renewal(guard.lease());
    name_primary(&new);
    old.once("ZCARD", Fault::LoseRequest);
    _ = client.waiters(b"other");
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
}
