//! A connection opened while its server answered with errors, and went without the answers for its whole life.

use tairlock::{Confirm, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, LockOptions, ValueOptions},
    for_each_driver,
    proxy::Fault,
    real_time::wait_until,
    test_server::Endpoint,
};

for_each_driver!(
    server_under_two_names_votes_once,
    member_that_never_identifies_itself_votes,
    first_call_finds_the_commands_of_the_server,
    endpoint_that_closes_two_connections_is_no_proxy,
);

const UNKNOWN: &[u8] = b"-ERR something new\r\n";
const BUSY: &[u8] = b"-BUSY Redis is busy running a script.\r\n";

fn lock() -> LockOptions {
    LockOptions::new("k").ttl(600_000)
}

fn refusing_info(server: &Server, reply: &[u8]) -> Proxy {
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.answer("INFO", reply);
    proxy
}

fn quorum(proxies: &[Proxy]) -> Config {
    Config::patient(Endpoint::Quorum(proxies.iter().map(Proxy::url).collect()))
}

fn server_under_two_names_votes_once(driver: &dyn Driver) {
    for reply in [UNKNOWN, BUSY] {
        let server = Server::redis7().start().expect("a server");
        let proxies = [(); 3].map(|()| refusing_info(&server, reply));
        let client = driver.connect(&quorum(&proxies)).expect("a client");
        proxies.iter().for_each(Proxy::heal);
        let error = client.try_acquire(&lock()).err().expect("one server is no majority");
        assert!(error.to_string().contains("the same server as"), "{error}");
    }
}

fn member_that_never_identifies_itself_votes(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let proxies = servers.each_ref().map(|server| refusing_info(server, UNKNOWN));
    let client = driver.connect(&quorum(&proxies)).expect("a client");
    let guard = client.acquire(&lock()).expect("a free lock");
    proxies.iter().for_each(Proxy::heal);
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
}

fn first_call_finds_the_commands_of_the_server(driver: &dyn Driver) {
    for server in [Server::redis62(), Server::redis7(), Server::valkey9(), Server::kvrocks()] {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let misled = || {
            proxy.answer("", UNKNOWN);
            let client = driver.connect(&Config::patient(proxy.url())).expect("a client");
            proxy.heal();
            client
        };
        let values = ["{t}a", "{t}b"].map(ValueOptions::new);
        misled().value(&values[0]).create(b"0").expect("a new value");
        let moved = misled().update_values(&values, None, &mut |copies| {
            copies.swap(0, 1);
            Ok(())
        });
        moved.expect("an update");
        let read = misled().value(&values[1]).read().expect("a read");
        assert_eq!(read.expect("a value").value, b"0");
        let client = misled();
        let guard = client.acquire(&lock()).expect("a free lock");
        guard.extend(HANG_TIMEOUT * 20).expect("an extension");
        assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    }
}

fn endpoint_that_closes_two_connections_is_no_proxy(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = driver.connect(&Config::patient(proxy.url())).expect("a client");
    // The second connection ends at its first command, whichever that is.
    for words in ["COMMAND", "COMMAND", "PING"] {
        proxy.once(words, Fault::LoseRequest);
    }
    wait_until("the refusal of a direct connection", || {
        let refused = client.try_acquire(&lock().confirm(Confirm::degrading(1)));
        let text = refused.err().expect("no replica").to_string();
        assert!(!text.contains("behind a proxy"), "{text}");
        text.contains("grace period")
    });
}

/// Returns a client whose pool's connection was left in database 2, and was taken while `SELECT` got `reply`.
fn client_of_a_pool(proxy: &Proxy, reply: &[u8]) -> tairlock_sync::Client {
    let pool = r2d2::Pool::builder().max_size(1).test_on_check_out(false);
    let pool = pool.build(redis::Client::open(proxy.url()).expect("a URL")).expect("a pool");
    redis::cmd("SELECT").arg(2).exec(&mut *pool.get().expect("a connection")).expect("SELECT");
    proxy.answer("", reply);
    let builder = tairlock_sync::Client::builder().pool(pool);
    let client = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
    proxy.heal();
    client.expect("a client")
}

#[test]
fn connection_of_a_pool_locks_in_the_database_of_its_url() {
    let server = Server::redis7().start().expect("a server");
    redis::cmd("SET").arg(&["k", "another holder"]).exec(&mut server.cli()).expect("SET");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for reply in [BUSY, UNKNOWN] {
        let client = client_of_a_pool(&proxy, reply);
        let is_busy = || client.lock("k").try_acquire().expect("a reply").is_none();
        assert!(is_busy(), "two holders");
        proxy.clear();
        assert!(is_busy() && proxy.count("SELECT") == 0);
    }
    let client = client_of_a_pool(&proxy, BUSY);
    proxy.answer("SELECT", BUSY);
    assert!(client.lock("k").try_acquire().is_err(), "the error has ended within the pipeline");

    proxy.heal();
    let client = client_of_a_pool(&proxy, UNKNOWN);
    proxy.answer("SELECT", UNKNOWN);
    let guard = client.lock("free").try_acquire().expect("a proxy may never take SELECT");
    assert!(guard.is_some());
}
