//! No large command is pipelined after a blocking `WAIT`, because Valkey 9 stalls a command that is
//! split there.

use std::{collections::HashMap, slice, time::Duration};

use tairlock::{CommandSet, Confirm};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Cluster, Replicated, Sentinels},
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    proxy::Command,
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{
    degrading::{pass_grace_period, send},
    for_either_driver, key_at, take,
};

for_either_driver!(
    endpoint_gets_nothing_long_behind_a_wait,
    cluster_gets_nothing_long_behind_a_wait,
    sentinels_primary_gets_nothing_long_behind_a_wait,
    questions_precede_the_wait,
    record_is_read_without_a_further_round_trip,
    record_is_read_before_the_write_behind_what_may_be_a_proxy,
    record_by_its_script_keeps_the_acknowledgement,
);

/// The bytes that every TCP connection carries in one packet.
const PACKET: usize = 536;

const DEGRADING: Confirm = Confirm::degrading_after(2, Duration::from_secs(600));

fn connect(driver: &dyn Driver, at: Endpoint, confirm: Confirm) -> Box<dyn TestClient> {
    let confirm = Some(confirm.timeout(Duration::from_millis(80)));
    let config = Config { confirm, confirms_writes: true, ..Config::patient(at) };
    driver.connect(&config).expect("a client")
}

/// Makes confirmed calls with early and with separate waits. They fail while a replica is missing.
fn call(client: &dyn TestClient, key: &str) {
    let (large, timeout) = (vec![b'x'; 20_000], Duration::from_millis(200));
    let lock = LockOptions::new(format!("{{{key}}}:lock")).ttl(600_000);
    drop(client.acquire(&lock));
    drop(client.acquire(&lock.fenced().wait(500)));
    let value = ValueOptions { timeout, ..ValueOptions::new(format!("{{{key}}}:value")) };
    drop(client.value(&value).overwrite(&large));
    let once = OnceOptions { wait: timeout, ..OnceOptions::new(format!("{{{key}}}:run")) };
    drop(client.once(&once, &mut |_| Ok(large.clone())));
}

/// Requires that a pipeline fits into one packet if a command follows a `WAIT` that can block.
#[track_caller]
fn assert_order(proxies: &[Proxy], situation: &str) {
    let blocks = |command: &Command| command.is("WAIT") && !command.is("WAIT 0");
    let mut waits = 0;
    for proxy in proxies {
        let mut commands = proxy.all_commands();
        commands.sort_by_key(|it| (it.connection, it.round_trip));
        let is_same =
            |a: &Command, b: &Command| (a.connection, a.round_trip) == (b.connection, b.round_trip);
        for pipeline in commands.chunk_by(is_same) {
            let Some(at) = pipeline.iter().position(blocks) else { continue };
            let bytes: usize =
                pipeline.iter().flat_map(|it| &it.words).map(|it| it.len() + 8).sum();
            let names: Vec<_> = pipeline.iter().map(Command::name).collect();
            let is_last = at + 1 == pipeline.len();
            assert!(is_last || bytes <= PACKET, "{situation}: {bytes} bytes in {names:?}");
            waits += 1;
        }
        proxy.clear();
    }
    assert_ne!(waits, 0, "{situation}: nothing has waited for replicas");
}

fn endpoint_gets_nothing_long_behind_a_wait(driver: &dyn Driver) {
    for (confirm, has_evalsha) in
        [(Confirm::replicas(2), true), (DEGRADING, true), (DEGRADING, false)]
    {
        let servers = Replicated::start(Server::valkey9, 2).expect("servers");
        let (primary, proxy) = (servers.primary(), Proxy::start(servers.primary().addr()));
        let proxy = proxy.expect("a proxy");
        if !has_evalsha {
            send(primary, "ACL SETUSER default -evalsha");
        }
        let client = connect(driver, Endpoint::Url(proxy.url()), confirm);
        let check = |situation: &str| {
            for key in [situation, &format!("{situation}, after a flush")] {
                call(&*client, key);
                assert_order(slice::from_ref(&proxy), &format!("{confirm:?}: {key}"));
                send(primary, "SCRIPT FLUSH");
            }
        };
        check("healthy");
        servers.link(1).stall();
        check("late");
        servers.link(1).cut();
        await_one_replica(primary);
        check("dead");
        if confirm == DEGRADING {
            pass_grace_period(primary);
            // The record must also be kept where a digest is of no use.
            _ = take(&*client, &LockOptions::new("k").ttl(600_000).wait(60_000)).release();
            check("degraded");
        }
    }
}

/// A nearly full server is asked about eviction with each grant, and the `INFO` stalled behind the `WAIT`.
fn questions_precede_the_wait(driver: &dyn Driver) {
    let evicting =
        || Server::valkey9().maxmemory("8mb").config(["maxmemory-policy", "volatile-lru"]);
    let servers = Replicated::start(evicting, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let client = driver.connect(&Config::patient(proxy.url())).expect("a client");
    let value = client.value(&ValueOptions::new("v"));
    wait_until("a question in the pipeline of a wait", || {
        proxy.clear();
        drop(client.acquire(&LockOptions::new("k").wait(60_000)).expect("a lock"));
        value.overwrite(&[b'x'; 20_000]).expect("a write");
        let commands = proxy.all_commands();
        let trips = |words| {
            let named = commands.iter().filter(move |it| it.is(words));
            named.map(|it| (it.connection, it.round_trip))
        };
        assert_order(slice::from_ref(&proxy), "a server that can evict");
        trips("INFO stats").any(|asked| trips("WAIT 1").any(|it| it == asked))
    });
}

fn cluster_gets_nothing_long_behind_a_wait(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::valkey9).expect("a cluster");
    let client = connect(driver, Endpoint::Cluster(cluster.urls()), Confirm::degrading(1));
    call(&*client, &key_at(&cluster, 0));
    assert_order(cluster.proxies(), "healthy");
    let key = key_at(&cluster, 1);
    cluster.nodes()[4].pause();
    call(&*client, &key);
    assert_order(cluster.proxies(), "late");
}

