//! The sequential round trips of each operation and its waits for replicas, which a proxy counts.

use std::{collections::BTreeSet, slice, thread, time::Duration};

use tairlock::Confirm;
use tairlock_tests::{
    Proxy, Server,
    deployment::{Cluster, Replicated},
    driver::{
        BlockingDriver, Config, Driver, LockOptions, OnceOptions, Part, TestClient, TokioDriver,
        ValueOptions,
    },
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{for_either_driver, push, take};

for_either_driver!(
    hand_over_takes_two_round_trips_and_one_for_replicas,
    thousand_locks_take_four_round_trips_and_two_waits,
    free_locks_share_one_wait_for_each_shard,
    locks_behind_a_busy_one_share_one_wait,
    only_the_first_try_at_a_busy_lock_waits_for_replicas,
);

/// The calls of which the cheapest counts. Others also open connections, load scripts or renew.
const CALLS: usize = 12;

const PERMIT: Part = Part::Permits { of: 1, count: 1 };

/// The name of an operation, its round trips without and with replicas, its `WAIT`s with replicas,
/// and its call on a new key.
type Row = (&'static str, [usize; 3], fn(&dyn TestClient, &str));

const OPERATIONS: [Row; 13] = [
    ("lock", [2, 2, 1], |client, key| hold(client, &lock(key))),
    ("lock without a wait", [2, 2, 1], |client, key| hold(client, &lock(key).wait(0))),
    ("fenced lock", [2, 2, 1], |client, key| hold(client, &lock(key).fenced())),
    ("permit", [2, 2, 1], |client, key| hold(client, &lock(key).part(PERMIT))),
    ("reader", [2, 2, 1], |client, key| hold(client, &lock(key).part(Part::Read))),
    ("writer", [2, 2, 1], |client, key| hold(client, &lock(key).part(Part::Write))),
    ("three locks", [2, 2, 1], |client, key| hold_all(client, &locks(key, 3))),
    ("update", [2, 2, 1], update),
    ("update of two values", [2, 2, 1], |client, key| {
        let all = [1, 2].map(|nth| ValueOptions::new(format!("{key}:{nth}")));
        let updated = client.update_values(&all, None, &mut |values| {
            values.fill(Some(Vec::new()));
            Ok(())
        });
        updated.expect("an update");
    }),
    ("fenced write", [1, 1, 1], |client, key| {
        client.fenced_set(key.as_bytes(), b"", 1).expect("set")
    }),
    ("first run", [5, 5, 3], |client, key| once(client, key, || ())),
    ("replay", [1, 1, 0], |client, _| once(client, "replayed", || ())),
    ("first run with an update", [7, 7, 4], |client, key| {
        // The body of an async run cannot call this blocking interface on its own thread.
        once(client, key, || {
            thread::scope(|it| _ = it.spawn(|| update(client, &format!("{key}:v"))))
        });
    }),
];

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(600_000).wait(600_000)
}

fn hold(client: &dyn TestClient, lock: &LockOptions) {
    assert!(take(client, lock).release().expect("a release").was_held());
}

fn locks(key: &str, count: usize) -> Vec<LockOptions> {
    (0..count).map(|nth| lock(&format!("{key}:{nth}"))).collect()
}

fn hold_all(client: &dyn TestClient, all: &[LockOptions]) {
    client.acquire_all(all).expect("the locks").release().expect("a release");
}

fn waits(proxies: &[Proxy]) -> usize {
    proxies.iter().map(|proxy| proxy.count("WAIT")).sum()
}

fn update(client: &dyn TestClient, key: &str) {
    client.value(&ValueOptions::new(key)).update_or(b"", &mut push).expect("an update");
}

fn once(client: &dyn TestClient, key: &str, body: impl Fn()) {
    let ran = client.once(&OnceOptions::new(key), &mut |_| {
        body();
        Ok(Vec::new())
    });
    assert_eq!(ran.expect("a run"), Some(Vec::new()));
}

fn config(at: Endpoint, confirm: Option<Confirm>) -> Config {
    // The longest timeout that the default TTL of a run allows.
    let confirm = confirm.map(|it| it.timeout(Duration::from_secs(3)));
    Config { confirm, ..Config::patient(at) }
}

/// Asserts the table for an async and a blocking client. A call sends one request after the other,
/// so the sum over its connections is the number of its sequential round trips.
fn assert_counts(proxies: &[Proxy], config: &Config, has_replicas: bool) {
    for driver in [&TokioDriver::default() as &dyn Driver, &BlockingDriver] {
        // A listener would watch the leases, which no call waits for.
        let client = driver.connect(&Config { polls: true, ..config.clone() });
        let (client, case) = (client.expect("a client"), (driver.name(), config.confirm));
        let counted = OPERATIONS.map(|(name, _, call)| {
            let counts = (0..CALLS).map(|nth| {
                proxies.iter().for_each(Proxy::clear);
                call(&*client, &format!("{{slot}}:{case:?}:{name}:{nth}"));
                (proxies.iter().map(Proxy::round_trips).sum::<usize>(), waits(proxies))
            });
            (name, counts.min().expect("a call"))
        });
        let expected = OPERATIONS.map(|(name, [alone, replicated, waits], _)| {
            (name, if has_replicas { (replicated, waits) } else { (alone, 0) })
        });
        assert_eq!(counted, expected, "{case:?}");
    }
}

#[test]
fn server_without_a_replica_costs_no_round_trip() {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    assert_counts(slice::from_ref(&proxy), &Config::patient(proxy.url()), false);
}

#[test]
fn replicas_of_a_primary_cost_no_round_trip() {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let degrading = Confirm::degrading_after(1, Duration::from_secs(600));
    for confirm in [None, Some(Confirm::replicas(1)), Some(degrading)] {
        assert_counts(slice::from_ref(&proxy), &config(Endpoint::Url(proxy.url()), confirm), true);
    }
}

/// A question that joins each pipeline costs no round trip, but can cost the server more than the lock.
#[test]
fn hosted_server_gets_only_the_commands_of_a_call() {
    type Call = fn(&dyn TestClient, &str);
    let calls: [(Call, &str, usize); 3] = [
        (|client, key| hold(client, &lock(key)), "SET ROLE WAIT DELIFEQ EXISTS", 240),
        (update, "EVALSHA EVALSHA ROLE WAIT", 180),
        (
            |client, key| {
                let forever =
                    OnceOptions { keep: tairlock::Expiry::LONGEST, ..OnceOptions::new(key) };
                client.once(&forever, &mut |_| Ok(Vec::new())).expect("a run");
            },
            "EVALSHA SET ROLE WAIT EVALSHA ROLE WAIT EVALSHA ROLE WAIT DELIFEQ EXISTS",
            900,
        ),
    ];
    // With this much free memory, the question about eviction is rarely due.
    let servers =
        Replicated::start(|| Server::valkey9().managed().maxmemory("8gb"), 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    // Tokens contain the label, which is otherwise as long as the name of the machine.
    let config = Config::patient(Builder::as_managed_user(&proxy.url()));
    let config = Config { polls: true, label: Some("web-1:42"), ..config };
    for driver in [&TokioDriver::default() as &dyn Driver, &BlockingDriver] {
        let client = driver.connect(&config).expect("a client");
        for (at, (call, expected, most_bytes)) in calls.into_iter().enumerate() {
            let costs = (10..10 + CALLS).map(|nth| {
                proxy.clear();
                call(&*client, &format!("{}:{at}:{nth}", &driver.name()[..2]));
                let sent = proxy.all_commands();
                let names: Vec<_> =
                    sent.iter().map(|it| String::from_utf8_lossy(&it.words[0])).collect();
                (sent.iter().flat_map(|it| &it.words).map(Vec::len).sum::<usize>(), names.join(" "))
            });
            let (bytes, names) = costs.min().expect("a call");
            assert!(
                names == expected && bytes <= most_bytes,
                "{}: {bytes} bytes in {names}",
                driver.name()
            );
        }
    }
}

#[test]
fn replicas_under_sentinels_cost_no_round_trip() {
    let deployment = crate::connected::deployment();
    let proxy = Proxy::start(deployment.servers()[0].addr()).expect("a proxy");
    let at = Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
    let all = deployment.servers().iter().chain(deployment.sentinels());
    let ports = all.map(|it| (it.port(), it.port()));
    let ports = Some(ports.chain([(deployment.servers()[0].port(), proxy.port())]).collect());
    for confirm in [None, Some(Confirm::connected_of(2))] {
        let config = Config { ports: Option::clone(&ports), ..config(at.clone(), confirm) };
        assert_counts(slice::from_ref(&proxy), &config, true);
    }
}

#[test]
fn replicas_in_a_cluster_cost_no_round_trip() {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let at = Endpoint::Cluster(cluster.urls());
    for confirm in [None, Some(Confirm::degrading(1))] {
        assert_counts(cluster.proxies(), &config(at.clone(), confirm), true);
    }
}

fn hand_over_takes_two_round_trips_and_one_for_replicas(driver: &dyn Driver) {
    for (replicas, confirm, expected) in
        [(0, None, 2), (1, None, 3), (1, Some(Confirm::replicas(1)), 3)]
    {
        let servers = Replicated::start(Server::redis7, replicas).expect("servers");
        let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
        let observer = crate::patient(driver, Endpoint::Url(servers.primary().url()));
        let config = config(Endpoint::Url(proxy.url()), confirm);
        let clients = [(); 2].map(|()| driver.connect(&config).expect("a client"));
        for lock in [lock("lock"), lock("fenced").fenced(), lock("permit").part(PERMIT)] {
            let (mut guard, mut counts) = (take(&*clients[1], &lock), Vec::new());
            for next in clients.iter().cycle().take(CALLS) {
                guard = thread::scope(|scope| {
                    let waiter = scope.spawn(|| take(&**next, &lock));
                    wait_until("a waiter", || observer.waiters(&lock.key).expect("a count") == 1);
                    proxy.clear();
                    _ = guard.release().expect("a release");
                    waiter.join().expect("the waiter")
                });
                // The listeners send neither scripts nor `WAIT`.
                let commands = proxy.commands().into_iter();
                let own = commands.filter(|it| it.name().starts_with("EVAL") || it.is("WAIT"));
                counts.push(own.map(|it| it.round_trip).collect::<BTreeSet<_>>().len());
            }
            _ = guard.release().expect("a release");
            // A waiter that refreshes its entry at that moment adds one, or claims before the count.
            assert!(counts.contains(&expected), "{confirm:?} {lock:?}: {counts:?}");
        }
    }
}

fn thousand_locks_take_four_round_trips_and_two_waits(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let config = Config { polls: true, ..Config::patient(proxy.url()) };
    let client = driver.connect(&config).expect("a client");
    // The proxy must have a whole pipeline before it passes the first reply on.
    proxy.delay(Duration::from_millis(100));
    wait_until("the fewest round trips", || {
        proxy.clear();
        hold_all(&*client, &locks("k", 1_000));
        let commands = proxy.all_commands();
        let pipelines = commands.chunk_by(|one, next| one.round_trip == next.round_trip);
        assert!(pipelines.map(<[_]>::len).max() < Some(1_000), "the limit of Tair's proxy");
        (proxy.round_trips(), proxy.count("WAIT")) == (4, 2)
    });
}

fn free_locks_share_one_wait_for_each_shard(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let client = crate::patient(driver, Endpoint::Cluster(cluster.urls()));
    let counts = (0..CALLS).map(|nth| {
        cluster.proxies().iter().for_each(Proxy::clear);
        hold_all(&*client, &locks(&nth.to_string(), 100));
        waits(cluster.proxies())
    });
    assert_eq!(counts.min(), Some(3));
}

/// A call that had found its 100 locks busy took them one by one, with a `WAIT` each.
fn locks_behind_a_busy_one_share_one_wait(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let holder = crate::patient(driver, Endpoint::Url(servers.primary().url()));
    let waiter = crate::patient(driver, Endpoint::Url(proxy.url()));
    let counts = (0..CALLS).map(|nth| {
        let all = locks(&nth.to_string(), 100);
        let guards = holder.acquire_all(&all).expect("free locks");
        thread::scope(|scope| {
            scope.spawn(|| hold_all(&*waiter, &all));
            wait_until("a waiter", || holder.waiters(&all[0].key).expect("a count") == 1);
            proxy.clear();
            guards.release().expect("a release");
        });
        proxy.count("WAIT")
    });
    // One is for the lock that it has waited for.
    assert_eq!(counts.min(), Some(2));
}

fn only_the_first_try_at_a_busy_lock_waits_for_replicas(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let holder = crate::patient(driver, Endpoint::Url(servers.primary().url()));
    let rival = crate::patient(driver, Endpoint::Url(proxy.url()));
    let _held = take(&*holder, &lock("k"));
    let counts = (0..CALLS).map(|_| {
        proxy.clear();
        assert!(rival.try_acquire(&lock("k")).expect("a reply").is_none());
        proxy.count("WAIT")
    });
    assert_eq!(counts.min(), Some(0));
}
