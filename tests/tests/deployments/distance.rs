//! Servers at round trips of 30 and 150 ms, with more callers than a pool has connections.

use std::{sync::Barrier, thread, time::Duration};

use tairlock::{Confirm, Error, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Cluster, Replicated},
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient},
    real_time::{await_renewal, wait_until},
    targets::ROUND_TRIPS,
    test_server::Endpoint,
};

use crate::{client_of, for_either_driver, patient, take};

for_either_driver!(
    crowd_is_served_by_a_quorum,
    crowd_is_served_by_a_cluster,
    crowd_is_confirmed_by_shared_waits,
    wait_for_replicas_delays_no_unconfirmed_call,
    lease_is_renewed_by_members_in_other_regions,
    leases_rejoin_an_empty_member_together,
    silent_connections_cost_one_timeout,
);

/// Returns a client with the default timeouts. The tests that use it run alone.
fn client(driver: &dyn Driver, at: Endpoint) -> Box<dyn TestClient> {
    client_of(driver, at).expect("a client")
}

fn three_members() -> ([Server; 3], [Proxy; 3], Endpoint) {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let proxies = servers.each_ref().map(|server| Proxy::start(server.addr()).expect("a proxy"));
    let at = Endpoint::Quorum(proxies.iter().map(Proxy::url).collect());
    (servers, proxies, at)
}

fn replicated() -> (Replicated, Proxy) {
    let deployment = Replicated::start(Server::redis7, 1).expect("a primary and a replica");
    let proxy = Proxy::start(deployment.primary().addr()).expect("a proxy");
    (deployment, proxy)
}

fn keys(server: &Server) -> usize {
    redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE")
}

/// Lets `callers` ask at once for a free lock each, within the default wait. Each finds its own lock busy, and releases it.
fn crowd(client: &dyn TestClient, name: &str, callers: usize, confirm: Option<Confirm>) {
    let (start, wait, ttl) = (Barrier::new(callers), 3_000, 10_000);
    let call = |caller| {
        let options = LockOptions::new(format!("{name}:{caller}")).ttl(ttl).wait(wait);
        start.wait();
        let guard = client.acquire(&LockOptions { confirm, ..options.clone() })?;
        assert!(!matches!(client.try_acquire(&options), Ok(Some(_))), "granted twice");
        assert!(guard.lease().is_held());
        guard.release()
    };
    let failed: Vec<Result<_, Error>> = thread::scope(|scope| {
        let all: Vec<_> = (0..callers).map(|caller| scope.spawn(move || call(caller))).collect();
        let outcomes = all.into_iter().map(|caller| caller.join().expect("no panic"));
        outcomes.filter(|outcome| !matches!(outcome, Ok(ReleaseOutcome::Released))).collect()
    });
    assert!(failed.is_empty(), "{name}: {} of {callers}, such as {:?}", failed.len(), failed[0]);
}

fn crowd_at_each_distance(client: &dyn TestClient, proxies: &[Proxy], confirm: Option<Confirm>) {
    for round_trip in ROUND_TRIPS {
        proxies.iter().for_each(|proxy| proxy.delay(round_trip));
        crowd(client, &format!("{round_trip:?}"), 128, confirm);
    }
}

fn crowd_is_served_by_a_quorum(driver: &dyn Driver) {
    let (_servers, proxies, at) = three_members();
    // A member has only a third of the response timeout.
    let limit = Some(Duration::from_secs(3));
    let config = Config { response: limit, connect: limit, ..Config::at(at) };
    let client = driver.connect(&config).expect("a client");
    crowd_at_each_distance(&*client, &proxies, None);
}

fn crowd_is_served_by_a_cluster(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let client = client(driver, Endpoint::Cluster(cluster.urls()));
    crowd_at_each_distance(&*client, cluster.proxies(), None);
}

