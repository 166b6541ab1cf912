//! The default confirmation: what a client with only a URL does on each kind of deployment.
//!
//! The tests end a grace period by changing the server's record. Most run on Valkey, whose `WAIT`
//! covers only the writes of its own connection.

use std::{thread, time::Duration};

use tairlock::{BackendErrorKind, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Replicated, Sentinels, await_acks},
    driver::{BlockingDriver, Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    proxy::{Command, Fault, Profile},
    real_time::wait_until,
    server::Twemproxy,
    test_server::Endpoint,
};

use crate::{
    cluster_of,
    degrading::{await_no_replica, end_grace_period, grant},
    for_either_driver, key_at, kind, patient, push, send,
};

for_either_driver!(
    server_without_a_replica_costs_nothing,
    write_fails_or_survives_the_failover,
    replica_that_attaches_to_an_idle_client_is_awaited,
    pause_ends_and_leaves_no_cost,
    update_in_a_pause_stores_nothing,
    server_that_cannot_confirm_stops_no_call,
    sentinels_excuse_their_only_replica_when_it_is_dead,
    restarted_primary_still_needs_its_replica,
);

fn client(driver: &dyn Driver, url: String) -> Box<dyn TestClient> {
    patient(driver, Endpoint::Url(url))
}

fn servers(replicas: usize) -> Replicated {
    Replicated::start(Server::valkey9, replicas).expect("servers")
}

fn value() -> ValueOptions {
    ValueOptions::new("v")
}

/// Returns the error of a lock for which `required` replicas are too many.
#[track_caller]
fn refusal(client: &dyn TestClient, key: &str, required: u32) -> String {
    let error = client.acquire(&LockOptions::new(key)).map(drop).expect_err("refused");
    assert!(
        matches!(error, Error::NotReplicated { required: it, .. } if it == required),
        "{error}"
    );
    error.to_string()
}

/// Ends the period until a lock is granted. A client that is watching may store it again meanwhile.
fn end_pause(client: &dyn TestClient, primary: &Server, key: &str) {
    wait_until("the pause has ended", || {
        end_grace_period(primary);
        client.acquire(&LockOptions::new(key)).is_ok_and(|guard| guard.release().is_ok())
    });
}

/// Returns the number in the record of a server outside of a cluster.
fn remembered(primary: &Server) -> Option<u32> {
    let record: Option<String> = send(primary, "HGET tairlock:replicas needed");
    record.map(|it| it.split(' ').next().expect("a word").parse().expect("a number"))
}

/// Lets the time pass for which a client relies on its last look. No event marks that.
#[expect(clippy::disallowed_methods, reason = "the client must be idle")]
fn stay_idle() {
    thread::sleep(Duration::from_millis(1_100));
}

fn work(client: &dyn TestClient) {
    grant(client, "k");
    let all = ["a", "b", "c"].map(LockOptions::new);
    client.acquire_all(&all).expect("free locks").release().expect("released");
    let value = client.value(&value());
    value.update_or(b"", &mut push).expect("an update");
    value.update(&mut |_| Ok(())).expect("no change");
}

fn server_without_a_replica_costs_nothing(driver: &dyn Driver) {
    let costs = [None, Some(Confirm::none())].map(|confirm| {
        let server = Server::valkey9().start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client = driver.connect(&Config { confirm, ..Config::patient(proxy.url()) });
        let client = client.expect("a client");
        // The default's start has opened a confirming connection in vain.
        assert!(proxy.wait_for_connections(1, HANG_TIMEOUT));
        let at_start = (proxy.round_trips(), proxy.accepted());
        work(&*client);
        stay_idle();
        work(&*client);
        assert_eq!(proxy.count("INFO replication") >= 2, confirm.is_none());
        let since = (proxy.round_trips() - at_start.0, proxy.accepted() - at_start.1);
        (since, send::<Vec<String>>(&server, "KEYS *"))
    });
    assert_eq!(costs[0], costs[1]);
}

