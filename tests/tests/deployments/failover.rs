//! Primaries that are killed, unresponsive or replaced: in a cluster, and behind one name.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use tairlock::{BackendErrorKind, Confirm, Error, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    deployment::Replicated,
    driver::{Config, Driver, ElectionOptions, LockOptions, ValueOptions},
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{
    HANG_TIMEOUT, add, client_of, cluster_of, for_either_driver, in_cluster, key_at, kind,
    listeners, patient, send, take,
};

for_either_driver!(
    failover_during_locking_serves_all_lockers,
    failover_during_updates_loses_none,
    failover_while_holding_reports_lost_leases,
    unresponsive_node_does_not_delay_others,
    retargeted_address_reaches_the_new_primary,
    confirming_client_leaves_a_writable_replica,
    client_without_replicas_leaves_a_writable_replica,
    listener_follows_a_name_that_moves_late,
    release_after_a_failover_finds_an_earlier_token,
    planned_failover_of_a_cluster_loses_nothing,
);

/// Every locker is served in the end, and lockers on other nodes are not delayed.
fn failover_during_locking_serves_all_lockers(driver: &dyn Driver) {
    let mut cluster = cluster_of(Server::redis7);
    let client = in_cluster(driver, &cluster);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();
    let wait = 20 * cluster.node_timeout();
    let (over, inside) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let lockers: Vec<_> = (0..9)
            .map(|locker| {
                let (client, key) = (client.another(), &keys[locker % 3]);
                let (over, inside) = (&over, &inside);
                scope.spawn(move || {
                    let (mut taken, mut longest) = (0_u32, Duration::ZERO);
                    while !over.load(Ordering::Relaxed) {
                        let began = Instant::now();
                        let guard = take(&*client, &LockOptions::new(key).wait(wait));
                        longest = longest.max(began.elapsed());
                        inside.fetch_add(1, Ordering::Relaxed);
                        taken += 1;
                        drop(guard.release());
                    }
                    (locker % 3, taken, longest)
                })
            })
            .collect();
        // The lockers end also if this panics.
        let _end = SetOnDrop(&over);
        wait_until("locks are taken", || inside.load(Ordering::Relaxed) > 200);
        let (old, new) = cluster.kill_owner(keys[1].as_bytes()).expect("another primary");
        assert_eq!((old, new), (1, 4));
        let before = inside.load(Ordering::Relaxed);
        wait_until("locks are taken again", || inside.load(Ordering::Relaxed) > before + 200);
        drop(take(&*client, &LockOptions::new(&keys[1]).wait(wait)));
        over.store(true, Ordering::Relaxed);
        for locker in lockers {
            let (at, taken, longest) = locker.join().expect("no locker fails");
            assert!(taken > 0);
            // The longest wait elsewhere is that for two others who hold it for a moment.
            assert!(at == 1 || longest < Duration::from_secs(2), "{longest:?} on node {at}");
        }
    });
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Committed and replicated updates are not lost, and none is counted twice.
fn failover_during_updates_loses_none(driver: &dyn Driver) {
    let mut cluster = cluster_of(Server::valkey9);
    let key = key_at(&cluster, 2);
    let value_options = ValueOptions::new(&key);
    let (committed, unknown) = (AtomicU64::new(0), AtomicU64::new(0));
    let clients: Vec<_> = (0..4).map(|_| in_cluster(driver, &cluster)).collect();
    let count = |updates: u64| {
        thread::scope(|scope| {
            for client in &clients {
                let value_options = &value_options;
                let (committed, unknown) = (&committed, &unknown);
                scope.spawn(move || {
                    let value = client.value(value_options);
                    for _ in 0..updates {
                        match value.update_json(&mut add) {
                            Ok(()) => _ = committed.fetch_add(1, Ordering::Relaxed),
                            Err(Error::MaybeCommitted { .. }) => {
                                unknown.fetch_add(1, Ordering::Relaxed);
                            }
                            Err(error) => panic!("within a minute: {error}"),
                        }
                    }
                });
            }
        });
    };
    in_cluster(driver, &cluster).value(&value_options).create(b"0").expect("created");
    count(50);
    let before = committed.load(Ordering::Relaxed);
    assert_eq!((before, unknown.load(Ordering::Relaxed)), (200, 0));
    // A failover loses what was not copied yet, which is not what is tried here.
    let acks: u8 =
        redis::cmd("WAIT").arg(1).arg(10_000).query(&mut cluster.nodes()[2].cli()).expect("WAIT");
    assert_eq!(acks, 1);
    wait_until("all is copied", || offset(&cluster.nodes()[2]) == offset(&cluster.nodes()[5]));
    cluster.nodes_mut()[2].kill();
    count(50);
    let (all, open) = (committed.load(Ordering::Relaxed), unknown.load(Ordering::Relaxed));
    let reader = in_cluster(driver, &cluster).value(&value_options);
    let value = reader.read_json().expect("a value").expect("there").value;
    assert!(
        (all..=all + open).contains(&value),
        "{value}, where {all} were committed, {open} perhaps"
    );
    assert!(all + open == 400, "{all} and {open}");
}

