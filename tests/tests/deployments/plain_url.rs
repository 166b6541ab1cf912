//! A node of a cluster that is given as one server.

use std::{thread, time::Instant};

use tairlock::{BackendErrorKind, Error, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Driver, LockOptions, ValueOptions},
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{
    add, cluster_of, degrading::await_no_replica, for_either_driver, key_at, patient, take,
};

for_either_driver!(node_given_as_a_url_serves_every_key);

fn node_given_as_a_url_serves_every_key(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();
    let at = |url| patient(driver, Endpoint::Url(url));
    // Each kind of call is the first of its client, and so meets the first redirect.
    let fresh = || at(cluster.urls().remove(0));
    let whole = patient(driver, Endpoint::Cluster(cluster.urls()));

    let locks: Vec<_> = keys.iter().map(LockOptions::new).collect();
    let client = fresh();
    let guards = client.acquire_all(&locks).expect("all locks");
    for lock in &locks {
        assert!(whole.try_acquire(lock).expect("no fault").is_none(), "granted twice");
        assert!(fresh().inspect(&lock.key).expect("no fault").is_some());
    }
    _ = guards.release();
    client.doctor().expect("the report of the node");
    let value = ValueOptions::new(format!("{{{}}}:value", keys[1]));
    fresh().value(&value).create(b"1").expect("created");
    fresh().value(&value).update_json(&mut add).expect("an update");
    assert_eq!(whole.value(&value).read_json().expect("a value").expect("there").value, 2);
    fresh().fenced_set(format!("{{{}}}:fenced", keys[2]).as_bytes(), b"1", 1).expect("written");
    let of_replica = at(cluster.urls().remove(3));
    let guard = of_replica.try_acquire(&locks[0]).expect("no fault").expect("free");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);

    // The listener is open before the first redirect, and must move with the other connections.
    let client = fresh();
    for key in &keys {
        let guard = take(&*whole, &LockOptions::new(key));
        thread::scope(|scope| {
            scope.spawn(|| drop(take(&*client, &LockOptions::new(key).wait(60_000)).release()));
            wait_until("it is in the queue", || {
                whole.waiters(key.as_bytes()).is_ok_and(|count| count == 1)
            });
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        });
    }

    // A program whose keys are on its node stays at the address that it was given, which no node announces.
    let tunnel = Proxy::start(cluster.nodes()[0].addr()).expect("a proxy");
    let client = at(tunnel.url());
    tunnel.clear();
    let guard = take(&*client, &LockOptions::new(format!("{{{}}}:tagged", keys[0])));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert!(tunnel.count("SET") > 0 && tunnel.count("CLUSTER") == 0, "{:?}", tunnel.texts());
}

/// The caller's connection or pool leads to no other node.
#[test]
fn key_of_another_node_fails_at_once_if_unreachable() {
    let mut cluster = cluster_of(Server::redis7);
    let (own, foreign) = (key_at(&cluster, 0), key_at(&cluster, 1));
    // Such a client cannot wait for a replica, and so refuses a node that has one.
    cluster.nodes_mut()[3].kill();
    await_no_replica(&cluster.nodes()[0]);
    let node = redis::Client::open(cluster.urls().remove(0)).expect("a URL");
    let wait = HANG_TIMEOUT;
    let began = Instant::now();
    let assert_refused = |outcome: Result<(), Error>| {
        let error = outcome.expect_err("a redirect");
        assert_eq!(error.backend_error().map(|error| error.kind()), Some(BackendErrorKind::Config));
        assert!(error.to_string().contains("feature `cluster`"), "{error}");
        assert!(began.elapsed() < wait, "it was retried");
    };

    let pool = r2d2::Pool::builder().max_size(1).build(node.clone()).expect("a pool");
    let client = tairlock_sync::Client::builder()
        .pool(pool)
        .response_timeout(wait)
        .connect_timeout(wait)
        .build()
        .expect("a client");
    assert_refused(client.lock(&foreign).wait(wait).acquire().map(drop));
    let guard = client.lock(&own).acquire().expect("a key of this node");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);

    let runtime = ::tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let connection = node.get_multiplexed_async_connection().await.expect("a connection");
        let client = tairlock::Client::builder()
            .connection(connection)
            .response_timeout(wait)
            .connect_timeout(wait)
            .build()
            .await
            .expect("a client");
        assert_refused(client.lock(&foreign).wait(wait).acquire().await.map(drop));
        let guard = client.lock(&own).acquire().await.expect("a key of this node");
        assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
    });
}
