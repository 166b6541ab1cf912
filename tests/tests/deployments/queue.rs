//! The queue of waiters in a cluster: the order of arrival, turns, a slot that moves, and a lost message.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use redis::Connection;
use tairlock::{Key, ReleaseOutcome};
use tairlock_core::{
    key::slot::{queue_key, slot},
    op::{MIN_OFFER, Op, Response},
};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::Cluster,
    documented::permissions,
    driver::{Config, Driver, LockOptions, Part, TestClient, TestGuard},
    exchange::send,
    proxy::Fault,
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{client_of, cluster_of, for_either_driver, in_cluster, key_at, patient, take};

for_either_driver!(
    clients_of_a_cluster_are_served_in_order,
    client_waits_in_several_slots_of_a_node,
    clients_of_a_cluster_take_turns,
    moved_slot_costs_no_waiter,
    waiters_are_served_while_a_slot_moves,
    moving_slot_aborts_no_script_halfway,
    lost_message_of_a_node_costs_one_refresh,
    old_cluster_queues_waiters_without_hints,
    documented_permissions_allow_a_cluster_queue,
);

const CLIENTS: usize = 5;

/// The clients in the queue of `key`, on the node of `cli`.
fn queue_length(cli: &mut Connection, key: &str) -> usize {
    let queue = queue_key(&Key::new(key).expect("a key"));
    redis::cmd("ZCARD").arg(queue.as_bytes()).query(cli).unwrap_or_default()
}

/// The same without ended entries. A waiter that meets a moving slot leaves one behind, and joins again with another token.
fn live_waiters(cli: &mut Connection, key: &str) -> usize {
    match send(cli, &Op::ListWaiters(Key::new(key).expect("a key"))) {
        Ok(Response::WaiterList { listed, .. }) => listed.len(),
        _ => 0,
    }
}

/// Lets clients wait for `key` one after the other, calls `release`, and returns their turns.
fn serve(
    cluster: &Cluster,
    client: &(impl Fn() -> Box<dyn TestClient> + Sync),
    key: &str,
    release: impl FnOnce() -> Instant,
) -> Turns {
    let mut cli = cluster.nodes()[cluster.owner(key.as_bytes()).expect("an owner")].cli();
    let order = Mutex::new(Vec::new());
    let released = thread::scope(|scope| {
        for name in 0..CLIENTS {
            let order = &order;
            scope.spawn(move || {
                let guard = take(&*client(), &LockOptions::new(key).wait(60_000));
                order.lock().expect("no panic").push((name, Instant::now()));
                assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
            });
            wait_until("a client in the queue", || queue_length(&mut cli, key) == name + 1);
        }
        release()
    });
    Turns { released, grants: order.into_inner().expect("no panic") }
}

/// Releases the lock, and returns the moment before.
fn release_now(guard: Box<dyn TestGuard>) -> Instant {
    let now = Instant::now();
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    now
}

#[derive(Debug)]
struct Turns {
    released: Instant,
    /// Each client's place at its arrival, and the time of its grant.
    grants: Vec<(usize, Instant)>,
}

impl Turns {
    /// A waiter that gets no core for a whole offer is passed, so the order holds up to the first such pause.
    #[track_caller]
    fn assert_in_order(&self) {
        let mut last = self.released;
        let prompt = self
            .grants
            .iter()
            .take_while(|(_, at)| *at - std::mem::replace(&mut last, *at) < MIN_OFFER);
        assert!(prompt.enumerate().all(|(place, (name, _))| place == *name), "{self:?}");
    }
}

fn clients_of_a_cluster_are_served_in_order(driver: &dyn Driver) {
    for server in [Server::redis7, Server::valkey9] {
        let cluster = cluster_of(server);
        let holder = in_cluster(driver, &cluster);
        for at in 0..3 {
            let key = key_at(&cluster, at);
            let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
            serve(&cluster, &|| in_cluster(driver, &cluster), &key, || release_now(guard))
                .assert_in_order();
        }
    }
}