fn sentinels_primary_gets_nothing_long_behind_a_wait(driver: &dyn Driver) {
    let mut sentinels = Sentinels::in_production(Server::valkey9, 2).expect("sentinels");
    let proxy = Proxy::start(sentinels.servers()[0].addr()).expect("a proxy");
    let at = Endpoint::Sentinel(sentinels.name().to_owned(), sentinels.urls());
    let confirm = Some(Confirm::connected_of(2).timeout(Duration::from_millis(80)));
    let mut ports: HashMap<_, _> =
        sentinels.servers().iter().map(|it| (it.port(), it.port())).collect();
    ports.insert(sentinels.servers()[0].port(), proxy.port());
    let config =
        Config { confirm, confirms_writes: true, ports: Some(ports), ..Config::patient(at) };
    let client = driver.connect(&config).expect("a client");
    call(&*client, "healthy");
    assert_order(slice::from_ref(&proxy), "healthy");
    sentinels.servers()[2].pause();
    call(&*client, "late");
    assert_order(slice::from_ref(&proxy), "late");
    sentinels.servers_mut()[2].kill();
    call(&*client, "dead");
    assert_order(slice::from_ref(&proxy), "dead");
}

/// The pipeline of a lock's `WAIT` carries the script once a second.
fn record_is_read_without_a_further_round_trip(driver: &dyn Driver) {
    grant_with_poll(driver, CommandSet::Detect, 1);
}

/// The script followed the `WAIT`, in a third round trip. It must not come between the write and
/// the `WAIT` either, which a proxy could then send to the script's shard.
fn record_is_read_before_the_write_behind_what_may_be_a_proxy(driver: &dyn Driver) {
    let commands = grant_with_poll(driver, CommandSet::Valkey, 2);
    let place = |words| commands.iter().rposition(|it| it.is(words)).expect(words);
    assert!(place("EVAL") < place("SET k"), "{commands:?}");
}

/// Returns the commands on the connection of a grant that has read the record within its `round_trips`.
fn grant_with_poll(
    driver: &dyn Driver,
    command_set: CommandSet,
    round_trips: usize,
) -> Vec<Command> {
    let servers = Replicated::start(Server::valkey9, 2).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let confirm = Some(DEGRADING.timeout(HANG_TIMEOUT));
    let config = Config { confirm, command_set, ..Config::patient(Endpoint::Url(proxy.url())) };
    let mut commands = Vec::new();
    let client = driver.connect(&config).expect("a client");
    // A busy machine can delay a replica beyond the first `WAIT`.
    wait_until("a poll of the record in the round trips of a grant", || {
        proxy.clear();
        let guard = take(&*client, &LockOptions::new("k").ttl(600_000));
        commands = proxy.commands();
        _ = guard.release().expect("a release");
        let own = commands.iter().find(|it| it.is("SET k")).expect("a grant").connection;
        commands.retain(|it| it.connection == own);
        let mut trips: Vec<_> = commands.iter().map(|it| it.round_trip).collect();
        trips.dedup();
        commands.iter().any(|it| it.is("EVAL")) && trips.len() == round_trips
    });
    commands
}

/// On Redis 7.0, a `WAIT 0` beside that script does not count a replica that has just acknowledged.
/// A user without `EVALSHA` once sent hundreds of waits for one lock for that reason.
fn record_by_its_script_keeps_the_acknowledgement(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 2).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    send(servers.primary(), "ACL SETUSER default -evalsha");
    servers.link(1).cut();
    await_one_replica(servers.primary());
    let client = connect(driver, Endpoint::Url(proxy.url()), DEGRADING);
    let lock = |key: u32| LockOptions::new(key.to_string()).ttl(600_000);
    client.acquire(&lock(0)).map(drop).expect_err("the grace period has just begun");
    pass_grace_period(servers.primary());
    let patient = DEGRADING.timeout(HANG_TIMEOUT);
    let guards: Vec<_> = (1..=10)
        .map(|key| {
            proxy.clear();
            (take(&*client, &lock(key).confirm(patient)), proxy.count("WAIT"))
        })
        .collect();
    // The median, because a busy machine can delay the replica beyond a `WAIT`.
    let mut waits: Vec<_> = guards.iter().map(|(_, waits)| *waits).collect();
    waits.sort_unstable();
    assert_eq!(waits[5], 1, "{waits:?}");
}

fn await_one_replica(primary: &Server) {
    wait_until("the primary has lost a replica", || {
        let info = redis::cmd("INFO").arg("replication").query::<String>(&mut primary.cli());
        info.expect("INFO").contains("connected_slaves:1")
    });
}
