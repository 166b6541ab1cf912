//! Tests of the client's warnings about a `confirm` that protects less than it seems to.

use std::time::Duration;

use tairlock_sync::{Client, ClientBuilder, Confirm};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Replicated, Sentinels, await_acks},
    real_time::wait_until,
};

use crate::{
    alerts::{UNCOUNTED, assert_alerts},
    recorder, scrape,
};

fn build(builder: ClientBuilder) -> Client {
    recorder::listen();
    builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().expect("a client")
}

fn await_in_sync(primary: &Server, replicas: usize) {
    let mut connection = primary.cli();
    redis::cmd("SET").arg("in-sync").arg("").exec(&mut connection).expect("SET");
    await_acks(&mut connection, replicas).expect("replicas");
}

#[test]
fn added_replica_is_logged_once_and_alerts() {
    let deployment = Sentinels::start(Server::redis7, 2).expect("sentinels");
    for sentinel in deployment.sentinels() {
        let patient = ["SET", "main", "down-after-milliseconds", "600000"];
        redis::cmd("SENTINEL").arg(&patient).exec(&mut sentinel.cli()).expect("SET");
    }
    let primary = &deployment.servers()[0];
    let behind_endpoint = Confirm::degrading_after(2, Duration::from_secs(60));
    let clients = [
        Client::builder().sentinel("main", deployment.urls()).confirm(Confirm::connected_of(2)),
        Client::builder().url(primary.url()).confirm(behind_endpoint),
        Client::builder().url(primary.url()).confirm(Confirm::replicas(1)),
    ]
    .map(build);
    let warnings = |client: &Client| {
        for _ in 0..3 {
            drop(client.lock("added").wait(HANG_TIMEOUT).acquire().expect("a lock"));
            wait_until("the health check passes", || client.check_health(HANG_TIMEOUT).is_ok());
        }
        recorder::store().with_message("more replicas than `confirm` counts").len()
    };
    await_in_sync(primary, 2);
    assert_eq!(clients.each_ref().map(warnings), [0, 0, 0]);
    assert!(scrape::text().contains("tairlock_undercounted_confirmations_total 0"));
    let _added = Server::redis7().replica_of(primary).start().expect("a replica");
    await_in_sync(primary, 3);
    assert_eq!(clients.each_ref().map(warnings), [1, 2, 2]);
    assert_alerts(&scrape::text(), "tairlock_undercounted", UNCOUNTED);
}

#[test]
fn ttl_within_the_grace_period_is_logged_at_its_first_renewal() {
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let held = [("long-grace", 60, 1), ("short-grace", 1, 0)].map(|(key, grace, expected)| {
        let confirm = Confirm::degrading_after(1, Duration::from_secs(grace));
        let client = build(Client::builder().url(servers.primary().url()).confirm(confirm));
        (client.lock(key).name(key).wait(HANG_TIMEOUT).acquire().expect("a lock"), key, expected)
    });
    for (_, key, expected) in &held {
        wait_until("two renewals", || scrape::count("tairlock_renewals_total", key, &[]) >= 2.0);
        assert_eq!(
            recorder::store().recorded("cannot outlast the grace period", key).len(),
            *expected
        );
    }
}

#[test]
fn confirm_writes_without_confirm_is_logged_once() {
    let server = crate::server();
    let builder = || Client::builder().url(server.url());
    for (builder, expected) in [
        (builder(), 0),
        (builder().confirm_writes(false), 0),
        (builder().confirm_writes(true).confirm(Confirm::replicas(1)), 0),
        (builder().confirm_writes(true), 1),
    ] {
        drop(build(builder));
        assert_eq!(
            recorder::store().with_message("`confirm_writes` has no effect").len(),
            expected
        );
    }
}

/// Every shard has one replica, as the smaller shards of a cluster whose largest has two.
#[test]
fn smaller_shard_is_degraded_only_after_a_death() {
    let mut cluster = Cluster::start(Server::redis7).expect("a cluster");
    let set_node_timeout = |nodes: &[Server], millis: &str| {
        for node in nodes {
            let setting = ["SET", "cluster-node-timeout", millis];
            redis::cmd("CONFIG").arg(&setting).exec(&mut node.cli()).expect("CONFIG");
        }
    };
    set_node_timeout(cluster.nodes(), "600000");
    let owner = cluster.owner(b"uneven").expect("a primary");
    let primary = cluster.nodes()[owner].addr().to_string();
    let mut connection = cluster.nodes()[owner].cli();
    redis::cmd("SET").arg("{uneven}:in-sync").arg("").exec(&mut connection).expect("SET");
    await_acks(&mut connection, 1).expect("a replica");
    let client = build(Client::builder().cluster(cluster.urls()).confirm(Confirm::degrading(2)));
    let warnings = || {
        drop(client.lock("uneven").wait(HANG_TIMEOUT).acquire().expect("a lock"));
        let store = recorder::store();
        let events = store.with_message("confirmation is degraded");
        events.iter().filter(|it| it.fields["server"] == primary).count()
    };
    assert_eq!([warnings(), warnings()], [0, 0]);
    set_node_timeout(&cluster.nodes()[..3], "3000");
    cluster.nodes_mut()[owner + 3].kill();
    assert_eq!(warnings(), 1);
}