fn write_fails_or_survives_the_failover(driver: &dyn Driver) {
    let mut servers = servers(1);
    let first = client(driver, servers.primary().url());
    let held = first.acquire(&LockOptions::new("held").ttl(600_000).wait(30_000)).expect("free");
    first.value(&value()).update_or(b"", &mut push).expect("an update");
    servers.link(0).cut();
    await_no_replica(servers.primary());
    refusal(&*first, "k", 1);
    first.acquire_all(&["a", "b"].map(LockOptions::new)).map(drop).expect_err("refused");
    first
        .once(&OnceOptions { wait: Duration::ZERO, ..OnceOptions::new("order") }, &mut |_| {
            panic!("it has run")
        })
        .expect_err("refused");
    first.check_health(HANG_TIMEOUT).expect("a pause is no reason to be unready");
    servers.primary_mut().kill();
    servers.promote(0).expect("promoted");
    let second = client(driver, servers.replica(0).url());
    assert!(second.inspect(b"held").expect("a reply").is_some());
    assert_eq!(second.value(&value()).read().expect("a read").expect("a value").value, b"x");
    drop(held);
}

fn replica_that_attaches_to_an_idle_client_is_awaited(driver: &dyn Driver) {
    for is_promoted in [false, true] {
        let primary = Server::valkey9().start().expect("a server");
        let clients = [(); 4].map(|()| client(driver, primary.url()));
        let client = &clients[3];
        let values = [0, 1, 2].map(|at| {
            let options = ValueOptions::new(format!("v{at}"));
            let value =
                clients[at].value(&ValueOptions { timeout: Duration::from_secs(1), ..options });
            (value.create(b"").expect("a value"), value)
        });
        grant(&**client, "k");
        let replica = Server::valkey9().replica_of(&primary).start().expect("a replica");
        wait_until("a replica in sync", || {
            send::<()>(&primary, "PUBLISH in-sync now");
            let info: String = send(&primary, "INFO replication");
            info.contains("state=online") && !info.contains("offset=0,")
        });
        if is_promoted {
            send::<()>(&replica, "REPLICAOF NO ONE");
            await_no_replica(&primary);
        } else {
            replica.pause();
        }
        stay_idle();
        // The first call of each client is executed before it learns of the replica.
        let error = client.acquire(&LockOptions::new("k").ttl(600_000)).map(drop);
        std::assert_matches!(error, Err(Error::NotReplicated { required: 1, .. }));
        wait_until("the release", || !send::<bool>(&primary, "EXISTS k"));
        for (at, (version, value)) in values.iter().enumerate() {
            let written = match at {
                0 => value.update(&mut push),
                1 => value.overwrite(b"x").map(drop),
                _ => value.remove(*version),
            };
            let error = written.expect_err("no confirmation");
            let is_kept = value.read().expect("a read").is_some_and(|it| it.version == *version);
            assert!(is_kept || matches!(error, Error::MaybeCommitted { .. }), "{at}: {error}");
        }
    }
}

fn back_up(primary: &Server) {
    let mut backup = primary.cli();
    backup.send_packed_command(&redis::cmd("SYNC").get_packed_command()).expect("SYNC");
    wait_until("a backlog", || send::<String>(primary, "INFO").contains("repl_backlog_active:1"));
    drop(backup);
    await_no_replica(primary);
}

#[test]
fn acquire_after_a_backup_leaves_no_key_whichever_replies_are_lost() {
    let play = |lost: Option<&str>| {
        let primary = Server::valkey9().start().expect("a server");
        let proxy = Proxy::start(primary.addr()).expect("a proxy");
        let client = client(&BlockingDriver, proxy.url());
        grant(&*client, "before");
        back_up(&primary);
        stay_idle();
        proxy.clear();
        lost.inspect(|it| proxy.always(it, Fault::SwallowAndCut));
        let acquired = client.acquire(&LockOptions::new("k").ttl(600_000));
        let sent = proxy.texts();
        lost.inspect(|it| proxy.allow(it));
        drop(acquired);
        wait_until("the release", || !send::<bool>(&primary, "EXISTS k"));
        sent
    };
    let sent = play(None);
    assert!(sent.len() > 2, "{sent:?}");
    for command in sent {
        play(Some(&command.split(' ').take(2).collect::<Vec<_>>().join(" ")));
    }
}

#[test]
fn backup_fails_no_call_and_costs_no_connection() {
    let primary = Server::valkey9().start().expect("a server");
    let proxy = Proxy::start(primary.addr()).expect("a proxy");
    let client = client(&BlockingDriver, proxy.url());
    grant(&*client, "k");
    back_up(&primary);
    for fence in [1, 2] {
        stay_idle();
        client.fenced_set(b"f", b"", fence).expect("a write that cannot be repeated");
    }
    assert_eq!(proxy.count("INFO commandstats"), 1, "the trace is explained once");
    assert_eq!((proxy.count("ROLE"), remembered(&primary)), (0, None));
}

