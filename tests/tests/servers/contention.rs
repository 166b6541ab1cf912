//! Waiting for a lock that another client holds: hand-over, its cost, and faults during it.

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock::{Error, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
    targets::tair,
    test_server::TestServer,
};

use crate::{
    HANG_TIMEOUT, client_at, fairness::await_queue_length, for_each_driver, patient_client_at,
    polling_client_at, take, try_client_at,
};

for_each_driver!(
    noticed_release_costs_one_command,
    deleted_key_is_pushed_on_every_server,
    resp2_push_uses_a_second_connection,
    embedded_server_wakes_waiters,
    killed_holders_key_is_acquired_after_its_ttl,
    release_before_subscription_is_not_missed,
    killed_listener_strands_no_waiter,
    restarted_server_strands_no_waiter,
    waiter_without_tracking_permission_polls,
    waiter_without_tracking_polls,
    poll_mode_opens_no_listener,
    local_waiters_cost_a_single_query,
    idle_wait_sends_few_commands,
    timed_out_waiter_blocks_no_other,
    timed_out_waits_leave_no_subscription,
);

/// A wait in milliseconds whose last attempt comes too late to pass for a hand-over.
pub(crate) const LONG_WAIT: u64 = 2_000 * HANG_TIMEOUT.as_secs();

/// Returns the commands that a waiter may have sent since `began`. It polls until its listener is open, however long that takes.
fn few_since(began: Instant) -> usize {
    10 * (1 + usize::try_from(began.elapsed().as_secs()).expect("a short time"))
}

/// Sets a key for so long that only a deletion can end the hold.
pub(crate) fn hold(server: &Server, key: &str) {
    redis::cmd("SET")
        .arg(key)
        .arg("another holder")
        .arg("EX")
        .arg(600)
        .exec(&mut server.cli())
        .unwrap();
}

pub(crate) fn delete(server: &Server, key: &str) {
    redis::cmd("DEL").arg(key).exec(&mut server.cli()).expect("DEL");
}

/// Waits until the server tracks so many keys for listeners.
pub(crate) fn await_tracked(server: &Server, keys: usize) {
    let mut cli = server.cli();
    wait_until(&format!("the server tracks {keys} keys"), || tracks(&mut cli, keys));
}

/// Returns whether the server tracks so many keys for listeners now.
fn tracks(cli: &mut redis::Connection, keys: usize) -> bool {
    let stats: String = redis::cmd("INFO").arg("stats").query(cli).expect("INFO");
    stats.lines().any(|line| line == format!("tracking_total_keys:{keys}"))
}

/// Returns the cost of waiting: the lock commands that were sent.
fn lock_commands(proxy: &Proxy) -> Vec<String> {
    let about = |command: &str| ["PTTL", "SET", "GET", "EVALSHA", "EVAL"].contains(&command);
    let mut commands = proxy.commands();
    commands.retain(|command| !command.to_string().contains("tairlock:probe"));
    commands.iter().map(|command| command.name()).filter(|name| about(name)).collect()
}

/// Lets a client wait for a busy key, frees it with `freeing`, and returns the time until the grant.
pub(crate) fn hand_over(
    client: &dyn TestClient,
    key: &str,
    until_waiting: impl FnOnce(),
    freeing: impl FnOnce(),
) -> Duration {
    thread::scope(|scope| {
        let waiter = client.another();
        let served = scope.spawn(move || {
            let guard = waiter.acquire(&LockOptions::new(key).wait(LONG_WAIT)).expect("served");
            (Instant::now(), guard)
        });
        until_waiting();
        let freed = Instant::now();
        freeing();
        let (at, guard) = served.join().expect("the waiter");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        let took = at.saturating_duration_since(freed);
        assert!(took < HANG_TIMEOUT, "it was served only at the end of its wait");
        took
    })
}