fn offset(server: &Server) -> String {
    let reported: String =
        redis::cmd("INFO").arg("replication").query(&mut server.cli()).expect("INFO");
    let names = ["slave_repl_offset:", "master_repl_offset:"];
    let found =
        names.iter().find_map(|name| reported.lines().find_map(|line| line.strip_prefix(name)));
    found.unwrap_or_default().trim().to_owned()
}

/// A lease is lost, or the new primary has its token.
fn failover_while_holding_reports_lost_leases(driver: &dyn Driver) {
    let mut cluster = cluster_of(Server::redis7);
    let client = in_cluster(driver, &cluster);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();
    let ttl = 12 * cluster.node_timeout();
    let held: Vec<_> =
        keys.iter().map(|key| take(&*client, &LockOptions::new(key).ttl(ttl))).collect();
    let (_, new) = cluster.kill_owner(keys[0].as_bytes()).expect("another primary");
    let other = take(&*client, &LockOptions::new(format!("{{{}}}:other", keys[0])).wait(10_000));
    assert_eq!(other.release().expect("release"), ReleaseOutcome::Released);

    for (key, guard) in keys.iter().zip(&held) {
        let stored: Option<Vec<u8>> =
            cluster.query(key.as_bytes(), redis::cmd("GET").arg(key)).expect("GET");
        let ours = stored.as_deref() == Some(guard.lease().token().as_bytes());
        // Two renewals later it is known.
        let lost =
            guard.lease().wait_lost(Duration::from_millis(if ours { 0 } else { ttl * 2 / 3 }));
        assert_eq!(lost.is_none(), ours, "{key}: {lost:?}");
    }
    // If the new primary does not have the key, the lease is lost.
    let guard = &held[0];
    redis::cmd("DEL").arg(&keys[0]).exec(&mut cluster.nodes()[new].cli()).expect("DEL");
    let lost = guard.lease().wait_lost(Duration::from_millis(ttl));
    assert_eq!(lost, Some(LossReason::KeyMissing));
}

/// Leases elsewhere are renewed in time, and locks elsewhere are had at once, although guards of the silent node are
/// dropped.
fn unresponsive_node_does_not_delay_others(driver: &dyn Driver) {
    let cluster = cluster_of(Server::valkey9);
    let client = in_cluster(driver, &cluster);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();
    let held: Vec<_> =
        keys.iter().map(|key| take(&*client, &LockOptions::new(key).ttl(3_000))).collect();
    let options = |nth| LockOptions::new(format!("{{{}}}:{nth}", keys[0])).ttl(30_000);
    let dropped: Vec<_> = (0..5).map(|nth| take(&*client, &options(nth))).collect();
    cluster.nodes()[0].pause();
    let began = Instant::now();
    // A blocking guard waits for its server for a moment.
    let dropping = thread::spawn(move || drop(dropped));
    while began.elapsed() < Duration::from_secs(6) {
        for key in &keys[1..] {
            let asked = Instant::now();
            drop(
                take(&*client, &LockOptions::new(format!("{{{key}}}:other")).wait(5_000)).release(),
            );
            assert!(asked.elapsed() < Duration::from_secs(3), "{:?}", asked.elapsed());
        }
        for guard in &held[1..] {
            assert_eq!(guard.lease().wait_lost(Duration::from_millis(20)), None);
        }
    }
    cluster.nodes()[0].resume();
    dropping.join().expect("a drop never panics");
    for guard in held {
        assert!(guard.release().is_ok());
    }
    drop(take(&*client, &LockOptions::new(&keys[0]).wait(HANG_TIMEOUT.as_secs() * 1_000)));
}

