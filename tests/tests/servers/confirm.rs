//! Locks that replicas or append-only files confirm, on a primary whose replica is cut off.

mod aof;
mod renewal;
mod unsupported;
mod values;

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock::{Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Replicated,
    driver::{Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
};

use crate::{client_at, fairness::await_queue_length, for_each_driver, take};

for_each_driver!(
    disconnected_replica_confirms_nothing,
    busy_lock_waits_for_no_replica,
    grant_is_confirmed_on_its_own_connection,
    write_of_another_connection_is_no_grant,
    lost_confirmation_is_retried,
    claims_of_waiters_are_confirmed,
);

/// The time that a replica has to confirm a grant in these tests.
const TIME: Duration = Duration::from_millis(300);

pub(crate) fn by_one() -> Confirm {
    Confirm::replicas(1).timeout(TIME)
}

/// A primary with one replica, behind a proxy that records commands.
pub(crate) fn pair(server: fn() -> Builder) -> (Replicated, Proxy) {
    let deployment = Replicated::start(server, 1).unwrap_or_else(|error| panic!("{error}"));
    let proxy = Proxy::start(deployment.primary().addr()).expect("a proxy");
    (deployment, proxy)
}

pub(crate) fn exists(server: &Server, key: &str) -> bool {
    redis::cmd("EXISTS").arg(key).query(&mut server.cli()).expect("EXISTS")
}

/// Takes locks until `client` waits for a hidden replica, which its first count can miss on a busy
/// machine. `WAIT 1 1` only checks the command.
pub(crate) fn await_count(client: &dyn TestClient, proxy: &Proxy) {
    wait_until("the client has counted the replica", || {
        _ = client.try_acquire(&LockOptions::new("order:counted"));
        proxy.commands().iter().any(|it| it.is("WAIT 1") && !it.is("WAIT 1 1"))
    });
}

/// Returns the error of a confirmed acquire, and how long it took.
#[track_caller]
pub(crate) fn unconfirmed(client: &dyn TestClient, options: &LockOptions) -> (Error, Duration) {
    let began = Instant::now();
    match client.acquire(options) {
        Err(error) => (error, began.elapsed()),
        Ok(_) => panic!("granted"),
    }
}

/// The acquire fails in time, and its key is deleted.
fn disconnected_replica_confirms_nothing(driver: &dyn Driver) {
    for server in [Server::redis7, Server::valkey9] {
        let (deployment, proxy) = pair(server);
        let client = client_at(driver, proxy.url());
        let options = LockOptions::new("k").wait(30_000).confirm(by_one());
        drop(take(&*client, &options).release());
        assert_ne!(proxy.count("WAIT 1"), 0, "{:?}", proxy.texts());

        proxy.clear();
        deployment.link(0).cut();
        let (error, took) = unconfirmed(&*client, &options);
        assert!(matches!(error, Error::NotReplicated { acked: 0, required: 1, .. }), "{error}");
        assert!(error.is_transient() && !error.is_busy());
        assert!(took >= TIME, "{took:?}");
        assert_eq!(proxy.count("WAIT 1 300"), 1, "no second attempt: {:?}", proxy.texts());
        assert!(!exists(deployment.primary(), "k"), "it was given back");

        deployment.link(0).mend();
        deployment.await_sync().expect("in sync");
        drop(take(&*client, &options).release());
    }
}

fn busy_lock_waits_for_no_replica(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::redis7);
    let holder = client_at(driver, deployment.primary().url());
    let client = client_at(driver, proxy.url());
    let guard = take(&*holder, &LockOptions::new("k").ttl(600_000));
    deployment.link(0).stall();
    let options = LockOptions::new("k").confirm(by_one());
    // Only the first call takes the lock for a free one, and sends a short `WAIT` along.
    assert!(client.try_acquire(&options).expect("no fault").is_none());
    proxy.clear();
    assert!(client.try_acquire(&options).expect("no fault").is_none());
    assert_eq!(proxy.count("WAIT 1"), 0, "{:?}", proxy.texts());
    drop(guard.release());
}