fn client_waits_in_several_slots_of_a_node(driver: &dyn Driver) {
    let cluster = cluster_of(Server::valkey9);
    let (holder, waiter) = (in_cluster(driver, &cluster), in_cluster(driver, &cluster));
    let mut keys: Vec<String> = (0..16).map(|number| format!("key{number}")).collect();
    keys.retain(|key| usize::from(slot(key.as_bytes())) < 16_384 / 3);
    assert!(keys.len() > 2, "{keys:?}");
    let hold = |key: &String| take(&*holder, &LockOptions::new(key).ttl(60_000));
    let held: Vec<_> = keys.iter().map(hold).collect();
    let mut cli = cluster.nodes()[0].cli();
    thread::scope(|scope| {
        for key in &keys {
            let waiter = waiter.another();
            scope.spawn(move || take(&*waiter, &LockOptions::new(key).wait(60_000)).release());
            wait_until("the client in the queue", || queue_length(&mut cli, key) == 1);
        }
        wait_until("a channel in each slot", || subscribers(&mut cli) == keys.len());
        for guard in held {
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        }
    });
}

/// The holder keeps the lock until the other client waits. Then that one is next.
fn clients_of_a_cluster_take_turns(driver: &dyn Driver) {
    const EACH: usize = 100;
    let cluster = cluster_of(Server::redis7);
    let (clients, key) = ([(); 2].map(|()| in_cluster(driver, &cluster)), key_at(&cluster, 1));
    let (order, is_alone) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    thread::scope(|scope| {
        for (name, client) in clients.iter().enumerate() {
            let (order, is_alone, key) = (&order, &is_alone, &key);
            let mut cli = cluster.nodes()[1].cli();
            scope.spawn(move || {
                for _ in 0..EACH {
                    let guard = take(&**client, &LockOptions::new(key).wait(60_000));
                    order.lock().expect("no panic").push(name);
                    wait_until("the other client in the queue", || {
                        is_alone.load(Ordering::Relaxed) || queue_length(&mut cli, key) == 1
                    });
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                }
                is_alone.store(true, Ordering::Relaxed);
            });
        }
    });
    let order = order.into_inner().expect("no panic");
    // One client has begun before the other, and in the end one is alone.
    let first = order.iter().position(|name| *name != order[0]).expect("both have the lock");
    let last =
        order.iter().rposition(|name| *name != order[order.len() - 1]).expect("both have it");
    let both = &order[first..=last];
    let swaps = both.windows(2).filter(|two| two[0] != two[1]).count();
    assert!(both.len() > EACH && swaps * 20 >= both.len() * 19, "{swaps}: {order:?}");
}

fn moved_slot_costs_no_waiter(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let (holder, key) = (in_cluster(driver, &cluster), key_at(&cluster, 0));
    let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
    let turns = serve(&cluster, &|| in_cluster(driver, &cluster), &key, || {
        for to in [1, 2] {
            cluster.move_slot(slot(key.as_bytes()), to).expect("moved");
            let (moved, mut cli) = (Instant::now(), cluster.nodes()[to].cli());
            wait_until("every client in the queue", || {
                live_waiters(&mut cli, &key) == CLIENTS && subscribers(&mut cli) == CLIENTS
            });
            // The check of a silent connection would find it out after 5 s.
            assert!(moved.elapsed() < Duration::from_secs(4), "{:?}", moved.elapsed());
        }
        release_now(guard)
    });
    let took = turns.released.elapsed();
    turns.assert_in_order();
    // By messages: without them, each would wait for its refresh.
    assert!(took < Duration::from_secs(2), "{took:?}");
}

