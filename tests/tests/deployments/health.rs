//! The health check fails exactly while no lock can be granted.

use std::{thread, time::Duration};

use tairlock::{BackendErrorKind, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, TestClient},
    proxy::Fault,
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{cluster_of, for_either_driver, key_at, kind};

for_either_driver!(
    server_that_refuses_writes_is_unhealthy,
    check_takes_two_round_trips_and_leaves_no_key,
    silent_server_fails_at_the_deadline,
    quorum_is_healthy_while_a_majority_is,
    every_primary_of_a_cluster_is_checked_and_examined,
);

/// Returns a client whose own timeouts end no call of a test.
fn lazy(driver: &dyn Driver, at: Endpoint, config: Config) -> Box<dyn TestClient> {
    let (response, connect) = (Some(HANG_TIMEOUT * 4), Some(HANG_TIMEOUT));
    let config = Config { endpoint: Some(at), is_lazy: true, response, connect, ..config };
    driver.connect(&config).expect("a client")
}

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

fn send(server: &Server, line: &str) -> redis::Value {
    crate::send(server, line)
}

fn server_that_refuses_writes_is_unhealthy(driver: &dyn Driver) {
    // The password keeps the replica from loading data, which would be another error.
    let (server, primary) =
        (server(), Server::redis7().password("other").start().expect("a server"));
    let confirm = Some(Confirm::replicas(1).timeout(Duration::from_millis(1)));
    let confirmed =
        lazy(driver, Endpoint::Url(server.url()), Config { confirm, ..Config::default() });
    let checked = confirmed.check_health(HANG_TIMEOUT);
    assert!(matches!(checked, Err(Error::NotReplicated { acked: 0, .. })), "{checked:?}");
    let client = lazy(driver, Endpoint::Url(server.url()), Config::default());
    for (fault, repair, cause) in [
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OOM"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "NOREPLICAS"),
        (&format!("REPLICAOF 127.0.0.1 {}", primary.port()), "REPLICAOF NO ONE", "READONLY"),
    ] {
        send(&server, fault);
        let text = client.check_health(HANG_TIMEOUT).expect_err(cause).to_string();
        assert!(text.contains(cause), "{text}");
        send(&server, repair);
        client.check_health(HANG_TIMEOUT).expect(repair);
    }
}

fn check_takes_two_round_trips_and_leaves_no_key(driver: &dyn Driver) {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = lazy(driver, Endpoint::Url(proxy.url()), Config::default());
    client.check_health(HANG_TIMEOUT).expect("healthy");
    proxy.clear();
    client.check_health(HANG_TIMEOUT).expect("healthy");
    assert_eq!(proxy.round_trips(), 2, "{:?}", proxy.texts());
    assert_eq!(send(&server, "DBSIZE"), redis::Value::Int(0));
    proxy.cut();
    client.check_health(HANG_TIMEOUT).expect("an idle disconnect is no outage");
    thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| client.check_health(HANG_TIMEOUT).expect("checks do not contend"));
        }
    });
}

fn silent_server_fails_at_the_deadline(driver: &dyn Driver) {
    let server = server();
    for confirm in [None, Some(Confirm::replicas(1).timeout(Duration::from_millis(1)))] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client =
            lazy(driver, Endpoint::Url(proxy.url()), Config { confirm, ..Config::default() });
        assert_eq!(client.check_health(HANG_TIMEOUT).is_ok(), confirm.is_none());
        proxy.always("SET", Fault::Swallow);
        let check = thread::spawn(move || client.check_health(Duration::from_millis(200)));
        wait_until("the check ends long before the response timeout", || check.is_finished());
        assert!(check.join().expect("no panic").is_err_and(|error| error.is_transient()));
    }
}

fn quorum_is_healthy_while_a_majority_is(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| server());
    let proxy = Proxy::start(servers[0].addr()).expect("a proxy");
    proxy.refuse(true);
    let at = Endpoint::Quorum(vec![proxy.url(), servers[1].url(), servers[2].url()]);
    let client = lazy(driver, at, Config::default());
    client.check_health(HANG_TIMEOUT).expect("two of three");
    send(&servers[1], "CONFIG SET maxmemory 1");
    assert_eq!(kind(client.check_health(HANG_TIMEOUT)), BackendErrorKind::NoQuorum);
}

fn every_primary_of_a_cluster_is_checked_and_examined(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let address = |at: usize| cluster.nodes()[at].addr().to_string();
    let at = Endpoint::Url(format!("redis-cluster://{}?node={}", address(3), address(4)));
    let prefix = format!("{{{}}}", key_at(&cluster, 0)).into_bytes();
    let tagged = lazy(driver, at.clone(), Config { prefix, ..Config::default() });
    let client = lazy(driver, at.clone(), Config::default());
    client.check_health(HANG_TIMEOUT).expect("healthy");
    for (full, node) in cluster.nodes()[..3].iter().enumerate() {
        send(node, "CONFIG SET maxmemory 1");
        let unconnected = lazy(driver, at.clone(), Config::default());
        let text = unconnected.check_health(HANG_TIMEOUT).expect_err("a full primary").to_string();
        assert!(text.contains(&format!("{}: OOM", address(full))), "{text}");
        assert_eq!(tagged.check_health(HANG_TIMEOUT).is_ok(), full != 0);
        let report = client.doctor().expect("a report");
        let places: Vec<_> =
            report.about("locks").filter_map(|it| it.reason.split(": ").next()).collect();
        assert_eq!(places, [address(full)], "{report}");
        send(node, "CONFIG SET maxmemory 0");
    }
    let (old, new) = cluster.failover(b"key").expect("a failover");
    cluster.await_whole().expect("the old primary is a replica");
    let report = client.doctor().expect("a report");
    assert!(
        report.place.contains(&address(new)) && !report.place.contains(&address(old)),
        "{report}"
    );
    assert_eq!(report.about("locks").chain(report.about("not examined")).count(), 0, "{report}");
    tagged.check_health(HANG_TIMEOUT).and(client.check_health(HANG_TIMEOUT)).expect("healthy");
}