/// WAIT covers the writes of its connection, so nothing but other grants may come between.
fn grant_is_confirmed_on_its_own_connection(driver: &dyn Driver) {
    let (_deployment, proxy) = pair(Server::valkey9);
    let client = client_at(driver, proxy.url());
    thread::scope(|scope| {
        for task in 0..12 {
            let client = client.another();
            scope.spawn(move || {
                for round in 0..10 {
                    let options = LockOptions::new(format!("k{task}:{round}")).confirm(by_one());
                    drop(take(&*client, &options).release());
                }
            });
        }
    });
    let commands = proxy.commands();
    let mut connections = std::collections::BTreeSet::new();
    let mut grants = 0;
    for (at, grant) in
        commands.iter().enumerate().filter(|(_, command)| command.to_string().starts_with("SET k"))
    {
        let after = commands[at..].iter().filter(|command| command.connection == grant.connection);
        // Once a second, a look at the record comes first, and takes some of the wait's time.
        let is_look = |text: &str| text.starts_with("INFO") || text.contains("tairlock:replicas");
        let mut texts = after.map(ToString::to_string);
        let next = texts.find(|it| !it.starts_with("SET k") && !is_look(it)).expect("a command");
        let limit = next.strip_prefix("WAIT 1 ").and_then(|it| it.parse().ok());
        assert!(limit.is_some_and(|it| (1..=300).contains(&it)), "{next} after {grant}");
        grants += 1;
        connections.insert(grant.connection);
    }
    assert_eq!(grants, 120);
    assert!((1..=12).contains(&connections.len()), "{connections:?}");
}

/// The reply to a grant is lost, and the same token is found on another connection. That has written nothing, which
/// a Valkey would confirm at once.
fn write_of_another_connection_is_no_grant(driver: &dyn Driver) {
    for server in [Server::redis7, Server::valkey9] {
        let (deployment, proxy) = pair(server);
        let client = client_at(driver, proxy.url());
        deployment.link(0).stall();
        proxy.once("SET k", Fault::SwallowAndCut);
        let options = LockOptions::new("k").wait(2_000).confirm(by_one());
        let (error, _) = unconfirmed(&*client, &options);
        assert!(matches!(error, Error::NotReplicated { acked: 0, .. }), "{error}");
        assert!(!exists(deployment.primary(), "k"), "it was given back");
        // And with the replica there, it is confirmed.
        deployment.link(0).mend();
        proxy.once("SET k", Fault::SwallowAndCut);
        let guard = take(&*client, &options);
        assert!(guard.lease().is_held());
        let copy: Vec<u8> =
            redis::cmd("GET").arg("k").query(&mut deployment.replica(0).cli()).unwrap();
        assert_eq!(copy, guard.lease().token().as_bytes());
    }
}

/// Several waiters of one client claim their offers at the same time, so they may share a `WAIT`.
fn claims_of_waiters_are_confirmed(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::valkey9);
    let (holder, client) =
        (client_at(driver, deployment.primary().url()), client_at(driver, proxy.url()));
    let keys = ["a", "b", "c", "d"];
    for has_replica in [true, false] {
        let held = keys.map(|key| take(&*holder, &LockOptions::new(key).ttl(600_000)));
        let confirm =
            if has_replica { Confirm::replicas(1).timeout(HANG_TIMEOUT) } else { by_one() };
        thread::scope(|scope| {
            let waiters = keys.map(|key| {
                let options = LockOptions::new(key).ttl(600_000).wait(60_000).confirm(confirm);
                let client = client.another();
                scope.spawn(move || client.acquire(&options))
            });
            await_queue_length(deployment.primary(), keys.len());
            if !has_replica {
                deployment.link(0).stall();
            }
            held.into_iter().for_each(|guard| drop(guard.release()));
            for (key, waiter) in keys.into_iter().zip(waiters) {
                let outcome = waiter.join().expect("the waiter");
                if !has_replica {
                    let error = outcome.map(drop).expect_err("no replica has the claim");
                    assert!(matches!(error, Error::NotReplicated { acked: 0, .. }), "{error}");
                    assert!(!exists(deployment.primary(), key), "it was given back");
                    continue;
                }
                let (guard, mut replica) = (outcome.expect("served"), deployment.replica(0).cli());
                let copy: (Vec<u8>, u64) =
                    redis::pipe().get(key).pttl(key).query(&mut replica).unwrap();
                assert_eq!(copy.0, guard.lease().token().as_bytes());
                assert!(copy.1 > 300_000, "the replica has only the offer: {} ms", copy.1);
                drop(guard.release());
            }
        });
    }
}

fn lost_confirmation_is_retried(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::redis7);
    for fault in [Fault::Swallow, Fault::SwallowAndCut, Fault::CutMidFrame, Fault::LoseRequest] {
        let client = client_at(driver, proxy.url());
        proxy.once("WAIT 1", fault.clone());
        let options = LockOptions::new("k").ttl(3_000).wait(5_000).confirm(by_one());
        let guard = take(&*client, &options);
        assert!(guard.lease().is_held(), "{fault:?}");
        // It counts from the command that won, which is the first.
        let left: u64 = redis::cmd("PTTL").arg("k").query(&mut deployment.primary().cli()).unwrap();
        assert!(guard.lease().remaining() <= Duration::from_millis(left), "{fault:?}");
        drop(guard.release());
        assert!(!exists(deployment.primary(), "k"), "{fault:?}");
    }
}