/// No script runs until the move ends, which may take long.
fn waiters_are_served_while_a_slot_moves(driver: &dyn Driver) {
    let cluster = cluster_of(Server::valkey9);
    let (holder, key) = (in_cluster(driver, &cluster), key_at(&cluster, 1));
    let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
    let turns = serve(&cluster, &|| in_cluster(driver, &cluster), &key, || {
        cluster.begin_move(slot(key.as_bytes()), 2).expect("begun");
        release_now(guard)
    });
    let took = turns.released.elapsed();
    assert!(took < Duration::from_secs(30), "they waited for the TTL: {took:?}");
    assert_eq!(turns.grants.len(), CLIENTS);
    assert!(cluster.importing(slot(key.as_bytes()), 2), "the move has ended");
}

/// A lock with a fence and a waiter has all its keys, which a script in a moving slot needs to start.
/// A script that started and aborted halfway could grant more permits than there are.
fn moving_slot_aborts_no_script_halfway(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let (holder, key) = (in_cluster(driver, &cluster), key_at(&cluster, 1));
    let options = LockOptions::new(&key).part(Part::Write).fenced().ttl(60_000).wait(30_000);
    let (guard, mut cli) = (take(&*holder, &options), cluster.nodes()[1].cli());
    thread::scope(|scope| {
        scope.spawn(|| drop(take(&*in_cluster(driver, &cluster), &options)));
        wait_until("a client in the queue", || queue_length(&mut cli, &key) == 1);
        cluster.begin_move(slot(key.as_bytes()), 2).expect("begun");
        assert_eq!(guard.release().expect("a release that goes on"), ReleaseOutcome::Unknown);
        cluster.move_slot(slot(key.as_bytes()), 2).expect("moved");
    });
}

/// The subscribed channels on the node of `cli`.
fn subscribers(cli: &mut Connection) -> usize {
    let channels: Vec<String> =
        redis::cmd("PUBSUB").arg("SHARDCHANNELS").query(cli).expect("PUBSUB SHARDCHANNELS");
    channels.len()
}

fn lost_message_of_a_node_costs_one_refresh(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let (holder, waiter) = (in_cluster(driver, &cluster), in_cluster(driver, &cluster));
    let (key, proxy) = (key_at(&cluster, 2), &cluster.proxies()[2]);
    let guard = take(&*holder, &LockOptions::new(&key).ttl(600_000));
    let mut cli = cluster.nodes()[2].cli();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            let guard = take(&*waiter, &LockOptions::new(&key).wait(240_000));
            (Instant::now(), guard)
        });
        wait_until("the client in the queue", || queue_length(&mut cli, &key) == 1);
        // The first waiter also tracks the key.
        assert!(proxy.wait_for(&format!("PTTL {key}"), 2, HANG_TIMEOUT), "{:?}", proxy.texts());
        proxy.silence("SSUBSCRIBE");
        // The blocking driver receives invalidations on another connection than the one that queries.
        proxy.silence(if driver.name() == "blocking" { "SUBSCRIBE" } else { "PTTL" });
        let began = Instant::now();
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        let (served, guard) = waiting.join().expect("served");
        let took = served.saturating_duration_since(began);
        assert!(took < HANG_TIMEOUT, "{took:?}");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    });
    outlasts_silent_listeners(driver, &cluster, &*holder);
}

/// Lets a client wait at a node whose tracking connection never opens, and then at one whose channel falls silent.
fn outlasts_silent_listeners(driver: &dyn Driver, cluster: &Cluster, holder: &dyn TestClient) {
    // The listener of a client opens with a connection to the first node of its map.
    let is_unused = |at: &usize| cluster.proxies()[*at].count("CLIENT TRACKING") == 0;
    let at = (0..2).find(is_unused).expect("only one node is the first");
    let lock = LockOptions::new(key_at(cluster, at)).ttl(600_000);
    let proxy = &cluster.proxies()[at];
    let _guard = take(holder, &lock);
    let limit = Some(Duration::from_millis(200));
    let wait_for = |words: &str, config: Config| {
        let client = driver.connect(&Config { is_lazy: true, ..config }).expect("a client");
        proxy.clear();
        wait_until(words, || {
            let has_sent = proxy.count(words) > 0;
            let error = client.acquire(&lock.clone().wait(300)).err().expect("it is held");
            has_sent && error.is_busy()
        });
        client
    };
    let patient = Config::patient(Endpoint::Cluster(cluster.urls()));
    proxy.always("CLIENT TRACKING", Fault::Swallow);
    wait_for("CLIENT TRACKING", Config { response: limit, ..patient.clone() });
    proxy.heal();
    // A connection is checked after five connect timeouts of silence.
    let _idle = wait_for("SSUBSCRIBE", Config { connect: limit, ..patient });
    proxy.silence("SSUBSCRIBE");
    assert!(proxy.wait_for_close("SSUBSCRIBE", HANG_TIMEOUT), "{:?}", proxy.texts());
}