fn noticed_release_costs_one_command(driver: &dyn Driver) {
    // By DELEX, by DELIFEQ, by CAD, by a script.
    let servers: [fn() -> Builder; 4] =
        [Server::redis8, Server::valkey9, || tair(Server::redis7()), Server::redis62];
    for start in servers {
        let server = start().start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        // The holder watches no lease, so each tracked key is the waiter's.
        let holder = polling_client_at(driver, server.url());
        let waiter = patient_client_at(driver, proxy.url());
        // The listener is open before the commands are counted, because its opening wakes the waiter once more.
        let _busy = take(&*holder, &LockOptions::new("opens the listener").ttl(600_000));
        let options = LockOptions::new("opens the listener").wait(200);
        while !tracks(&mut server.cli(), 1) {
            assert!(waiter.acquire(&options).is_err());
        }
        let guard = take(&*holder, &LockOptions::new("k").ttl(600_000));
        let until = || {
            await_tracked(&server, 2);
            proxy.clear();
        };
        let mut commands = Vec::new();
        let took = thread::scope(|scope| {
            let served = scope.spawn(|| {
                let guard = waiter.acquire(&LockOptions::new("k").wait(LONG_WAIT)).expect("served");
                (Instant::now(), lock_commands(&proxy), guard)
            });
            until();
            let freed = Instant::now();
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
            let (at, sent, guard) = served.join().expect("the waiter");
            commands.extend(sent);
            drop(guard);
            at.saturating_duration_since(freed)
        });
        assert_eq!(commands, ["EVALSHA"]);
        assert!(took < HANG_TIMEOUT, "{took:?}");
    }
}

fn deleted_key_is_pushed_on_every_server(driver: &dyn Driver) {
    for start in [Server::redis7, Server::redis62, Server::redis8, Server::valkey9] {
        let server = start().start().expect("a server");
        let client = client_at(driver, server.url());
        hold(&server, "k");
        hand_over(&*client, "k", || await_tracked(&server, 1), || delete(&server, "k"));
    }
}

fn resp2_push_uses_a_second_connection(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.deny("HELLO");
    let client = client_at(driver, proxy.url());
    hold(&server, "k");
    hand_over(&*client, "k", || await_tracked(&server, 1), || delete(&server, "k"));
    assert_eq!(proxy.count("SUBSCRIBE __redis__:invalidate"), 1, "{:?}", proxy.texts());
    // Its connections end with the client, the one that reads too.
    drop(client);
    await_channels(&server, 0);
}

fn embedded_server_wakes_waiters(driver: &dyn Driver) {
    let test_server = TestServer::memory();
    let client = |test_server| driver.client(test_server, &Config::default()).expect("a client");
    let (holder, waiter) = (client(&test_server), client(&test_server));
    let TestServer::Memory(store) = &test_server else { unreachable!("memory") };
    let guard = take(&*holder, &LockOptions::new("k").ttl(600_000));
    let listened_for =
        || wait_until("a subscription", || store.with_store(|store| store.tracked()) > 0);
    let freeing = || assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    hand_over(&*waiter, "k", listened_for, freeing);
    assert_eq!(store.with_store(|store| store.tracked()), 0, "no subscription is left");
}

/// A holder that was killed has left its key.
fn killed_holders_key_is_acquired_after_its_ttl(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let began = Instant::now();
    redis::cmd("SET").arg("k").arg("dead").arg("PX").arg(700).exec(&mut server.cli()).unwrap();
    let guard = client.acquire(&LockOptions::new("k").wait(LONG_WAIT)).expect("served");
    assert!(began.elapsed() >= Duration::from_millis(600), "{:?}", began.elapsed());
    assert!(began.elapsed() < HANG_TIMEOUT, "{:?}", began.elapsed());
    // It was not polled: the waiter knows the TTL.
    let is_about_k = |text: &&String| text.starts_with("SET k") || text.starts_with("PTTL k");
    assert!(
        proxy.texts().iter().filter(is_about_k).count() <= few_since(began),
        "{:?}",
        proxy.texts()
    );
    drop(guard);
}

/// redisson#1763, #5761: the key is free before the subscription exists.
fn release_before_subscription_is_not_missed(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    hold(&server, "k");
    // The subscription is confirmed late, with the invalidation or after it.
    proxy.once("PTTL k", Fault::Delay(Duration::from_millis(300)));
    let waits = || assert!(proxy.wait_for("PTTL k", 1, HANG_TIMEOUT), "{:?}", proxy.texts());
    hand_over(&*client, "k", waits, || delete(&server, "k"));
    // And if the key was deleted before the command came. With another client: this one now yields to others.
    let client = client_at(driver, proxy.url());
    hold(&server, "k");
    proxy.clear();
    proxy.once("SET k", Fault::Delay(Duration::from_millis(300)));
    let waits = || assert!(proxy.wait_for("SET k", 1, HANG_TIMEOUT), "{:?}", proxy.texts());
    hand_over(&*client, "k", waits, || delete(&server, "k"));
}