#[test]
fn new_process_knows_the_number_although_a_replica_is_away() {
    let mut servers = servers(2);
    grant(&*client(&BlockingDriver, servers.primary().url()), "k");
    servers.replica_mut(1).kill();
    wait_until("one link", || {
        send::<String>(servers.primary(), "INFO").contains("connected_slaves:1")
    });
    let error = refusal(&*client(&BlockingDriver, servers.primary().url()), "k", 2);
    let replica = format!(":{} is missing", servers.replica(1).port());
    assert!(error.contains(&replica) && error.contains("`Confirm::none()`"), "{error}");
}

/// After a restart from its disk, only the record tells of the replica, which may have been promoted.
fn restarted_primary_still_needs_its_replica(driver: &dyn Driver) {
    let durable =
        || Server::valkey9().config(["appendonly", "yes"]).config(["appendfsync", "always"]);
    let mut servers = Replicated::start(durable, 1).expect("servers");
    grant(&*client(driver, servers.primary().url()), "k");
    servers.promote(0).expect("promoted");
    servers.primary_mut().restart().expect("a restart");
    assert!(send::<String>(servers.primary(), "INFO").contains("repl_backlog_active:0"));
    refusal(&*client(driver, servers.primary().url()), "k", 1);
}

#[test]
fn replica_that_arrives_cannot_stand_in_for_a_silent_one() {
    let servers = servers(1);
    let client = client(&BlockingDriver, servers.primary().url());
    grant(&*client, "k");
    let _second = Server::valkey9().replica_of(servers.primary()).start().expect("a replica");
    let mut primary = servers.primary().cli();
    wait_until("both are in sync", || {
        redis::cmd("PUBLISH").arg("in-sync").arg("").exec(&mut primary).expect("PUBLISH");
        redis::cmd("WAIT").arg(2).arg(100).query::<u32>(&mut primary).expect("WAIT") == 2
    });
    servers.link(0).stall();
    refusal(&*client, "k", 2);
    assert_eq!(remembered(servers.primary()), Some(2));
}

fn pause_ends_and_leaves_no_cost(driver: &dyn Driver) {
    let servers = servers(1);
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let client = client(driver, proxy.url());
    grant(&*client, "k");
    servers.link(0).cut();
    refusal(&*client, "k", 1);
    // Nobody calls, so only the client's watch can lower the number.
    wait_until("the number has fallen", || {
        end_grace_period(servers.primary());
        remembered(servers.primary()) == Some(0)
    });
    wait_until("no call waits", || {
        proxy.clear();
        work(&*client);
        proxy.count("WAIT") == 0
    });
    servers.link(0).mend();
    servers.await_sync().expect("in sync");
    servers.link(0).stall();
    stay_idle();
    refusal(&*client, "k", 1);
}

#[test]
fn hung_replica_is_given_up_until_it_answers_again() {
    let servers = servers(1);
    let client = client(&BlockingDriver, servers.primary().url());
    grant(&*client, "k");
    servers.link(0).stall();
    refusal(&*client, "k", 1);
    end_pause(&*client, servers.primary(), "k");
    stay_idle();
    work(&*client);
    work(&*self::client(&BlockingDriver, servers.primary().url()));
    assert_eq!(remembered(servers.primary()), Some(0));
    servers.link(0).mend();
    wait_until("the replica counts again", || {
        grant(&*client, "k");
        remembered(servers.primary()) == Some(1)
    });
}

#[test]
fn period_does_not_end_on_a_primary_that_no_new_connection_reaches() {
    let servers = servers(1);
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let client = client(&BlockingDriver, proxy.url());
    grant(&*client, "k");
    servers.promote(0).expect("promoted");
    proxy.refuse(true);
    wait_until("the period is over", || {
        end_grace_period(servers.primary());
        refusal(&*client, "k", 1).contains("no new connection has reached this primary")
    });
    assert_eq!(remembered(servers.primary()), Some(1));
    proxy.retarget(servers.replica(0).addr());
    proxy.refuse(false);
    end_pause(&*client, servers.replica(0), "k");
    client.value(&value()).overwrite(b"").expect("a write");
    assert!(send::<bool>(servers.replica(0), "EXISTS v"));
}