/// Lets `waiter` wait for a key of node 0 that `holder` releases. Each release is noticed by an invalidation.
fn notices_releases(cluster: &Cluster, holder: &dyn TestClient, waiter: &dyn TestClient) {
    let (key, mut cli) = (key_at(cluster, 0), cluster.nodes()[0].cli());
    // The second release is by a client that knows of the other one.
    for _ in 0..2 {
        let guard = take(holder, &LockOptions::new(&key).ttl(600_000));
        thread::scope(|scope| {
            let waiting = scope.spawn(|| {
                let guard = take(waiter, &LockOptions::new(&key).wait(240_000));
                (Instant::now(), guard)
            });
            wait_until("the key is tracked", || {
                let stats: String = redis::cmd("INFO").arg("stats").query(&mut cli).expect("INFO");
                stats.contains("tracking_total_keys:1\r")
            });
            let began = Instant::now();
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
            let (served, guard) = waiting.join().expect("served");
            let took = served.saturating_duration_since(began);
            assert!(took < HANG_TIMEOUT, "{took:?}");
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        });
    }
}

/// Redis 6.2 has no sharded channels.
fn old_cluster_queues_waiters_without_hints(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis62).expect("a cluster");
    let [holder, waiter] = [(); 2].map(|()| in_cluster(driver, &cluster));
    notices_releases(&cluster, &*holder, &*waiter);
    let key = key_at(&cluster, 1);
    let proxy = &cluster.proxies()[1];
    for has_resp3 in [true, false] {
        proxy.clear();
        let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
        let release = || {
            assert!(!has_resp3 || proxy.wait_for("SSUBSCRIBE", CLIENTS, HANG_TIMEOUT));
            release_now(guard)
        };
        let client = || patient(driver, Endpoint::Cluster(cluster.urls()));
        serve(&cluster, &client, &key, release).assert_in_order();
        // Without RESP3, no message could arrive, so a client asks for none.
        assert_eq!(proxy.count("SSUBSCRIBE") > 0, has_resp3);
        proxy.deny("HELLO");
    }
}

fn documented_permissions_allow_a_cluster_queue(driver: &dyn Driver) {
    let purposes = [
        "locks",
        "notifications, to waiters and to holders",
        "a queue of waiters, instead of competition",
        "a queue of waiters in a cluster, in addition",
        "a cluster",
    ];
    let rules = purposes.map(permissions).join(" ");
    let start = |rules: &str| {
        let rules = format!("worker on >secret resetchannels ~key* {rules}");
        cluster_of(|| Server::redis7().user(&rules))
    };
    let client = |cluster: &Cluster| {
        let with_login = |url: &String| url.replace("redis://", "redis://worker:secret@");
        let urls = cluster.urls().iter().map(with_login).collect();
        client_of(driver, Endpoint::Cluster(urls)).unwrap_or_else(|error| panic!("{error}"))
    };
    let cluster = start(&rules);
    let (holder, key) = (client(&cluster), key_at(&cluster, 1));
    let guard = take(&*holder, &LockOptions::new(&key).ttl(60_000));
    serve(&cluster, &|| client(&cluster), &key, || release_now(guard)).assert_in_order();

    let cluster = start(&rules.replace("+ssubscribe", ""));
    notices_releases(&cluster, &*client(&cluster), &*client(&cluster));
}
