//! `Confirm::degrading`: writes count without a replica that is dead, but not without a promoted one.
//!
//! The grace period is ten minutes. The tests let time pass by changing the server's record.

use std::{thread, time::Duration};

use redis::cmd;
use tairlock::{Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Replicated,
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient},
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{cluster_of, for_either_driver, key_at, take};

for_either_driver!(
    dead_replica_counts_for_the_grace_period,
    cluster_needs_a_replica_until_it_is_flagged,
    all_replicas_confirm_in_one_round_trip,
);

pub(crate) const CONFIRM: Confirm = Confirm::degrading_after(1, Duration::from_secs(600));
const RECORD: &str = "tairlock:replicas";
/// The field of that hash for [`CONFIRM`].
const FIELD: &str = "needed:1:600";
const IN_GRACE: &str = "so writes pause for up to";
const DEGRADED: &str = "0 of 1 replicas are connected";

fn client_with(driver: &dyn Driver, at: Endpoint, confirm: Confirm) -> Box<dyn TestClient> {
    let confirm = Some(confirm.timeout(Duration::from_millis(50)));
    let config = Config { confirm, ..Config::patient(at) };
    driver.connect(&config).expect("a client")
}

fn client(driver: &dyn Driver, server: &Server) -> Box<dyn TestClient> {
    client_with(driver, Endpoint::Url(server.url()), CONFIRM)
}

fn servers() -> Replicated {
    Replicated::start(Server::redis7, 1).expect("servers")
}

pub(crate) fn send(server: &Server, line: &str) {
    crate::send::<()>(server, line);
}

pub(crate) fn await_no_replica(primary: &Server) {
    wait_until("the link has closed", || {
        let info = cmd("INFO").arg("replication").query::<String>(&mut primary.cli());
        info.expect("INFO").contains("connected_slaves:0")
    });
}

/// Returns the words of the record of [`CONFIRM`].
fn record(primary: &Server) -> Vec<String> {
    let text: String = crate::send(primary, &format!("HGET {RECORD} {FIELD}"));
    text.split(' ').map(str::to_owned).collect()
}

pub(crate) fn set_record(primary: &Server, text: &str) {
    cmd("HSET").arg((RECORD, FIELD, text)).exec(&mut primary.cli()).expect("a record");
}

/// Changes each record that has a grace period by the Lua statement `change`, which sees the words
/// of the record as `words`, and the server's time in milliseconds as `now`.
fn change_periods(primary: &Server, change: &str) {
    let script = format!(
        "local time = redis.call('TIME')
        local now = time[1] * 1000 + math.floor(time[2] / 1000)
        local SEEN, TIMERS = 7, 10
        for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
            local words = {{}}
            for word in redis.call('HGET', KEYS[1], field):gmatch('%S+') do
                table.insert(words, word)
            end
            if field:find('^needed') and words[TIMERS] then
                {change}
                words[SEEN] = string.format('%.0f', words[SEEN])
                redis.call('HSET', KEYS[1], field, table.concat(words, ' '))
            end
        end"
    );
    cmd("EVAL").arg(script).arg(1).arg(RECORD).exec(&mut primary.cli()).expect("a record");
}

/// Lets a running grace period pass while no client polls.
pub(crate) fn pass_grace_period(primary: &Server) {
    change_periods(primary, "words[SEEN] = words[SEEN] - 600000");
}

/// Lets a running grace period end at this very moment, as if clients had watched all of it.
pub(crate) fn end_grace_period(primary: &Server) {
    change_periods(
        primary,
        "words[TIMERS], words[SEEN] = words[TIMERS]:gsub('%d+', '600000'), now",
    );
}

/// Ends the grace period on `primary` as soon as it has begun, and waits until `client` goes on.
pub(crate) fn skip_pause(client: &dyn TestClient, primary: &Server) {
    let lock = LockOptions::new("pause").ttl(600_000).wait(1_500);
    wait_until("the pause has ended", || {
        end_grace_period(primary);
        client.acquire(&lock).and_then(|it| it.release()).is_ok()
    });
}

