//! Clusters and sentinels whose announced addresses the client cannot reach.

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    Proxy, Server,
    deployment::{Cluster, Sentinels},
    driver::{Config, Driver, LockOptions},
    test_server::Endpoint,
};

use crate::{client_of, cluster_of, for_either_driver, key_at, take};

for_either_driver!(
    client_returns_to_its_seed_when_all_nodes_are_silent,
    address_map_leads_to_the_nodes,
    address_map_leads_to_the_primary,
);

/// The proxy stands for a name that is moved to a new cluster.
fn client_returns_to_its_seed_when_all_nodes_are_silent(driver: &dyn Driver) {
    let (old, new) = (cluster_of(Server::redis7), cluster_of(Server::redis7));
    let name = Proxy::start(old.nodes()[0].addr()).expect("a proxy");
    let client = client_of(driver, Endpoint::Cluster(vec![name.url()])).expect("a client");
    drop(take(&*client, &LockOptions::new("before").wait(10_000)).release());
    old.nodes().iter().for_each(Server::pause);
    assert!(client.acquire(&LockOptions::new("during").wait(2_000)).is_err());
    name.retarget(new.nodes()[0].addr());
    let _guard = take(&*client, &LockOptions::new("after").wait(60_000));
    assert!(new.query::<bool>(b"after", redis::cmd("EXISTS").arg("after")).expect("EXISTS"));
}

fn address_map_leads_to_the_nodes(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let announced = cluster.proxies().iter().map(Proxy::port);
    let config = Config {
        ports: Some(announced.zip(cluster.nodes().iter().map(Server::port)).collect()),
        ..Config::at(Endpoint::Cluster(vec![cluster.nodes()[0].url()]))
    };
    cluster.proxies().iter().for_each(|proxy| proxy.refuse(true));
    let client = driver.connect(&config).expect("a client");
    for at in 0..3 {
        let guard = take(&*client, &LockOptions::new(key_at(&cluster, at)).wait(10_000));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
}

fn address_map_leads_to_the_primary(driver: &dyn Driver) {
    let sentinels = Sentinels::start(Server::redis7, 1).expect("sentinels");
    let primary = &sentinels.servers()[sentinels.primary().expect("a primary")];
    let tunnel = Proxy::start(primary.addr()).expect("a proxy");
    let config = Config {
        ports: Some([(primary.port(), tunnel.port())].into()),
        ..Config::at(Endpoint::Sentinel(sentinels.name().to_owned(), sentinels.urls()))
    };
    let client = driver.connect(&config).expect("a client");
    drop(take(&*client, &LockOptions::new("k").wait(10_000)));
    assert!(tunnel.count("SET k") > 0);
}