/// Kills every connection whose flags in `CLIENT LIST` have one of these letters.
pub(crate) fn kill(server: &Server, flags: &[char]) -> usize {
    let mut cli = server.cli();
    let clients: String = redis::cmd("CLIENT").arg("LIST").query(&mut cli).expect("CLIENT LIST");
    let mut killed = 0;
    for client in clients.lines() {
        let field = |name: &str| client.split(' ').find_map(|field| field.strip_prefix(name));
        let (id, has) = (field("id=").expect("an id"), field("flags=").expect("flags"));
        if has.contains(flags) {
            let kill = ["KILL", "ID", id];
            killed += redis::cmd("CLIENT").arg(&kill).query::<usize>(&mut cli).expect("killed");
        }
    }
    killed
}

fn killed_listener_strands_no_waiter(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    // The command connection, and the tracking connection if it is another.
    for flags in [&['t'], &['P']] {
        hold(&server, "k");
        let waits = || {
            await_tracked(&server, 1);
            if kill(&server, flags) > 0 {
                // A dead listener's keys are forgotten when they next change.
                hold(&server, "k");
            }
        };
        hand_over(&*client, "k", waits, || {
            await_tracked(&server, 1);
            delete(&server, "k");
        });
    }
}

fn restarted_server_strands_no_waiter(driver: &dyn Driver) {
    let mut server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    hold(&server, "k");
    thread::scope(|scope| {
        let waiter = client.another();
        let served = scope.spawn(move || waiter.acquire(&LockOptions::new("k").wait(30_000)));
        await_tracked(&server, 1);
        server.kill();
        server.restart().expect("it comes back, without the key");
        let guard = served.join().expect("the waiter").expect("served");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    });
    // And the next waiter gets a push again.
    hold(&server, "k");
    hand_over(&*client, "k", || await_tracked(&server, 1), || delete(&server, "k"));
}

fn waiter_without_tracking_permission_polls(driver: &dyn Driver) {
    let rules = "ada on >secret ~* +@all -client|tracking";
    let server = Server::redis7().user(rules).start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let url = format!("redis://ada:secret@127.0.0.1:{}/", proxy.port());
    let client = try_client_at(driver, url).expect("a client");
    assert_polls(&*client, &server, &proxy);
}

fn waiter_without_tracking_polls(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.deny("CLIENT TRACKING");
    let client = client_at(driver, proxy.url());
    assert_polls(&*client, &server, &proxy);
}

fn assert_polls(client: &dyn TestClient, server: &Server, proxy: &Proxy) {
    hold(server, "k");
    // It polls in the queue.
    let waits = || {
        assert!(proxy.wait_for("EVALSHA", 8, HANG_TIMEOUT), "{:?}", proxy.texts());
        await_queue_length(server, 1);
    };
    hand_over(client, "k", waits, || delete(server, "k"));
    // A refused command is not sent again and again.
    assert!(proxy.count("CLIENT TRACKING") <= 1, "{:?}", proxy.texts());
    assert!(proxy.accepted() <= 5, "{} connections", proxy.accepted());
}

fn poll_mode_opens_no_listener(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let config = Config { polls: true, ..Config::at(proxy.url()) };
    let client = driver.connect(&config).expect("a client");
    assert_polls(&*client, &server, &proxy);
    assert_eq!((proxy.count("CLIENT TRACKING"), proxy.count("PTTL")), (0, 0));
}

