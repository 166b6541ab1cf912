//! The tutorial's maintenance, on servers that load slowly, while the wallet pays.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use redis::{InfoDict, cmd};
use tairlock_sync::Client;
use tairlock_tests::{
    HANG_TIMEOUT, Server, binaries::path_with_redis_cli, documented::PRODUCTION,
    real_time::wait_until, server::Builder,
};

use super::{
    customers::Customers,
    site::{PASSWORD, Site},
};

/// With this many keys, a server loads for 20 s at first. Each payment adds three keys.
const KEYS: u32 = 10_000;

fn loads_slowly(server: Builder) -> Builder {
    // Like a server with much data, it answers `LOADING` meanwhile.
    let server = server.config(["loading-process-events-interval-bytes", "1024"]);
    server.config(["key-load-delay", "2000"]).maxmemory("1gb")
}

fn info(server: &Server, field: &str) -> u64 {
    let info: InfoDict = cmd("INFO").query(&mut server.cli()).expect("INFO");
    info.get(field).expect(field)
}

/// Runs the page's command.
fn is_ready(server: &Server) -> bool {
    let line = PRODUCTION.lines().find(|line| line.contains(" ROLE | ")).expect("a command");
    let mut shell = Command::new("sh");
    shell.args(["-c", &line.replace("7101", &server.port().to_string())]);
    shell.env("PATH", path_with_redis_cli());
    shell.status().expect("a shell").success()
}

fn fill(site: &Site) {
    let script = "for key = 1, ARGV[1] do redis.call('SET', 'other:' .. key, 'data') end";
    wait_until("the primary takes the data", || {
        cmd("EVAL").arg((script, 0, KEYS)).exec(&mut site.primary().cli()).is_ok()
    });
    for server in site.sentinels.servers() {
        wait_until("it has the data", || cmd("DBSIZE").query(&mut server.cli()) == Ok(KEYS));
    }
}

/// Returns a client for the doctor, and for a lock that stays held.
fn client(site: &Site) -> Client {
    let builder =
        Client::builder().sentinel(format!("redis://:{PASSWORD}@main"), site.sentinels.urls());
    builder.build_lazy().expect("a client")
}

/// Follows the page's steps for one server. After a promotion, returns how many full copies the
/// other replica has needed.
fn restart(site: &mut Site, at: usize, client: &Client, customers: &Customers) -> Option<u64> {
    wait_until("the doctor says sound", || client.doctor().is_ok_and(|it| it.is_sound()));
    let is_primary = site.sentinels.primary().expect("a primary") == at;
    site.sentinels.servers_mut()[at].stop();
    wait_until("the promotion", || site.sentinels.primary().expect("a primary") != at);
    customers.await_payments(5);
    let full_copies = is_primary.then(|| info(site.primary(), "sync_full"));

    let written = info(site.primary(), "master_repl_offset");
    let started = Instant::now();
    site.sentinels.restart(at).expect("a restart");
    assert!(started.elapsed() >= Duration::from_secs(20), "the server has loaded quickly");
    let server = &site.sentinels.servers()[at];
    wait_until("the page's command succeeds", || is_ready(server));
    assert!(info(server, "slave_repl_offset") >= written, "the command has succeeded too early");
    assert!(is_ready(site.primary()));
    full_copies
}

#[expect(clippy::print_stdout, reason = "the test runner shows the figures on request")]
async fn restart_all(server: fn() -> Builder) {
    let mut site = Site::start(|| loads_slowly(server()));
    fill(&site);
    let instances = [site.instance(), site.instance()];
    let customers =
        Customers::start(instances.each_ref().map(|it| it.addr), Duration::from_millis(500));
    let client = client(&site);
    let guard = client.lock("lock:held").wait(HANG_TIMEOUT).acquire().expect("a free lock");

    let primary = site.sentinels.primary().expect("a primary");
    let full_copies =
        [1, 2, 0].map(|nth| restart(&mut site, (primary + nth) % 3, &client, &customers));
    customers.await_payments(5);
    let (paid, longest) = customers.stop().await;
    let is_held = guard.is_held();
    println!("{paid} payments, the longest in {longest:.1?}; held: {is_held}; {full_copies:?}");
    for instance in instances {
        site.assert_paid_once(&instance, paid).await;
        instance.stop_without_alert();
    }
    assert_eq!(full_copies, [None, None, Some(0)]);
    assert!(is_held, "the held lock is lost");
}

mod slow {
    use super::{Server, restart_all};

    #[tokio::test(flavor = "multi_thread")]
    async fn maintenance_loses_nothing_on_redis_7() {
        restart_all(Server::redis7).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn maintenance_loses_nothing_on_redis_8() {
        restart_all(Server::redis8).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn maintenance_loses_nothing_on_valkey() {
        restart_all(Server::valkey9).await;
    }
}
