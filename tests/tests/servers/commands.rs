//! The commands of each operation: exactly those of the design, as the server receives them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions, Part, TestGuards},
    proxy::Command,
    real_time::wait_until,
    server::Builder,
    targets::tair,
};

use crate::{HANG_TIMEOUT, for_each_driver, patient_client_at, polling_client_at, take};

for_each_driver!(
    redis_7_takes_a_single_round_trip_each,
    valkey_9_takes_a_single_round_trip_each,
    hundred_renewals_take_a_single_round_trip,
    free_locks_of_all_kinds_take_a_single_round_trip,
    refused_options_are_never_sent,
    server_without_a_replica_is_asked_in_passing,
);

/// Returns the recorded commands, without the `PING` that an async connection may send when a reply is late.
pub(crate) fn sent(driver: &dyn Driver, proxy: &Proxy) -> Vec<Command> {
    let mut commands = proxy.commands();
    commands.retain(|command| driver.name() == "blocking" || !command.is("PING"));
    commands
}

/// Returns the number of round trips of the commands in [`sent`].
pub(crate) fn round_trips(driver: &dyn Driver, proxy: &Proxy) -> usize {
    sent(driver, proxy).iter().map(|command| command.round_trip).collect::<BTreeSet<_>>().len()
}

fn redis_7_takes_a_single_round_trip_each(driver: &dyn Driver) {
    one_round_trip_each(driver, Server::redis7(), "EVALSHA", "EVALSHA");
}

fn valkey_9_takes_a_single_round_trip_each(driver: &dyn Driver) {
    one_round_trip_each(driver, Server::valkey9(), "EVALSHA", "DELIFEQ");
}

/// The commands of each operation.
fn one_round_trip_each(driver: &dyn Driver, server: Builder, renew: &str, release: &str) {
    let server = server.start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = polling_client_at(driver, proxy.url());

    // Every connection is open, and every script known, after one round of everything.
    let guard = take(&*client, &LockOptions::new("warm").ttl(3_000));
    assert!(proxy.wait_for(renew, 2, HANG_TIMEOUT));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);

    proxy.clear();
    let guard = take(&*client, &LockOptions::new("k"));
    assert_eq!(sent(driver, &proxy).len(), 1, "{:?}", proxy.texts());
    assert_eq!((proxy.count("SET k"), round_trips(driver, &proxy)), (1, 1));
    proxy.clear();
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    let names: Vec<_> = sent(driver, &proxy).iter().map(Command::name).collect();
    assert_eq!(names, [release, "EXISTS"], "the second one looks for waiters");
    assert_eq!(round_trips(driver, &proxy), 1);

    let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
    proxy.clear();
    assert!(proxy.wait_for(renew, 1, HANG_TIMEOUT), "renewed");
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(100)), None);
    assert_eq!(sent(driver, &proxy).len(), 1, "{:?}", proxy.texts());
    assert_eq!(round_trips(driver, &proxy), 1);

    proxy.clear();
    assert!(client.try_acquire(&LockOptions::new("k")).expect("no fault").is_none());
    assert_eq!(sent(driver, &proxy).len(), 1, "busy is told in one command: {:?}", proxy.texts());
    drop(guard);
}

fn hundred_renewals_take_a_single_round_trip(driver: &dyn Driver) {
    // Each renewal is a command of its own there. Scripts would be coalesced.
    let server = tair(Server::valkey9()).start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = polling_client_at(driver, proxy.url());
    let warm = take(&*client, &LockOptions::new("warm").ttl(3_000));
    assert!(proxy.wait_for("CAS warm", 1, HANG_TIMEOUT));
    drop(warm);

    let ttl = 18_000;
    let take = |number| take(&*client, &LockOptions::new(format!("k{number}")).ttl(ttl));
    let guards: Vec<_> = (0..100).map(take).collect();
    proxy.clear();
    assert!(guards.iter().all(|guard| guard.lease().is_held()));
    assert!(proxy.wait_for("CAS", 100, HANG_TIMEOUT));
    let trips = round_trips(driver, &proxy);
    assert!(trips <= 2, "{trips} round trips");
    drop(guards);
}

fn free_locks_of_all_kinds_take_a_single_round_trip(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = polling_client_at(driver, proxy.url());
    let parts = [Part::Whole, Part::Write, Part::Permits { of: 3, count: 2 }];
    let acquire = |name: &str, wait| {
        let options = |(number, part): (usize, &Part)| {
            LockOptions::new(format!("{name}{number}")).part(*part).wait(wait)
        };
        let all: Vec<_> = parts.iter().cycle().take(20).enumerate().map(options).collect();
        client.acquire_all(&all)
    };
    // The scripts are known after that.
    let release = |guards: Box<dyn TestGuards>| guards.release().expect("release");
    assert_eq!(release(acquire("warm", 0).expect("free locks")), [ReleaseOutcome::Released; 20]);
    for (name, wait) in [("a", 0), ("b", 60_000)] {
        proxy.clear();
        let guards = acquire(name, wait).expect("free locks");
        assert_eq!(
            (sent(driver, &proxy).len(), round_trips(driver, &proxy)),
            (20, 1),
            "{:?}",
            proxy.texts()
        );
        if wait == 0 {
            proxy.clear();
            assert!(acquire(name, wait).is_err_and(|error| error.is_busy()));
            assert_eq!(round_trips(driver, &proxy), 1, "busy is told as fast");
        }
        proxy.clear();
        assert_eq!(release(guards), [ReleaseOutcome::Released; 20]);
        // The seven plain locks are one call, which also looks at their queues. A busy machine may leave no time for that.
        let coalesced = proxy.commands().iter().any(|command| command.coalesced() == 7);
        assert_eq!(
            (sent(driver, &proxy).len(), round_trips(driver, &proxy)),
            (13 + if coalesced { 1 } else { 2 * 7 }, 1),
            "{:?}",
            proxy.texts()
        );
    }
}

/// The default confirmation costs it no round trip, connection or key.
fn server_without_a_replica_is_asked_in_passing(driver: &dyn Driver) {
    let server = Server::valkey9().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let began = Instant::now();
    let client = patient_client_at(driver, proxy.url());
    proxy.clear();
    wait_until("a question for replicas", || {
        let guard = take(&*client, &LockOptions::new("k").ttl(600_000));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        proxy.count("INFO replication") > 0
    });
    assert!(proxy.count("INFO") as u64 <= began.elapsed().as_secs(), "one each second");
    // These are only the commands that have not joined a pipeline. A probe has `WAIT 0`.
    let is_for_replicas = |it: &Command| it.is("INFO") || it.is("WAIT 1");
    assert!(!proxy.commands().iter().any(is_for_replicas), "{:?}", proxy.texts());
    assert_eq!(redis::cmd("EXISTS").arg("tairlock:replicas").query(&mut server.cli()), Ok(false));
}

/// Invalid options are not sent, because servers react to them differently.
fn refused_options_are_never_sent(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    proxy.clear();
    let day = Duration::from_secs(24 * 3600);
    for ttl in [
        Duration::ZERO,
        Duration::from_nanos(1),
        Duration::from_micros(999),
        Duration::from_millis(9),
        24 * day + Duration::from_millis(1),
        Duration::MAX,
    ] {
        assert!(client.acquire(&LockOptions { ttl, ..LockOptions::new("k") }).is_err(), "{ttl:?}");
    }
    assert!(client.acquire(&LockOptions::new("")).is_err());
    assert!(client.acquire(&LockOptions::new(vec![b'k'; 65 * 1024])).is_err());
    assert_eq!(proxy.texts(), Vec::<String>::new());
}
