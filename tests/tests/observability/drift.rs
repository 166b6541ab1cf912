//! Tests of the client's warnings about a `confirm` that protects less than it seems to.

use std::time::Duration;

use tairlock_core::driver::redis::deployment::parse_confirm;
use tairlock_sync::{Client, ClientBuilder, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Replicated, Sentinels, await_acks},
    proxy::Profile,
    real_time::wait_until,
    tair_instance::{Architecture, TairInstance},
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

/// Returns a cluster that lists both replicas of the primary of `key`.
fn cluster_with_two_replicas_of(key: &str) -> Cluster {
    let node = || Server::redis7().config(["cluster-allow-replica-migration", "no"]);
    let cluster = Cluster::start(node).expect("a cluster");
    let owner = cluster.owner(key.as_bytes()).expect("a primary");
    let mut primary = cluster.nodes()[owner].cli();
    let id: String = redis::cmd("CLUSTER").arg("MYID").query(&mut primary).expect("MYID");
    let mut second = cluster.nodes()[3 + (owner + 1) % 3].cli();
    redis::cmd("CLUSTER").arg(&["REPLICATE", &id]).exec(&mut second).expect("REPLICATE");
    redis::cmd("SET").arg(format!("{{{key}}}:in-sync")).arg("").exec(&mut primary).expect("SET");
    await_acks(&mut primary, 2).expect("replicas");
    cluster
}

#[test]
fn failover_without_confirm_is_logged_once_for_each_client() {
    let sentinels = Sentinels::start(Server::redis7, 1).expect("sentinels");
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let single = Server::redis7().cluster().start().expect("a node");
    let slots = ["ADDSLOTSRANGE", "0", "16383"];
    redis::cmd("CLUSTER").arg(&slots).exec(&mut single.cli()).expect("slots");
    wait_until("it serves", || redis::cmd("GET").arg("k").exec(&mut single.cli()).is_ok());
    let tair = TairInstance::start(Architecture::Direct, 1);
    let watched = || Client::builder().sentinel("main", sentinels.urls());
    let warnings = |key: &str| recorder::store().recorded("`confirm` is not set", key).len();
    for (key, builder, expected) in [
        ("sentinels", watched(), 1),
        ("cluster", Client::builder().cluster(cluster.urls()), 1),
        ("node", Client::builder().url(cluster.nodes()[0].url()), 1),
        ("opted-out", watched().confirm(Confirm::none()), 0),
        ("confirmed", watched().confirm(Confirm::connected_of(1)), 0),
        ("lone", Client::builder().url(sentinels.servers()[0].url()), 0),
        ("no-replicas", Client::builder().cluster([single.url()]), 0),
        ("hidden", Client::builder().url(tair.url()), 0),
    ] {
        let client = build(builder);
        let lock = || client.lock(key).wait(HANG_TIMEOUT);
        client.inspect(key).expect("a free lock");
        client.doctor().expect("a report");
        wait_until("the health check passes", || client.check_health(HANG_TIMEOUT).is_ok());
        drop(lock().confirm(Confirm::none()).acquire().expect("a lock"));
        if expected > 0 {
            drop(lock().confirm(Confirm::replicas(1)).acquire().expect("a lock"));
        }
        assert_eq!(warnings(key), 0, "{key}");
        (0..2).for_each(|_| drop(lock().acquire().expect("a lock")));
        assert_eq!(warnings(key), expected, "{key}");
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let builder = tairlock::Client::builder().sentinel("main", sentinels.urls());
        let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        let client = builder.build().await.expect("a client");
        let run = client.once("run").run(async |_| Ok::<_, Error>(1)).await;
        assert_eq!((run.expect("a result"), warnings("run")), (1, 1));
        let kit = tairlock::testing::TestStore::new();
        kit.replicate();
        drop(kit.client().lock("kit").acquire().await.expect("a lock"));
    });
    assert_eq!(recorder::store().with_message("`confirm` is not set").len(), 4);
    follow_the_advice_on_a_cluster_without_wait();
}