/// rueidis#602: a hundred waiters, a bounded number of commands.
fn local_waiters_cost_a_single_query(driver: &dyn Driver) {
    const WAITERS: usize = 100;
    /// The requests that the first waiter in a queue sends beyond those of any other, because its pauses grow more slowly.
    const OF_FIRST_WAITER: usize = 11;
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    hold(&server, "k");
    let began = Instant::now();
    thread::scope(|scope| {
        let waiting: Vec<_> = (0..WAITERS)
            .map(|_| {
                let waiter = client.another();
                scope.spawn(move || {
                    let guard =
                        waiter.acquire(&LockOptions::new("k").wait(60_000)).expect("served");
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                })
            })
            .collect();
        await_tracked(&server, 1);
        let before = lock_commands(&proxy).len();
        assert!(
            before <= few_since(began) + OF_FIRST_WAITER,
            "{before} commands of {WAITERS} waiters: {:?}",
            proxy.texts()
        );
        delete(&server, "k");
        for waiter in waiting {
            waiter.join().expect("served");
        }
    });
    // An acquire and a release each, and a few more.
    let all = lock_commands(&proxy).len();
    assert!(all <= 2 * WAITERS + 40, "{all} commands");
}

/// A long wait sends few commands, and times out in time.
fn idle_wait_sends_few_commands(driver: &dyn Driver) {
    const CLIENTS: usize = 10;
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let holder = patient_client_at(driver, server.url());
    // Renewed every second, of which every waiter gets a push.
    let guard = take(&*holder, &LockOptions::new("k").ttl(3_000));
    let clients: Vec<_> = (0..CLIENTS).map(|_| patient_client_at(driver, proxy.url())).collect();
    thread::scope(|scope| {
        for client in &clients {
            scope.spawn(|| match client.acquire(&LockOptions::new("k").wait(3_000)).map(|_| ()) {
                Err(Error::TimedOut { waited, .. }) => {
                    assert!(waited >= Duration::from_secs(3), "{waited:?}");
                }
                other => panic!("{other:?}"),
            });
        }
    });
    let sent = lock_commands(&proxy).len();
    // A waiter that polls sends more than 30.
    assert!(sent <= CLIENTS * 25, "{sent} commands of {CLIENTS} waiters in 3 s");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

/// python-redis-lock#14, #71: a wake-up for a waiter that has left.
fn timed_out_waiter_blocks_no_other(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let (first, second) = (client_at(driver, server.url()), client_at(driver, server.url()));
    hold(&server, "k");
    for client in [&first, &second] {
        let gave_up = client.acquire(&LockOptions::new("k").wait(100)).map(|_| ());
        assert!(matches!(gave_up, Err(Error::TimedOut { .. })), "{gave_up:?}");
    }
    delete(&server, "k");
    // The late release wakes no waiter, and the next two are served.
    hold(&server, "k");
    thread::scope(|scope| {
        for client in [&first, &second] {
            scope.spawn(|| {
                let guard = client.acquire(&LockOptions::new("k").wait(30_000)).expect("served");
                assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
            });
        }
        await_tracked(&server, 1);
        delete(&server, "k");
    });
}

/// Waits until so many channels are subscribed to.
fn await_channels(server: &Server, count: usize) {
    let mut cli = server.cli();
    wait_until(&format!("{count} open channels"), || {
        let open: Vec<String> = redis::cmd("PUBSUB").arg("CHANNELS").query(&mut cli).unwrap();
        open.len() == count
    });
}

/// redisson#3573, #4064: waiting for many keys, in vain, leaves no subscription and no connection.
fn timed_out_waits_leave_no_subscription(driver: &dyn Driver) {
    const KEYS: usize = 40;
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let keys: Vec<String> = (0..KEYS).map(|key| format!("k{key}")).collect();
    keys.iter().for_each(|key| hold(&server, key));
    thread::scope(|scope| {
        for key in &keys {
            let waiter = client.another();
            scope.spawn(move || {
                let gave_up = waiter.acquire(&LockOptions::new(key).wait(400)).map(|_| ());
                assert!(matches!(gave_up, Err(Error::TimedOut { .. })), "{gave_up:?}");
            });
        }
    });
    // One listener serves all keys.
    assert!(proxy.count("CLIENT TRACKING") <= 1, "{:?}", proxy.texts());
    keys.iter().for_each(|key| delete(&server, key));
    await_tracked(&server, 0);
    assert!(client.close());
    drop(client);
    await_channels(&server, 0);
    assert!(proxy.wait_for_connections(0, HANG_TIMEOUT), "{} connections", proxy.connections());
}
