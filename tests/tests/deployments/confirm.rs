//! Confirmation by the replicas of a cluster's nodes, and of the primary that sentinels name.

use std::time::Duration;

use tairlock::{Confirm, Error, LossReason};
use tairlock_tests::{
    Server,
    deployment::{Sentinels, await_acks},
    driver::{Config, Driver, LockOptions, TestClient},
    test_server::Endpoint,
};

use crate::{cluster_of, for_either_driver, key_at, take};

for_either_driver!(each_nodes_replicas_confirm, confirmed_lock_survives_a_killed_primary);

fn confirmed(driver: &dyn Driver, at: Endpoint, timeout: u64) -> Box<dyn TestClient> {
    let confirm = Some(Confirm::replicas(1).timeout(Duration::from_millis(timeout)));
    let config = Config { confirm, ..Config::at(at) };
    driver.connect(&config).unwrap_or_else(|error| panic!("{error}"))
}

fn each_nodes_replicas_confirm(driver: &dyn Driver) {
    // A server ends a `WAIT` at its next tick, by default up to 100 ms late.
    let cluster = cluster_of(|| Server::redis7().config(["hz", "100"]));
    let client = confirmed(driver, Endpoint::Cluster(cluster.urls()), 500);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();
    // After a first copy, a replica gets no writes before its next acknowledgement.
    for (node, key) in cluster.nodes().iter().zip(&keys) {
        let mut cli = node.cli();
        redis::cmd("SET").arg(format!("{{{key}}}:probe")).arg(1).exec(&mut cli).expect("SET");
        await_acks(&mut cli, 1).expect("an acknowledgement");
    }
    let held: Vec<_> =
        keys.iter().map(|key| take(&*client, &LockOptions::new(key).ttl(3_000))).collect();
    // Two rounds of renewals later, all of them are held.
    let lost = held[0].lease().wait_lost(Duration::from_millis(2_500));
    assert_eq!(lost, None);
    for guard in &held {
        assert!(guard.lease().remaining() > Duration::from_millis(500), "{:?}", guard.lease());
    }
    let replicas = &cluster.nodes()[3..];
    replicas.iter().for_each(Server::pause);
    let other = format!("{{{}}}:other", keys[0]);
    let error = client.acquire(&LockOptions::new(&other)).map(drop).expect_err("no replica");
    assert!(matches!(error, Error::NotReplicated { acked: 0, required: 1, .. }), "{error}");
    // The error cannot know whether the server has accepted the release.
    assert!(error.to_string().contains("was not acquired: 0 of 1 replicas"), "{error}");
    let there: bool =
        cluster.query(other.as_bytes(), redis::cmd("EXISTS").arg(&other)).expect("EXISTS");
    assert!(!there, "it was released");
    for guard in &held {
        assert_eq!(guard.lease().wait_lost(Duration::from_secs(4)), Some(LossReason::Unreachable));
    }
    replicas.iter().for_each(Server::resume);
    for key in &keys {
        drop(take(&*client, &LockOptions::new(key).wait(5_000)).release());
    }
}

/// The new primary has every confirmed lock, and grants none that a holder relies on.
fn confirmed_lock_survives_a_killed_primary(driver: &dyn Driver) {
    let mut deployment = Sentinels::start(Server::valkey9, 1).expect("sentinels");
    let at = || Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
    let client = confirmed(driver, at(), 1_000);
    let other = confirmed(driver, at(), 1_000);
    let held: Vec<_> = (0..20)
        .map(|number| format!("k{number}"))
        .map(|key| (take(&*client, &LockOptions::new(&key).ttl(20_000)), key))
        .collect();
    let new = deployment.kill_primary().expect("another primary");
    for (guard, key) in &held {
        let mut look = deployment.servers()[new].cli();
        let stored: Option<Vec<u8>> = redis::cmd("GET").arg(key).query(&mut look).expect("GET");
        assert_eq!(stored.as_deref(), Some(guard.lease().token().as_bytes()), "{key}");
        assert!(guard.lease().is_held());
    }
    let busy = other.acquire(&LockOptions::new("k0").confirm(Confirm::none())).map(drop);
    assert!(matches!(busy, Err(Error::Busy { .. })), "{busy:?}");
    // Without a replica there is no confirmed lock; an unconfirmed one is granted.
    let alone = other.acquire(&LockOptions::new("free").wait(5_000)).map(drop);
    assert!(matches!(alone, Err(Error::NotReplicated { .. })), "{alone:?}");
    drop(take(&*other, &LockOptions::new("free").confirm(Confirm::none())).release());
}