fn update_in_a_pause_stores_nothing(driver: &dyn Driver) {
    let servers = servers(1);
    let client = client(driver, servers.primary().url());
    client.value(&value()).overwrite(b"").expect("a value");
    let paid = client.once(&OnceOptions::new("order"), &mut |_| {
        servers.link(0).stall();
        // An async body cannot block on its own runtime.
        thread::scope(|scope| _ = scope.spawn(|| refusal(&*client, "k", 1)));
        Ok(b"paid".to_vec())
    });
    assert_eq!(paid.expect("a run").expect("a result"), b"paid");
    assert!(
        send::<String>(servers.primary(), "HGET order:tairlock:once value").starts_with("done")
    );
    for client in [client, self::client(driver, servers.primary().url())] {
        let hasty = ValueOptions { timeout: Duration::from_millis(100), ..value() };
        let error = client.value(&hasty).update(&mut push).expect_err("a pause");
        assert!(error.is_transient(), "{error}");
    }
    assert_eq!(send::<String>(servers.primary(), "HGET v value"), "");
}

/// Shows that `client` waits for the hidden replica of `servers`, and that its pause ends.
fn assert_counts_hidden_replica(servers: &Replicated, client: &dyn TestClient) {
    wait_until("the replica is counted", || {
        grant(client, "k");
        remembered(servers.primary()) == Some(1)
    });
    servers.link(0).stall();
    refusal(client, "k", 1);
    end_pause(client, servers.primary(), "k");
}

#[test]
fn hidden_replicas_are_counted() {
    for profile in [Profile::TairStandard, Profile::Azure, Profile::AzureManaged] {
        let servers = servers(1);
        let proxy = Proxy::standing_in(servers.primary().addr(), profile).expect("a proxy");
        assert_counts_hidden_replica(&servers, &*client(&BlockingDriver, proxy.url()));
    }
}

pub(crate) fn as_user(server: &Server, rules: &str) -> String {
    send::<()>(server, &format!("ACL SETUSER app on >secret &* {rules}"));
    server.url().replace("://", "://app:secret@")
}

#[test]
fn server_without_client_id_lists_its_replicas() {
    let mut servers = servers(1);
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    proxy.deny("CLIENT");
    let client = client(&BlockingDriver, proxy.url());
    grant(&*client, "k");
    servers.replica_mut(0).kill();
    let error = refusal(&*client, "k", 1);
    assert!(error.contains(&format!(":{} is missing", servers.replica(0).port())), "{error}");
}

#[test]
fn user_without_info_counts_by_wait() {
    let servers = servers(1);
    let url = as_user(servers.primary(), "~* +@all -@dangerous");
    assert_counts_hidden_replica(&servers, &*client(&BlockingDriver, url));
}

#[test]
fn user_without_the_key_of_the_record_keeps_it_in_memory() {
    let servers = servers(1);
    let url = as_user(servers.primary(), "~k ~a ~b ~c ~v +@all");
    let client = client(&BlockingDriver, url);
    work(&*client);
    servers.link(0).cut();
    refusal(&*client, "k", 1);
    servers.link(0).mend();
    grant(&*client, "k");
    work(&*client);
    assert_eq!(remembered(servers.primary()), None);
}

#[test]
fn user_without_wait_is_refused_only_beside_a_replica() {
    let servers = servers(1);
    let url = as_user(servers.primary(), "~* +@all -wait");
    let error =
        BlockingDriver.connect(&Config::patient(url.clone())).map(drop).expect_err("refused");
    assert!(error.to_string().contains("`+wait`, or accept with `Confirm::none()`"), "{error}");
    let lazy = BlockingDriver
        .connect(&Config { is_lazy: true, ..Config::patient(url) })
        .expect("a client");
    let acquire = || lazy.acquire(&LockOptions::new("k")).map(drop);
    assert_eq!(kind(acquire()), BackendErrorKind::Permission);
    assert_eq!(kind(lazy.check_health(HANG_TIMEOUT)), BackendErrorKind::Permission);
    servers.link(0).cut();
    await_no_replica(servers.primary());
    grant(&*lazy, "k");
    servers.link(0).mend();
    servers.await_sync().expect("in sync");
    stay_idle();
    assert_eq!(kind(acquire()), BackendErrorKind::Permission);
    send::<()>(servers.primary(), "ACL SETUSER app +wait");
    grant(&*lazy, "other");
}

