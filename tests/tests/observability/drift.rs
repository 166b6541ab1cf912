//! Tests of what a client reports when its replicas change, or when it cannot wait for them.

use tairlock_sync::{Client, ClientBuilder, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Cluster, Sentinels, await_acks},
    jobs::Jobs as _,
    proxy::Profile,
    real_time::wait_until,
    tair_instance::{Architecture, TairInstance},
};

use crate::{recorder, scrape};

fn build(builder: ClientBuilder) -> Client {
    recorder::listen();
    builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().expect("a client")
}

fn await_in_sync(primary: &Server, replicas: usize) {
    let mut connection = primary.cli();
    redis::cmd("SET").arg("in-sync").arg("").exec(&mut connection).expect("SET");
    await_acks(&mut connection, replicas).expect("replicas");
}

/// Each primary of a cluster has its own warning, so all keys of a row are in one slot.
#[test]
fn server_that_cannot_confirm_is_logged_once_for_each_client() {
    let sentinels = Sentinels::start(Server::redis7, 1).expect("sentinels");
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let serverless = Cluster::proxied(Server::redis7).expect("a cluster");
    for proxy in serverless.proxies() {
        proxy.set_profile(Profile::Serverless).expect("a profile");
    }
    let lone = crate::server();
    let [direct, proxy] =
        [Architecture::Direct, Architecture::Proxy].map(|it| TairInstance::start(it, 1));
    let at = |url| Client::builder().url(url);
    let warnings = || recorder::store().with_message("cannot wait for replicas").len();
    for (key, builder, expected) in [
        ("sentinels", Client::builder().sentinel("main", sentinels.urls()), 0),
        ("cluster", Client::builder().cluster(cluster.urls()), 0),
        ("node", at(cluster.nodes()[0].url()), 0),
        ("lone", at(lone.url()), 0),
        ("hidden", at(direct.url()), 0),
        ("echo", at(proxy.url()), 1),
        ("serverless", Client::builder().cluster(serverless.urls()), 1),
        ("opted-out", at(proxy.url()).confirm(Confirm::none()), 0),
    ] {
        let before = warnings();
        let client = build(builder);
        for _ in 0..2 {
            drop(client.lock(key).wait(HANG_TIMEOUT).acquire().expect("a lock"));
            let value = client.versioned::<u32>(format!("{{{key}}}:value")).timeout(HANG_TIMEOUT);
            value.overwrite(&1).expect("a write");
        }
        let once = client.job(format!("{{{key}}}:run")).wait(HANG_TIMEOUT);
        assert_eq!(once.run(|_| Ok::<_, Error>(1)).expect("a result"), 1);
        assert_eq!(warnings() - before, expected, "{key}");
    }
}

#[test]
fn added_replica_raises_the_gauge_until_the_client_is_gone() {
    let deployment = Sentinels::start(Server::redis7, 2).expect("sentinels");
    for sentinel in deployment.sentinels() {
        let patient = ["SET", "main", "down-after-milliseconds", "600000"];
        redis::cmd("SENTINEL").arg(&patient).exec(&mut sentinel.cli()).expect("SET");
    }
    let primary = &deployment.servers()[0];
    await_in_sync(primary, 2);
    let clients = [
        Client::builder().sentinel("main", deployment.urls()),
        Client::builder().url(primary.url()),
    ]
    .map(build);
    let needs = |sum: u32| scrape::text().contains(&format!("\ntairlock_replicas_needed {sum}\n"));
    let await_each_needs = |replicas: u32| {
        wait_until("the gauge has the sum of both clients", || {
            for client in &clients {
                drop(client.lock("added").wait(HANG_TIMEOUT).acquire().expect("a lock"));
            }
            needs(2 * replicas)
        });
    };
    await_each_needs(2);
    let _added = Server::redis7().replica_of(primary).start().expect("a replica");
    await_in_sync(primary, 3);
    await_each_needs(3);
    drop(clients);
    wait_until("the gauge forgets them", || needs(0));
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

#[test]
fn sentinel_that_disputes_the_primary_is_logged_once() {
    let [primary, empty] = [(); 2].map(|()| crate::server());
    let [right, stray] =
        [&primary, &empty].map(|it| Sentinels::lone(Server::redis7(), it).expect("a sentinel"));
    let service = Proxy::start(right.addr()).expect("a proxy");
    let _client = build(Client::builder().sentinel("main", [service.url()]));
    service.retarget(stray.addr());
    service.cut();
    service.clear();
    assert!(service.wait_for("SENTINEL MASTER", 4, HANG_TIMEOUT));
    let store = recorder::store();
    let mut logged = store.with_message("a sentinel disputes the primary");
    logged.retain(|it| it.fields["sentinel"] == service.addr().to_string());
    let [event] = logged[..] else { panic!("{} warnings", logged.len()) };
    assert_eq!(event.fields["named"], empty.addr().to_string());
    assert_eq!(event.fields["primary"], primary.addr().to_string());
}
