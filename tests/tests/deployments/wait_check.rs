//! A `WAIT` confirms only on evidence that it counts replicas.

use std::task::Waker;

use tairlock::{BackendErrorKind, CommandSet, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Replicated,
    driver::{Config, Driver, LockOptions, OnceOptions, Part, TestClient, TokioDriver},
    proxy::Fault,
    tair_instance::{Architecture, TairInstance},
};

use crate::{
    cluster_of, for_either_driver, key_at, kind,
    tair_page::confirming,
    take,
    troubles::{Relayed, value},
};

for_either_driver!(
    echo_is_refused_by_every_address_and_command_set,
    echo_is_found_whatever_else_the_proxy_answers,
    added_proxy_stops_locks_until_it_is_removed,
    inconclusive_check_confirms_nothing_and_is_retried,
    only_a_connection_without_evidence_checks_and_only_once,
    quiet_server_needs_no_wait_for_its_tick,
    user_of_waitaof_needs_no_wait,
    demoted_node_still_redirects_an_unchecked_connection,
);

const QUICK_CHECK: &str = "WAIT 1 1";
const CHECK: &str = "WAIT 1000 1";
const ONE: Confirm = Confirm::replicas(1);

fn client(driver: &dyn Driver, url: String, command_set: CommandSet) -> Box<dyn TestClient> {
    let config = Config { confirm: Some(ONE), confirms_writes: true, ..Config::patient(url) };
    driver.connect(&Config { command_set, ..config }).expect("a client")
}

fn lock() -> LockOptions {
    LockOptions::new("k").ttl(600_000).wait(100_000)
}

#[track_caller]
fn assert_echo<T>(outcome: Result<T, Error>) {
    let error = outcome.map(drop).expect_err("an echo");
    let text = error.to_string();
    assert!(
        text.contains("answers WAIT by itself") && text.contains("without the proxy"),
        "{text}"
    );
    assert!(!error.backend_error().expect("a cause").is_ambiguous());
    assert_eq!(kind::<()>(Err(error)), BackendErrorKind::Unsupported);
}

/// Returns servers on which only the last check decides.
fn without_quick_evidence() -> Relayed {
    let it = Relayed::start();
    it.proxy.answer(QUICK_CHECK, b":1\r\n");
    it.proxy.answer("WAIT 0", b":0\r\n");
    it
}

fn keys(server: &Server) -> Vec<String> {
    redis::cmd("KEYS").arg("[kv]*").query(&mut server.cli()).expect("KEYS")
}

fn echo_is_refused_by_every_address_and_command_set(driver: &dyn Driver) {
    use CommandSet::{Detect, Redis, Scripts, Tair, Valkey};

    let instance = TairInstance::start(Architecture::Proxy, 1);
    let (proxy, primary) = (&instance.shards[0].endpoint, instance.shards[0].servers.primary());
    for form in ["redis://@", "redis-cluster://@", "redis-sentinel://@#main"] {
        for set in [Detect, Tair, Redis, Valkey, Scripts] {
            let client = client(driver, form.replace('@', &proxy.addr().to_string()), set);
            for lock in [lock(), lock().wait(0), lock().fenced(), lock().part(Part::Read)] {
                assert_echo(client.acquire(&lock));
            }
            assert_echo(client.value(&value("v")).create(b"1"));
            assert_echo(client.fenced_set(b"v", b"1", 1));
            assert_echo(client.check_health(HANG_TIMEOUT));
            assert_eq!((keys(primary), proxy.count("SET k")), (Vec::new(), 0), "{form} {set:?}");
        }
    }
}

#[test]
fn echo_is_refused_beside_the_users_pool() {
    let instance = TairInstance::start(Architecture::Proxy, 1);
    let pool = r2d2::Pool::builder().max_size(2).test_on_check_out(false);
    let pool = pool.build(redis::Client::open(instance.url()).unwrap()).unwrap();
    let builder = tairlock_sync::Client::builder().pool(pool).url(instance.url()).confirm(ONE);
    let client = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
    assert_echo(client.unwrap().lock("k").wait(HANG_TIMEOUT).acquire());
}

fn echo_is_found_whatever_else_the_proxy_answers(driver: &dyn Driver) {
    let short = "$23\r\nrun_id:a\r\nrole:master\r\n\r\n";
    for info in ["-NOPERM no permissions\r\n", "-ERR purple teapot\r\n", short] {
        let it = Relayed::start();
        it.proxy.answer("INFO", info.as_bytes());
        for count in [0, 1, 1_000] {
            it.proxy.answer(&format!("WAIT {count}"), format!(":{count}\r\n").as_bytes());
        }
        assert_echo(client(driver, it.proxy.url(), CommandSet::Detect).acquire(&lock()));
    }
}