#[test]
fn brief_loss_of_permissions_does_not_end_the_confirmation() {
    let servers = servers(1);
    let url = as_user(servers.primary(), "~* +@all");
    let client = BlockingDriver.connect(&Config::patient(url)).expect("a client");
    grant(&*client, "before");
    send::<()>(servers.primary(), "ACL SETUSER app -wait -info");
    send::<()>(servers.primary(), "CLIENT KILL USER app");
    let refused = client.acquire(&LockOptions::new("meanwhile").wait(120_000));
    assert_eq!(kind(refused.map(drop)), BackendErrorKind::Permission);
    send::<()>(servers.primary(), "ACL SETUSER app +@all");
    grant(&*client, "after");
    servers.link(0).cut();
    refusal(&*client, "k", 1);
}

#[test]
fn own_pool_is_refused_only_beside_a_replica() {
    let servers = servers(1);
    let pool = r2d2::Pool::new(redis::Client::open(servers.primary().url()).expect("a URL"));
    let pool = pool.expect("a pool");
    let builder =
        || tairlock_sync::Client::builder().pool(pool.clone()).response_timeout(HANG_TIMEOUT);
    let error = builder().build().expect_err("refused");
    assert!(error.to_string().contains("by `url` or `redis_client`, or accept"), "{error}");
    let lazy = builder().build_lazy().expect("a client");
    assert_eq!(kind(lazy.lock("k").acquire()), BackendErrorKind::Unsupported);
    let with_url = builder().url(servers.primary().url()).build().expect("a client");
    drop(with_url.lock("other").wait(HANG_TIMEOUT).acquire().expect("confirmed"));
    servers.link(0).cut();
    await_no_replica(servers.primary());
    drop(lazy.lock("k").acquire().expect("no replica"));
}

fn server_that_cannot_confirm_stops_no_call(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    servers.link(0).stall();
    let address = servers.primary().addr();
    let twemproxy = Twemproxy::with_timeout(address, 120_000).expect("twemproxy");
    let echo = Proxy::standing_in(address, Profile::TairEcho).expect("a proxy");
    let renamed = Proxy::start(address).expect("a proxy");
    renamed.deny("WAIT");
    let in_own_words = [Profile::Azure, Profile::IntegerTime].map(|profile| {
        let proxy = Proxy::standing_in(address, profile).expect("a proxy");
        proxy.answer("WAIT", b"-ERR command is not allowed\r\n");
        proxy
    });
    let urls = [twemproxy.url(), echo.url(), renamed.url()];
    for url in urls.into_iter().chain(in_own_words.iter().map(Proxy::url)) {
        for is_lazy in [false, true] {
            let client = driver
                .connect(&Config { is_lazy, ..Config::patient(url.clone()) })
                .expect("a client");
            let guard = client.acquire(&LockOptions::new("k")).expect("the first attempt");
            assert!(guard.release().expect("released").was_held());
        }
    }
}

#[test]
fn refusal_of_wait_in_unknown_words_is_no_reason_to_forget_a_replica() {
    let servers = servers(1);
    grant(&*client(&BlockingDriver, servers.primary().url()), "k");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    proxy.answer("WAIT", b"-ERR purple teapot\r\n");
    let client = client(&BlockingDriver, proxy.url());
    client.acquire(&LockOptions::new("k")).map(drop).expect_err("no confirmation");
    proxy.heal();
    grant(&*client, "k");
}

#[test]
fn kvrocks_goes_on_alone_and_waits_for_its_replica() {
    let primary = Server::kvrocks().start().expect("a server");
    let proxy = Proxy::start(primary.addr()).expect("a proxy");
    let client = client(&BlockingDriver, proxy.url());
    work(&*client);
    let replica = Server::kvrocks().start().expect("a server");
    send::<()>(&replica, &format!("SLAVEOF 127.0.0.1 {}", primary.port()));
    wait_until("the replica is counted", || {
        grant(&*client, "k");
        remembered(&primary) == Some(1)
    });
    // Kvrocks asks its replica for an acknowledgement only if the `WAIT` arrives with a write.
    proxy.clear();
    grant(&*client, "k");
    let commands = proxy.commands();
    let waits: Vec<_> = commands.iter().filter(|it| it.is("WAIT 1 1000")).collect();
    let has_write = |wait: &&Command| {
        let trip = (wait.connection, wait.round_trip);
        commands.iter().any(|it| it.is("SET") && (it.connection, it.round_trip) == trip)
    };
    assert!(!waits.is_empty() && waits.iter().all(has_write), "{:?}", proxy.texts());
    replica.pause();
    wait_until("a refusal", || {
        matches!(client.acquire(&LockOptions::new("k")), Err(Error::NotReplicated { .. }))
    });
}