/// As hosted servers do it: the same name leads to the new primary, while open connections stay at the old one,
/// which takes no writes any more.
fn retargeted_address_reaches_the_new_primary(driver: &dyn Driver) {
    let deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let name = Proxy::start(deployment.primary().addr()).expect("a proxy");
    let client =
        client_of(driver, Endpoint::Url(name.url())).unwrap_or_else(|error| panic!("{error}"));
    let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
    let value = client.value(&ValueOptions::new("v"));
    value.create(b"1").expect("created");
    client.fenced_set(b"f", b"1", 1).expect("a fenced value");
    deployment.await_sync().expect("in sync");

    deployment.promote(0).expect("promoted");
    name.retarget(deployment.replica(0).addr());
    let port = deployment.replica(0).port();
    let follow = &mut deployment.primary().cli();
    redis::cmd("REPLICAOF").arg("127.0.0.1").arg(port).exec(follow).expect("REPLICAOF");
    // Once and at once, as after a connection that died idle.
    client.fenced_set(b"f", b"2", 2).expect("a fenced value");
    value.update_json(&mut add).expect("an update");
    let other = client.try_acquire(&LockOptions::new("other")).expect("no fault").expect("free");
    assert_eq!(guard.lease().wait_lost(Duration::from_secs(6)), None, "renewed at the new one");
    for guard in [guard, other] {
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    let mut look = deployment.replica(0).cli();
    assert_eq!(redis::cmd("HGET").arg("v").arg("value").query(&mut look), Ok(String::from("2")));
}

/// Such a replica refuses only `WAIT`, so a client that waits for `READONLY` fails every call.
fn confirming_client_leaves_a_writable_replica(driver: &dyn Driver) {
    for confirm in [Confirm::replicas(1), Confirm::degrading_after(1, HANG_TIMEOUT)] {
        let writable = || Server::valkey9().config(["replica-read-only", "no"]);
        let deployment = Replicated::start(writable, 1).expect("a replica");
        let name = Proxy::start(deployment.primary().addr()).expect("a proxy");
        let config = Config { confirm: Some(confirm), ..Config::patient(name.url()) };
        let client = driver.connect(&config).expect("a client");
        let lock = |key| take(&*client, &LockOptions::new(key).ttl(600_000).wait(30_000));
        let before = lock("before");
        deployment.promote(0).expect("promoted");
        demote(&deployment);
        name.retarget(deployment.replica(0).addr());
        let _after = lock("after");
        // The release shows that the connections without a `WAIT` have moved too.
        assert_eq!(before.release().expect("a release"), ReleaseOutcome::Released);
        assert_eq!(send::<Vec<String>>(deployment.replica(0), "KEYS [ab]*"), ["after"]);
    }
}

/// It sends no `WAIT`, so nothing was refused, and it took its locks on the replica for good.
fn client_without_replicas_leaves_a_writable_replica(driver: &dyn Driver) {
    let writable = || Server::valkey9().config(["replica-read-only", "no"]).start();
    let [old, new] = [(); 2].map(|()| writable().expect("a server"));
    let name = Proxy::start(old.addr()).expect("a proxy");
    let client = patient(driver, Endpoint::Url(name.url()));
    let lock = LockOptions::new("k").ttl(600_000);
    assert_eq!(take(&*client, &lock).release().expect("a release"), ReleaseOutcome::Released);
    send::<()>(&old, &format!("REPLICAOF 127.0.0.1 {}", new.port()));
    wait_until("a refusal", || client.try_acquire(&lock).is_err());
    for key in ["a", "b"] {
        let again = client.try_acquire(&LockOptions::new(key)).map(drop);
        again.expect_err("the name still leads to the replica");
    }
    name.retarget(new.addr());
    let _guard = take(&*client, &LockOptions::new("after").ttl(600_000).wait(30_000));
    assert!(send::<bool>(&new, "EXISTS after"));
}

/// Makes the first primary of `deployment` a replica of the promoted one.
fn demote(deployment: &Replicated) {
    let mut follow = redis::cmd("REPLICAOF");
    follow.arg("127.0.0.1").arg(deployment.replica(0).port());
    follow.exec(&mut deployment.primary().cli()).expect("REPLICAOF");
}

/// The listener only reads, so the old primary never refuses it. The new one would take its waiters for dead.
fn listener_follows_a_name_that_moves_late(driver: &dyn Driver) {
    let deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let (old, new) = (deployment.primary(), deployment.replica(0));
    let name = Proxy::start(old.addr()).expect("a proxy");
    let client = patient(driver, Endpoint::Url(name.url()));
    let election = ElectionOptions::new("e");
    let mut changes = client.observe(&election).expect("an observer");
    let observer = thread::spawn(move || changes.any(|change| change.leader().is_some()));
    wait_until("the observer listens", || listeners(old) == 1);
    deployment.promote(0).expect("promoted");
    demote(&deployment);
    assert_eq!(
        kind(client.try_acquire(&LockOptions::new("k")).map(drop)),
        BackendErrorKind::ReadOnly
    );
    // The listener has left the old primary, and the name has led it back there.
    assert!(name.wait_for("ROLE", 1, HANG_TIMEOUT));
    name.retarget(new.addr());
    wait_until("the listener has moved", || listeners(new) == 1 && listeners(old) == 0);
    let _term = client.campaign(&election.wait(HANG_TIMEOUT)).expect("a term");
    wait_until("the observer sees the leader", || observer.is_finished());
    assert!(observer.join().expect("no panic"));
}

/// A failover can lose a release too. Then even the only user of a lock finds it held by another token: its last one.
fn release_after_a_failover_finds_an_earlier_token(driver: &dyn Driver) {
    let deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let name = Proxy::start(deployment.primary().addr()).expect("a proxy");
    let client = patient(driver, Endpoint::Url(name.url()));
    let lock = LockOptions::new("k").ttl(600_000);
    let earlier = take(&*client, &lock);
    let token = earlier.lease().token().as_bytes().to_vec();
    deployment.await_sync().expect("in sync");
    deployment.promote(0).expect("promoted");
    assert_eq!(earlier.release().expect("release"), ReleaseOutcome::Released);
    let lost = take(&*client, &lock.confirm(Confirm::none()));
    name.retarget(deployment.replica(0).addr());
    demote(&deployment);
    assert_eq!(lost.release().expect("release"), ReleaseOutcome::HeldByOther);
    assert_eq!(redis::cmd("GET").arg("k").query(&mut deployment.replica(0).cli()), Ok(token));
}

/// `CLUSTER FAILOVER`: the lease stays, and the waiter stands in the queue of the new primary.
fn planned_failover_of_a_cluster_loses_nothing(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let [holder, other] = [(); 2].map(|()| patient(driver, Endpoint::Cluster(cluster.urls())));
    let key = key_at(&cluster, 1);
    let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
    let has_listener = |at: usize| {
        let mut query = redis::cmd("PUBSUB");
        let channels =
            query.arg("SHARDCHANNELS").query::<Vec<String>>(&mut cluster.nodes()[at].cli());
        !channels.expect("PUBSUB").is_empty()
    };
    thread::scope(|scope| {
        let waiter = scope.spawn(|| drop(take(&*other, &LockOptions::new(&key).wait(60_000))));
        wait_until("the waiter listens", || has_listener(1));
        let (_, new) = cluster.failover(key.as_bytes()).expect("another primary");
        wait_until("the waiter listens at the new primary", || has_listener(new));
        assert!(!waiter.is_finished(), "granted twice");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        waiter.join().expect("the waiter is served");
    });
}