pub(crate) fn grant(client: &dyn TestClient, key: &str) {
    _ = take(client, &LockOptions::new(key).ttl(600_000).wait(30_000)).release().expect("released");
}

#[track_caller]
pub(crate) fn refusal(client: &dyn TestClient, key: &str) -> String {
    let error = client.acquire(&LockOptions::new(key).ttl(600_000)).map(drop).expect_err("refused");
    assert!(matches!(error, Error::NotReplicated { acked: 0, required: 1, .. }), "{error}");
    error.to_string()
}

/// Waits for a refusal with this `cause`. A client relies on its copy of the record for a second.
#[track_caller]
pub(crate) fn await_refusal(client: &dyn TestClient, cause: &str) {
    wait_until(cause, || {
        let released =
            client.acquire(&LockOptions::new("k").ttl(600_000)).and_then(|it| it.release());
        released.is_err_and(|error| error.to_string().contains(cause))
    });
}

#[track_caller]
fn assert_refused(client: &dyn TestClient, cause: &str) {
    let error = refusal(client, "k");
    assert!(error.contains(cause), "{error}");
}

#[track_caller]
fn assert_diagnosed(client: &dyn TestClient, text: &str) {
    let findings = client.doctor().expect("a report").findings;
    assert!(findings.iter().any(|it| it.reason.contains(text)), "{findings:?}");
}

/// Returns servers whose link has been cut for the grace period, and a client that has seen that.
fn degraded() -> (Replicated, Box<dyn TestClient>) {
    let servers = servers();
    let client = client(&BlockingDriver, servers.primary());
    servers.link(0).cut();
    await_no_replica(servers.primary());
    assert_refused(&*client, IN_GRACE);
    pass_grace_period(servers.primary());
    grant(&*client, "k");
    (servers, client)
}

fn dead_replica_counts_for_the_grace_period(driver: &dyn Driver) {
    let mut servers = servers();
    let first = client(driver, servers.primary());
    grant(&*first, "k");
    pass_grace_period(servers.primary());
    servers.replica_mut(0).kill();
    let primary = servers.primary();
    await_no_replica(primary);
    assert_refused(&*client(driver, primary), IN_GRACE);
    first.check_health(HANG_TIMEOUT).expect("a pause is no outage");
    assert_diagnosed(&*first, IN_GRACE);
    thread::scope(|scope| {
        for key in ["a", "a", "a", "b", "c"] {
            scope.spawn(|| grant(&*first, key));
        }
        assert_refused(&*first, IN_GRACE);
        pass_grace_period(primary);
    });

    let second = client(driver, primary);
    drop(take(&*second, &LockOptions::new("at once").ttl(600_000)));
    let detached = take(&*first, &LockOptions::new("job").ttl(600_000)).detach().expect("detached");
    drop(second.resume(detached.to_secret().parse().expect("a lease")).expect("resumed"));
    assert_diagnosed(&*second, DEGRADED);
    send(primary, "CONFIG SET min-replicas-to-write 1");
    assert_diagnosed(&*second, "`min-replicas-to-write` is 1");
}

#[test]
fn replica_that_is_back_must_acknowledge_at_once() {
    let (servers, client) = degraded();
    servers.link(0).mend();
    servers.await_sync().expect("in sync");
    servers.link(0).stall();
    refusal(&*client, "k");
}

#[test]
fn replica_that_returns_and_is_promoted_unobserved_restarts_the_period() {
    for resets_counters in [false, true] {
        let (servers, earlier) = degraded();
        if resets_counters {
            // As on a server that has run for a while.
            let mut words = record(servers.primary());
            words[4] += "000000";
            set_record(servers.primary(), &words.join(" "));
            send(servers.primary(), "CONFIG RESETSTAT");
        }
        servers.link(0).mend();
        servers.await_sync().expect("in sync");
        servers.promote(0).expect("promoted");
        await_no_replica(servers.primary());
        assert_refused(&*client(&BlockingDriver, servers.primary()), IN_GRACE);
        await_refusal(&*earlier, IN_GRACE);
    }
}

