//! A `WAIT` in the pipeline of a write confirms only what has run before it on its connection.

use std::time::Duration;

use redis::cmd;
use tairlock::{CommandSet, Confirm, Error};
use tairlock_core::key::slot::slot;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Cluster, Replicated},
    driver::{Config, Driver, LockOptions, Part, TestClient, ValueOptions},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
    targets::tair,
    test_server::Endpoint,
};

use crate::{connected, for_either_driver, key_at, take};

for_either_driver!(
    write_that_is_repeated_with_its_script_waits_again,
    follow_up_on_a_moved_hash_waits_again,
    token_that_is_found_after_a_reconnect_waits_again,
    claim_has_a_write_to_wait_for,
    redirected_write_waits_on_its_new_node,
    replica_beyond_the_count_must_acknowledge_too,
    first_write_without_a_replica_needs_the_sentinels,
    lagging_replica_stops_early_waits_until_it_is_back,
    conflict_with_a_follow_up_stops_early_waits_too,
    short_wait_has_no_time_for_an_early_one,
    proxy_gets_a_separate_wait,
);

const TIMEOUT: Duration = Duration::from_millis(80);
const ONE: Confirm = Confirm::replicas(1).timeout(TIMEOUT);
const EARLY: &str = "WAIT 1 10";

fn config(at: Endpoint) -> Config {
    Config { confirm: Some(ONE), confirms_writes: true, ..Config::patient(at) }
}

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(600_000).wait(600_000)
}

/// Returns a value that gives up soon after its first write.
fn value(key: &str) -> ValueOptions {
    ValueOptions { timeout: TIMEOUT, ..ValueOptions::new(key) }
}

#[track_caller]
fn assert_not_replicated(client: &dyn TestClient, lock: &LockOptions) {
    let granted = client.acquire(lock).map(drop);
    assert!(matches!(granted, Err(Error::NotReplicated { .. })), "{lock:?}: {granted:?}");
}

/// A primary with one replica, and its client behind a proxy.
struct Pair {
    client: Box<dyn TestClient>,
    proxy: Proxy,
    servers: Replicated,
}

impl Pair {
    fn start(driver: &dyn Driver, with: impl Fn() -> Builder) -> Self {
        let servers = Replicated::start(with, 1).expect("servers");
        let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
        let client = driver.connect(&config(Endpoint::Url(proxy.url())));
        Self { client: client.expect("a client"), proxy, servers }
    }

    /// Stalls a replica that has just confirmed a write and has all others. A `WAIT` that follows no
    /// further write then succeeds at once.
    fn stall(&self) {
        self.servers.link(0).mend();
        _ = take(&*self.client, &lock("earlier").confirm(ONE.timeout(HANG_TIMEOUT))).release();
        self.servers.await_sync().expect("in sync");
        self.servers.link(0).stall();
        self.proxy.clear();
    }

    #[track_caller]
    fn assert_early_waits(&self, count: usize) {
        assert_eq!(self.proxy.count(EARLY), count, "{:?}", self.proxy.texts());
    }
}

fn write_that_is_repeated_with_its_script_waits_again(driver: &dyn Driver) {
    for server in [Server::redis7, Server::valkey9] {
        let pair = Pair::start(driver, server);
        cmd("SCRIPT").arg("FLUSH").exec(&mut pair.servers.primary().cli()).expect("a flush");
        pair.stall();
        assert_not_replicated(&*pair.client, &lock("k").fenced());
        pair.assert_early_waits(1);

        pair.stall();
        let created = pair.client.value(&value("v")).create(b"1");
        assert!(matches!(created, Err(Error::MaybeCommitted { .. })), "{created:?}");
        pair.assert_early_waits(1);
        assert_ne!(pair.proxy.count("EVAL"), 0, "the script was missing");
    }
}

fn follow_up_on_a_moved_hash_waits_again(driver: &dyn Driver) {
    // On Redis 7.0, a `WAIT` behind a read waits for the stalled replica too, and would hide a fault.
    let pair = Pair::start(driver, || tair(Server::valkey9()));
    let config = config(Endpoint::Url(pair.proxy.url()));
    let config = Config { confirm: None, ..config };
    // The second client loads the scripts, so that the follow-up is the only further round trip.
    for command_set in [CommandSet::Scripts, CommandSet::Detect] {
        let client = driver.connect(&Config { command_set, ..config.clone() });
        client.expect("a client").value(&ValueOptions::new("v")).overwrite(b"1").expect("a hash");
    }
    pair.stall();
    let written = pair.client.value(&value("v")).overwrite(b"2");
    assert!(matches!(written, Err(Error::MaybeCommitted { .. })), "{written:?}");
    pair.assert_early_waits(1);
}

fn token_that_is_found_after_a_reconnect_waits_again(driver: &dyn Driver) {
    let pair = Pair::start(driver, Server::valkey9);
    pair.stall();
    pair.proxy.once("SET k", Fault::SwallowAndCut);
    assert_not_replicated(&*pair.client, &lock("k"));
    // The second one follows an attempt that has only read the token.
    pair.assert_early_waits(2);
    // A new connection writes in its probes, but one from the pool would have nothing to wait for.
    assert_eq!(pair.proxy.count("EVALSHA"), 1, "no renewal in {:?}", pair.proxy.texts());
}

