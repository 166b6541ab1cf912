//! The round trips of a process that lives for one call.
//!
//! Its connections open side by side, so a sum over them says nothing. A proxy delays each reply,
//! and the count is the longest chain of commands that are a whole delay apart. It leaves out the
//! TCP handshakes, which the proxy does not delay. A busy machine can only lengthen a chain.

use std::{slice, time::Duration};

use tairlock::{Confirm, Expiry};
use tairlock_tests::{
    Proxy, Server,
    deployment::{Cluster, Replicated},
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{for_either_driver, key_at, push, take};

for_either_driver!(
    hosted_process_starts_in_two_round_trips,
    stated_confirmation_starts_as_the_default_does,
    server_without_a_replica_needs_one_free_connection,
    cluster_opens_both_connections_of_a_node_side_by_side,
    first_call_on_a_node_outlasts_a_silent_connection_that_it_does_not_need,
    start_after_an_outage_asks_about_eviction,
    sentinels_primary_opens_both_connections_side_by_side,
);

const DELAY: Duration = Duration::from_millis(120);

type Call = fn(&dyn TestClient, &str);

fn hold(client: &dyn TestClient, key: &str) {
    _ = take(client, &LockOptions::new(key).wait(60_000)).release().expect("a release");
}

fn drop_guard(client: &dyn TestClient, key: &str) {
    drop(take(client, &LockOptions::new(key).wait(60_000)));
}

fn update(client: &dyn TestClient, key: &str) {
    client.value(&ValueOptions::new(key)).update_or(b"", &mut push).expect("an update");
}

fn run(client: &dyn TestClient, key: &str) {
    let options = OnceOptions { keep: Expiry::LONGEST, ..OnceOptions::new(key) };
    client.once(&options, &mut |_| Ok(Vec::new())).expect("a run");
}

fn sequential_round_trips(proxies: &[Proxy]) -> usize {
    let mut times: Vec<_> = proxies.iter().flat_map(Proxy::all_commands).map(|it| it.at).collect();
    times.sort();
    times.dedup_by(|later, earlier| *later < *earlier + DELAY);
    times.len()
}

/// Asserts the round trips of the quickest process. The first one also loads the scripts.
#[track_caller]
fn assert_starts_in(
    driver: &dyn Driver,
    (proxies, config): (&[Proxy], &Config),
    (name, call): (&str, Call),
    expected: usize,
) {
    proxies.iter().for_each(|it| it.delay(DELAY));
    // A listener would watch the leases, which no call waits for.
    let config = Config { polls: true, ..config.clone() };
    let mut counts = Vec::new();
    while counts.len() < 20 && counts.iter().all(|it| *it > expected) {
        proxies.iter().for_each(Proxy::clear);
        let client = driver.connect(&config).expect("a client");
        call(&*client, &format!("{name}:{}", counts.len()));
        assert!(client.close());
        counts.push(sequential_round_trips(proxies));
    }
    let sent: Vec<_> = proxies.iter().flat_map(Proxy::all_commands).collect();
    let sent: Vec<_> = sent.iter().map(|it| (it.connection, it.round_trip, it.name())).collect();
    assert!(counts.last() <= Some(&expected), "{name}: {counts:?}, the last with {sent:?}");
}

fn hosted() -> (Replicated, Proxy, Config) {
    let servers = Replicated::start(|| Server::redis7().managed().maxmemory("1gb"), 1);
    let servers = servers.expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let config = Config::patient(Builder::as_managed_user(&proxy.url()));
    (servers, proxy, config)
}

/// The two are the login and the probes.
fn hosted_process_starts_in_two_round_trips(driver: &dyn Driver) {
    let (_servers, proxy, config) = hosted();
    let calls: [(&str, Call, usize); 5] = [
        ("lock", hold, 2),
        ("dropped guard", drop_guard, 2),
        ("update", update, 2),
        ("first run", run, 5),
        ("replay", |client, _| run(client, "replayed"), 1),
    ];
    for (name, call, warm) in calls {
        assert_starts_in(driver, (slice::from_ref(&proxy), &config), (name, call), 2 + warm);
    }
}

fn stated_confirmation_starts_as_the_default_does(driver: &dyn Driver) {
    let (_servers, proxy, config) = hosted();
    let config = Config { confirm: Some(Confirm::replicas(1)), ..config };
    assert_starts_in(driver, (slice::from_ref(&proxy), &config), ("lock", hold), 2 + 2);
}

fn server_without_a_replica_needs_one_free_connection(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let mut admin = server.cli();
    let mut clients = || {
        let list: String = redis::cmd("CLIENT").arg("LIST").query(&mut admin).expect("a list");
        list.lines().count()
    };
    redis::cmd("CONFIG").arg(("SET", "maxclients", 2)).exec(&mut server.cli()).expect("CONFIG");
    for _ in 0..10 {
        wait_until("a free connection", || clients() == 1);
        update(&*driver.connect(&Config::patient(server.url())).expect("a client"), "k");
    }
}

/// The seed gets its probes and the question for the slots, and the key's node its probes.
fn cluster_opens_both_connections_of_a_node_side_by_side(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let config = Config::patient(Endpoint::Cluster(cluster.urls()));
    // The seed's probes came before the slot of its record was known, so that is read again.
    for (shard, start) in [(0, 4), (1, 3)] {
        let tag = format!("{{{}}}", key_at(&cluster, shard));
        assert_starts_in(driver, (cluster.proxies(), &config), (&tag, hold), start + 2);
    }
}

fn first_call_on_a_node_outlasts_a_silent_connection_that_it_does_not_need(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let limit = Some(Duration::from_secs(10));
    let at = Endpoint::Cluster(cluster.urls());
    let config = Config { response: limit, connect: limit, ..Config::at(at) };
    let client = driver.connect(&config).expect("a client");
    // Only a confirming connection asks this as it opens.
    cluster.proxies().iter().for_each(|it| it.always("INFO server", Fault::Swallow));
    for shard in [0, 1] {
        let lock = LockOptions::new(key_at(&cluster, shard)).ttl(60_000).wait(0);
        take(&*client, &lock.confirm(Confirm::none()));
    }
}

/// With a stated number, the confirming connection is the only one that opens.
fn start_after_an_outage_asks_about_eviction(driver: &dyn Driver) {
    let (_servers, proxy, config) = hosted();
    let confirm = Some(Confirm::replicas(1));
    let config = Config { confirm, is_lazy: true, polls: true, ..config };
    let client = driver.connect(&config).expect("a client");
    proxy.refuse(true);
    assert!(client.acquire(&LockOptions::new("k").wait(0)).is_err());
    proxy.refuse(false);
    let _guard = take(&*client, &LockOptions::new("k").wait(60_000));
    let sent = proxy.all_commands();
    assert!(sent.iter().any(|it| it.is("INFO memory")), "{:?}", proxy.texts());
}

/// `ROLE` precedes the probes, which a demoted primary could block. A quick `WAIT` follows them,
/// unless their own has counted a replica.
fn sentinels_primary_opens_both_connections_side_by_side(driver: &dyn Driver) {
    let deployment = crate::connected::deployment();
    let proxy = Proxy::start(deployment.servers()[0].addr()).expect("a proxy");
    let at = Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
    let all = deployment.servers().iter().chain(deployment.sentinels());
    let ports = all.map(|it| (it.port(), it.port()));
    let ports = Some(ports.chain([(deployment.servers()[0].port(), proxy.port())]).collect());
    let config = Config { ports, ..Config::patient(at) };
    assert_starts_in(driver, (slice::from_ref(&proxy), &config), ("lock", hold), 3 + 2);
}