fn crowd_is_confirmed_by_shared_waits(driver: &dyn Driver) {
    let (_deployment, proxy) = replicated();
    let client = client(driver, Endpoint::Url(proxy.url()));
    let confirm = Some(Confirm::replicas(1).timeout(Duration::from_secs(1)));
    proxy.delay(ROUND_TRIPS[0]);
    crowd(&*client, "many", 500, confirm);
    assert!(proxy.count("WAIT 1") < 500, "no two grants have shared a wait");
    crowd_at_each_distance(&*client, &[proxy], confirm);
}

fn wait_for_replicas_delays_no_unconfirmed_call(driver: &dyn Driver) {
    let (deployment, proxy) = replicated();
    let client = patient(driver, Endpoint::Url(proxy.url()));
    let confirm = Confirm::replicas(1).timeout(Duration::from_secs(30));
    deployment.replica(0).pause();
    thread::scope(|scope| {
        let client = &*client;
        let confirmed =
            |caller| LockOptions::new(format!("k{caller}")).ttl(100_000).confirm(confirm);
        let waiting: Vec<_> =
            (0..32).map(|it| scope.spawn(move || take(client, &confirmed(it)))).collect();
        assert!(proxy.wait_for("WAIT 1", 1, HANG_TIMEOUT));
        let plain = LockOptions::new("plain").confirm(Confirm::none());
        let unconfirmed = (0..20).try_for_each(|_| client.acquire(&plain)?.release().map(drop));
        let were_waiting = waiting.iter().all(|caller| !caller.is_finished());
        deployment.replica(0).resume();
        assert!(unconfirmed.is_ok() && were_waiting, "{unconfirmed:?}");
    });
}

/// A connect takes more round trips than a member has for a renewal.
fn lease_is_renewed_by_members_in_other_regions(driver: &dyn Driver) {
    let (_servers, proxies, at) = three_members();
    proxies[1..].iter().for_each(|proxy| proxy.delay(ROUND_TRIPS[1]));
    let client = client(driver, at);
    let guard = take(&*client, &LockOptions::new("k").ttl(4_500).wait(10_000));
    proxies.iter().for_each(Proxy::cut);
    await_renewal(guard.lease());
}

fn leases_rejoin_an_empty_member_together(driver: &dyn Driver) {
    let (servers, proxies, at) = three_members();
    let (client, ttl) = (patient(driver, at), 9_000);
    let lock = |number| LockOptions::new(format!("k{number}")).ttl(ttl).wait(10_000);
    let held: Vec<_> = (0..400).map(|number| take(&*client, &lock(number))).collect();
    let lost = || held.iter().find(|guard| !guard.lease().is_held()).map(|it| it.lease().state());
    let await_all_keys = |server| {
        wait_until("the member has all keys", || keys(server) == held.len() || lost().is_some());
        assert_eq!(lost(), None);
    };
    // A grant needs two members only. Such a lease would rightly be lost with one of them.
    servers.iter().for_each(await_all_keys);
    proxies.iter().for_each(|proxy| proxy.delay(ROUND_TRIPS[0]));
    for server in &servers[..2] {
        server.flush();
        await_all_keys(server);
    }
    client.close();
}

/// A firewall has forgotten all open connections.
fn silent_connections_cost_one_timeout(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client(driver, Endpoint::Url(proxy.url()));
    proxy.delay(ROUND_TRIPS[0]);
    crowd(&*client, "before", 32, None);
    proxy.silence("");
    assert!(client.inspect(b"k").is_err());
    client.inspect(b"k").expect("a new connection");
}

/// A program ends right after the drop.
#[test]
fn dropped_blocking_guard_is_released_on_a_quorum() {
    let (_servers, proxies, at) = three_members();
    let client = patient(&BlockingDriver, at);
    let guard = take(&*client, &LockOptions::new("k"));
    proxies.iter().for_each(|proxy| proxy.delay(ROUND_TRIPS[1]));
    drop(guard);
    let released = proxies.iter().filter(|proxy| proxy.count("EVALSHA") > 0).count();
    assert!(released >= 2, "{released} members have got the release");
}