fn claim_has_a_write_to_wait_for(driver: &dyn Driver) {
    let pair = Pair::start(driver, Server::valkey9);
    let holder = crate::patient(driver, Endpoint::Url(pair.servers.primary().url()));
    let permit = lock("permit").part(Part::Permits { of: 1, count: 1 });
    for lock in [lock("plain"), lock("fenced").fenced(), lock("writer").part(Part::Write), permit] {
        pair.servers.link(0).mend();
        let guard = take(&*holder, &lock);
        std::thread::scope(|scope| {
            scope.spawn(|| assert_not_replicated(&*pair.client, &lock));
            wait_until("a waiter", || holder.waiters(&lock.key).expect("a count") == 1);
            pair.stall();
            _ = guard.release().expect("a release");
        });
    }
}

fn redirected_write_waits_on_its_new_node(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let client = driver.connect(&config(Endpoint::Cluster(cluster.urls())));
    let (client, key) = (client.expect("a client"), key_at(&cluster, 0));
    _ = take(&*client, &lock(&key).confirm(ONE.timeout(HANG_TIMEOUT))).release();
    cluster.begin_move(slot(key.as_bytes()), 1).expect("a moving slot");
    // The replica of node 1.
    cluster.nodes()[4].pause();
    assert_not_replicated(&*client, &lock(&key));
    assert_eq!([0, 1].map(|at| cluster.proxies()[at].count(EARLY)), [1, 1]);
    cluster.nodes()[4].resume();
}

/// Sentinels may promote any replica that is connected.
fn replica_beyond_the_count_must_acknowledge_too(driver: &dyn Driver) {
    let deployment = connected::deployment();
    let at = Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
    let confirm = Some(Confirm::connected_of(1).timeout(TIMEOUT * 4));
    let client = driver.connect(&Config { confirm, ..config(at) });
    let client = client.expect("a client");
    let unconfirmed = crate::patient(driver, Endpoint::Url(deployment.servers()[0].url()));
    unconfirmed.value(&ValueOptions::new("loads the script")).create(b"1").expect("a value");
    deployment.servers()[2].pause();
    let created = client.value(&value("v")).create(b"1");
    assert!(matches!(created, Err(Error::MaybeCommitted { .. })), "{created:?}");
    deployment.servers()[2].resume();
}

/// The client does not know yet that a replica has left, so its `WAIT` is an early one. That replica
/// may have been promoted, in a failover of which only the sentinel with the veto knows.
fn first_write_without_a_replica_needs_the_sentinels(driver: &dyn Driver) {
    let mut deployment = connected::deployment();
    let deny = ["SETUSER", "default", "-sentinel|replicas"];
    cmd("ACL").arg(&deny).exec(&mut deployment.sentinels()[2].cli()).expect("ACL");
    let clients =
        [Some(Confirm::connected_of(2).timeout(Duration::from_secs(2))), None].map(|confirm| {
            let at = Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
            let client = driver.connect(&Config { confirm, ..config(at) }).expect("a client");
            let patient = ValueOptions { timeout: HANG_TIMEOUT, ..value("with both replicas") };
            client.value(&patient).overwrite(b"1").expect("a value");
            client
        });
    connected::kill_replica(&mut deployment);
    for client in clients {
        let written = client.value(&value("v")).overwrite(b"1");
        assert!(written.is_err(), "a write was confirmed in spite of a veto");
    }
}

fn lagging_replica_stops_early_waits_until_it_is_back(driver: &dyn Driver) {
    let pair = Pair::start(driver, Server::redis7);
    for _ in 0..2 {
        pair.stall();
        for key in ["a", "b"] {
            assert_not_replicated(&*pair.client, &lock(key));
            pair.assert_early_waits(1);
        }
    }
}

fn conflict_with_a_follow_up_stops_early_waits_too(driver: &dyn Driver) {
    let pair = Pair::start(driver, || tair(Server::redis7()));
    let unconfirmed = crate::patient(driver, Endpoint::Url(pair.servers.primary().url()));
    unconfirmed.value(&ValueOptions::new("v")).create(b"1").expect("a value");
    pair.stall();
    let mut primary = pair.servers.primary().cli();
    cmd("CLIENT").arg(&["KILL", "TYPE", "replica"]).exec(&mut primary).expect("no replica");
    for _ in 0..3 {
        let created = pair.client.value(&ValueOptions::new("v")).create(b"2");
        assert!(matches!(created, Err(Error::Conflict { .. })), "{created:?}");
    }
    pair.assert_early_waits(1);
}

/// The wait is only 99 ms longer than a quarter of the reply's timeout, which is a third of the TTL.
fn short_wait_has_no_time_for_an_early_one(driver: &dyn Driver) {
    let pair = Pair::start(driver, Server::redis7);
    pair.stall();
    assert_not_replicated(&*pair.client, &lock("k").ttl(24_000).wait(2_099));
    pair.assert_early_waits(0);
}

fn proxy_gets_a_separate_wait(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    proxy.deny("CLIENT ID");
    let client = driver.connect(&config(Endpoint::Url(proxy.url())));
    servers.link(0).stall();
    assert_not_replicated(&*client.expect("a client"), &lock("k"));
    assert_eq!([EARLY, "WAIT 1 80"].map(|it| proxy.count(it)), [0, 1]);
}