/// On ElastiCache Serverless, the manual's setting caused the warning, and the doctor printed none.
fn follow_the_advice_on_a_cluster_without_wait() {
    const PAGE: &str = include_str!("../../../docs/guide/hosted-servers.md");

    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    for proxy in cluster.proxies() {
        proxy.set_profile(Profile::Serverless).expect("a profile");
    }
    let builder = || Client::builder().cluster(cluster.urls());
    let warnings = |client: &Client, key: &str| {
        drop(client.lock(key).wait(HANG_TIMEOUT).acquire().expect("a lock"));
        recorder::store().recorded("`confirm` is not set", key).len()
    };
    let unset = build(builder());
    assert_eq!(warnings(&unset, "serverless"), 1);
    let report = unset.doctor().expect("a report").to_string();
    let line = PAGE.lines().find(|it| it.starts_with("- On Serverless")).expect("a line");
    for (key, advice) in [("by-the-page", line), ("by-the-doctor", &report)] {
        let (_, rest) = advice.split_once("TAIRLOCK_CONFIRM=").expect(advice);
        let value = rest.split([' ', '`']).next().expect("a value");
        let client = build(builder().confirm(parse_confirm(value).expect("a setting")));
        assert_eq!(warnings(&client, key), 0, "{advice}");
        let value = client.versioned::<u32>(key).default(0).timeout(HANG_TIMEOUT);
        let add = |count: &mut u32| {
            *count += 1;
            Ok::<_, Error>(())
        };
        value.update(add).expect("an update");
    }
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
    ]
    .map(build);
    // A plain number sees a replica for certain only on a new connection.
    let plain = || {
        [
            Client::builder().sentinel("main", deployment.urls()),
            Client::builder().url(primary.url()),
        ]
        .map(|builder| build(builder.confirm(Confirm::replicas(2))))
    };
    let logged = || recorder::store().with_message("more replicas than `confirm` counts").len();
    let warnings = |client: &Client| {
        for _ in 0..3 {
            drop(client.lock("added").wait(HANG_TIMEOUT).acquire().expect("a lock"));
            wait_until("the health check passes", || client.check_health(HANG_TIMEOUT).is_ok());
        }
        logged()
    };
    await_in_sync(primary, 2);
    assert_eq!(clients.each_ref().map(warnings), [0, 0]);
    let old = plain();
    assert_eq!(old.each_ref().map(warnings), [0, 0]);
    let low = build(Client::builder().url(primary.url()).confirm(Confirm::replicas(1)));
    let own = low.lock("own").confirm(Confirm::replicas(2)).wait(HANG_TIMEOUT);
    drop(own.acquire().expect("a lock"));
    let tair = TairInstance::start(Architecture::Standard, 2);
    assert_eq!(
        warnings(&build(Client::builder().url(tair.url()).confirm(Confirm::replicas(1)))),
        0
    );
    assert!(scrape::text().contains("tairlock_undercounted_confirmations_total 0"));
    let added = Server::redis7().replica_of(primary).start().expect("a replica");
    await_in_sync(primary, 3);
    assert_eq!(clients.each_ref().map(warnings), [1, 2]);
    wait_until("a reply to WAIT shows the replica", || warnings(&old[0]) == 3);
    // The replies to `WAIT` do not show this replica any more.
    added.pause();
    let is_undercounted = |line: &&str| line.starts_with("tairlock_undercounted");
    let counted = || scrape::text().lines().filter(is_undercounted).collect::<String>();
    let before = counted();
    assert_eq!(plain().each_ref().map(warnings), [4, 5]);
    assert_ne!(counted(), before);
    let cluster = cluster_with_two_replicas_of("added");
    let client = build(Client::builder().cluster(cluster.urls()).confirm(Confirm::replicas(1)));
    drop(client.lock("added").wait(HANG_TIMEOUT).acquire().expect("a lock"));
    assert_eq!(logged(), 6);
    // An operator who raised the number during a replacement stopped all locks.
    let condition = "keep the number while a replica is being replaced";
    assert_eq!(recorder::store().with_message(condition).len(), 6);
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