/// Returns a primary with one replica, whose sentinels begin no failover, and a client of them.
fn under_sentinels(driver: &dyn Driver, announced: &str) -> (Sentinels, Box<dyn TestClient>) {
    let deployment = Sentinels::start(Server::redis7, 1).expect("sentinels");
    let mut primary = deployment.servers()[0].cli();
    send::<()>(&deployment.servers()[1], &format!("CONFIG SET replica-announced {announced}"));
    for sentinel in deployment.sentinels() {
        send::<()>(sentinel, "SENTINEL SET main down-after-milliseconds 600000");
    }
    redis::cmd("PUBLISH").arg("in-sync").arg("").exec(&mut primary).expect("PUBLISH");
    await_acks(&mut primary, 1).expect("a replica");
    let client =
        patient(driver, Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls()));
    grant(&*client, "k");
    (deployment, client)
}

fn sentinels_excuse_their_only_replica_when_it_is_dead(driver: &dyn Driver) {
    let (mut deployment, client) = under_sentinels(driver, "yes");
    deployment.servers_mut()[1].kill();
    grant(&*client, "k");
    assert_eq!(remembered(&deployment.servers()[0]), Some(1), "no period has ended");
}

#[test]
fn sentinels_excuse_a_frozen_replica_once_they_have_flagged_it() {
    let (deployment, client) = under_sentinels(&BlockingDriver, "yes");
    deployment.servers()[1].pause();
    refusal(&*client, "k", 1);
    for sentinel in deployment.sentinels() {
        send::<()>(sentinel, "SENTINEL SET main down-after-milliseconds 3000");
    }
    grant(&*client, "k");
    assert_eq!(remembered(&deployment.servers()[0]), Some(1), "no period has ended");
    deployment.servers()[1].resume();
}

/// Each full sync counts twice there, which looks like a replica that has left.
#[test]
fn second_channel_of_a_replica_is_no_missing_one() {
    let dual = || Server::valkey9().config(["dual-channel-replication-enabled", "yes"]);
    let deployment = Sentinels::in_production(dual, 1).expect("sentinels");
    let at = Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls());
    let client = patient(&BlockingDriver, at);
    let stats: String = send(&deployment.servers()[0], "INFO stats");
    assert!(!stats.contains("sync_partial_ok:0"), "{stats}");
    grant(&*client, "k");
    assert_eq!(remembered(&deployment.servers()[0]), Some(1));
}

#[test]
fn replica_that_sentinels_could_promote_is_awaited_for_the_period() {
    for announced in ["yes", "no"] {
        let (deployment, client) = under_sentinels(&BlockingDriver, announced);
        for sentinel in deployment.sentinels() {
            wait_until("the sentinel knows the setting", || {
                send::<Vec<redis::Value>>(sentinel, "SENTINEL REPLICAS main").is_empty()
                    == (announced == "no")
            });
        }
        send::<()>(&deployment.servers()[1], "CONFIG SET masterauth wrong");
        send::<()>(&deployment.servers()[0], "CLIENT KILL TYPE replica");
        let error = refusal(&*client, "k", 1);
        assert!(error.contains("the sentinels could promote"), "{error}");
        end_pause(&*client, &deployment.servers()[0], "k");
    }
}

#[test]
fn shard_has_one_record_and_goes_on_when_its_replica_is_flagged() {
    let mut cluster = cluster_of(Server::redis7);
    let set_node_timeout = |nodes: &[Server], millis: u32| {
        nodes.iter().for_each(|it| send(it, &format!("CONFIG SET cluster-node-timeout {millis}")));
    };
    set_node_timeout(cluster.nodes(), 600_000);
    let client = patient(&BlockingDriver, Endpoint::Cluster(cluster.urls()));
    (0..30).for_each(|number| grant(&*client, &format!("key{number}")));
    for primary in &cluster.nodes()[..3] {
        assert_eq!(send::<Vec<String>>(primary, "KEYS *:tairlock:replicas:").len(), 1);
    }
    let key = key_at(&cluster, 0);
    cluster.nodes_mut()[3].kill();
    assert!(refusal(&*client, &key, 1).contains("has not flagged"));
    grant(&*client, &key_at(&cluster, 1));
    set_node_timeout(&cluster.nodes()[..3], 2_000);
    grant(&*client, &key);
}