fn added_proxy_stops_locks_until_it_is_removed(driver: &dyn Driver) {
    let instance = TairInstance::start(Architecture::Standard, 1);
    let client = confirming(driver, instance.url(), "1");
    let run = OnceOptions::new("run");
    let ended = client.once(&run, &mut |_| {
        instance.change_to(Architecture::Proxy);
        // On a thread, because the async driver cannot block inside a body.
        std::thread::scope(|scope| _ = scope.spawn(|| assert_echo(client.acquire(&lock()))));
        Ok(b"paid".into())
    });
    assert_eq!(ended.expect("the result").unwrap(), b"paid");
    let other = confirming(driver, instance.url(), "none");
    let replayed = other.once(&run, &mut |_| panic!("a second run"));
    assert_eq!(replayed.expect("the outcome is known").unwrap(), b"paid");

    instance.change_to(Architecture::Standard);
    take(&*client, &lock());
}

fn inconclusive_check_confirms_nothing_and_is_retried(driver: &dyn Driver) {
    let answer = |text: &str| Fault::Answer(format!("-{text}\r\n").into());
    let it = without_quick_evidence();
    for fault in [answer("ERR purple teapot"), answer("LOADING"), Fault::SwallowAndCut] {
        let client = client(driver, it.proxy.url(), CommandSet::Tair);
        it.proxy.clear();
        it.proxy.always(CHECK, fault.clone());
        let error = client.acquire(&lock().wait(0)).map(drop).expect_err("no evidence");
        assert!(!error.backend_error().expect("a cause").is_ambiguous(), "{error}");
        assert_eq!(it.proxy.count("SET k"), 0);

        it.proxy.allow(CHECK);
        it.proxy.once(QUICK_CHECK, fault.clone());
        (0..3).for_each(|_| it.proxy.once(CHECK, fault.clone()));
        _ = take(&*client, &lock()).release().expect("a release");

        let writer = self::client(driver, it.proxy.url(), CommandSet::Tair);
        (0..3).for_each(|_| it.proxy.once(CHECK, fault.clone()));
        writer.value(&value("v")).overwrite(b"1").expect("a write that was never in doubt");
    }
}

#[test]
fn call_that_is_cancelled_during_the_check_sends_no_grant() {
    let it = without_quick_evidence();
    let driver = TokioDriver::default();
    let client = client(&driver, it.proxy.url(), CommandSet::Tair);
    // This leaves one confirming connection, which is open and unchecked.
    it.proxy.once(CHECK, Fault::Answer(b"-NOPERM no permissions\r\n".into()));
    client.check_health(HANG_TIMEOUT).expect_err("no evidence");
    it.proxy.refuse(true);
    it.proxy.hold();
    let call = client.poll_acquire_once(&lock(), Waker::noop());
    assert!(it.proxy.wait_for(QUICK_CHECK, 2, HANG_TIMEOUT));
    drop(call);
    it.proxy.release();
    client.check_health(HANG_TIMEOUT).expect("a later call on that connection");
    assert_eq!(it.proxy.count("SET k"), 0);
}

fn only_a_connection_without_evidence_checks_and_only_once(driver: &dyn Driver) {
    let it = without_quick_evidence();
    for (set, checks) in [(CommandSet::Detect, 0), (CommandSet::Tair, 1), (CommandSet::Scripts, 1)]
    {
        it.proxy.clear();
        let client = client(driver, it.proxy.url(), set);
        (0..3).for_each(|_| _ = take(&*client, &lock()).release());
        assert_eq!([QUICK_CHECK, CHECK].map(|words| it.proxy.count(words)), [checks; 2], "{set:?}");
    }
}

fn quiet_server_needs_no_wait_for_its_tick(driver: &dyn Driver) {
    // A primary's own pings are writes too, and one may fall between the two waits.
    let quiet = || Server::redis7().config(["repl-ping-replica-period", "600"]);
    let servers = Replicated::start(quiet, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    for _ in 0..5 {
        let client = client(driver, proxy.url(), CommandSet::Scripts);
        proxy.clear();
        _ = take(&*client, &lock()).release();
        // After the grant, the background counts the replicas on a connection of its own, and writes.
        let commands = proxy.commands();
        let before = || commands.iter().take_while(|it| !it.is("SET k"));
        let count = |words| before().filter(|it| it.is(words)).count();
        assert_eq!((count(QUICK_CHECK), count(CHECK)), (1, 0), "{:?}", proxy.texts());
        client.close();
        // The expiry of a barrier is a write too.
        servers.primary().flush();
        servers.await_sync().expect("a replica in sync");
    }
}

fn user_of_waitaof_needs_no_wait(driver: &dyn Driver) {
    let server = Server::valkey9().config(["appendonly", "yes"]).config(["appendfsync", "always"]);
    let server = server.user("app on >pw ~* &* +@all -wait").start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client(driver, format!("redis://app:pw@{}", proxy.addr()), CommandSet::Scripts);
    take(&*client, &lock().confirm(Confirm::aof(0)));
    assert_eq!(proxy.count("WAIT"), 0);
}

/// A replica refuses the check. If that ended the call, no `MOVED` would lead it to the primary.
fn demoted_node_still_redirects_an_unchecked_connection(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let replica = client(driver, cluster.nodes()[3].url(), CommandSet::Scripts);
    let once = LockOptions::new(key_at(&cluster, 0)).ttl(600_000);
    take(&*replica, &once.confirm(ONE.timeout(HANG_TIMEOUT)));
}