#[test]
fn promoted_replica_counts_the_period_from_its_start() {
    let servers = servers();
    let brief = Confirm::degrading_after(1, Duration::from_secs(1));
    let hasty = |server: &Server| client_with(&BlockingDriver, Endpoint::Url(server.url()), brief);
    grant(&*client(&BlockingDriver, servers.primary()), "k");
    grant(&*hasty(servers.primary()), "k");
    servers.await_sync().expect("in sync");
    wait_until("the replica is 2 s old", || {
        let info: String = cmd("INFO").query(&mut servers.replica(0).cli()).expect("INFO");
        !["0", "1"].iter().any(|age| info.contains(&format!("uptime_in_seconds:{age}\r")))
    });
    servers.promote(0).expect("promoted");
    drop(take(&*hasty(servers.replica(0)), &LockOptions::new("no pause").ttl(600_000)));
    assert_refused(&*client(&BlockingDriver, servers.replica(0)), IN_GRACE);
}

#[test]
fn all_replicas_are_required_without_evidence() {
    let (servers, direct) = degraded();
    let primary = servers.primary();
    let assert_strict = |client: &dyn TestClient, cause| {
        assert_refused(client, cause);
        assert_diagnosed(client, cause);
    };
    let at = |url, confirm| client_with(&BlockingDriver, Endpoint::Url(url), confirm);
    assert_strict(&*at(primary.url(), Confirm::degrading(1)), "only after a grace period");
    let proxy = Proxy::start(primary.addr()).expect("a proxy");
    proxy.answer("CLIENT", b"-ERR unknown command 'CLIENT'\r\n");
    assert_strict(&*at(proxy.url(), CONFIRM), "behind a proxy");
    send(primary, "ACL SETUSER default -info");
    await_refusal(&*direct, "hides its replicas");
    assert_strict(&*direct, "hides its replicas");
    send(primary, "ACL SETUSER default +info");
    grant(&*direct, "k");
}

fn all_replicas_confirm_in_one_round_trip(driver: &dyn Driver) {
    let servers = servers();
    let round_trips = |confirm| {
        let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
        let client = client_with(driver, Endpoint::Url(proxy.url()), confirm);
        // The fewest, because a connection is opened first, and a busy machine delays the replica.
        let counts = (0..20).filter_map(|_| {
            proxy.clear();
            let guard = client.acquire(&LockOptions::new("k").ttl(600_000)).ok()?;
            _ = guard.release().expect("released");
            Some(proxy.round_trips())
        });
        counts.min().expect("a grant")
    };
    assert_eq!(round_trips(CONFIRM), round_trips(Confirm::replicas(1)));
}

fn cluster_needs_a_replica_until_it_is_flagged(driver: &dyn Driver) {
    let mut cluster = cluster_of(Server::redis7);
    let set_node_timeout = |nodes: &[Server], millis: u32| {
        nodes.iter().for_each(|it| send(it, &format!("CONFIG SET cluster-node-timeout {millis}")));
    };
    set_node_timeout(cluster.nodes(), 600_000);
    let key = key_at(&cluster, 0);
    let brief = Confirm::degrading_after(1, Duration::from_secs(1));
    let client = client_with(driver, Endpoint::Cluster(cluster.urls()), brief);
    grant(&*client, &key);
    cluster.nodes_mut()[3].kill();
    let beyond_grace = LockOptions::new(&key).ttl(600_000).wait(1_500);
    let error = client.acquire(&beyond_grace).map(drop).expect_err("no replica");
    assert!(error.to_string().contains("has not flagged"), "{error}");
    set_node_timeout(&cluster.nodes()[..3], 2_000);
    grant(&*client, &key);
    set_node_timeout(&cluster.nodes()[..3], 600_000);
    grant(&*client, &key);
    assert_diagnosed(&*client, DEGRADED);
}
