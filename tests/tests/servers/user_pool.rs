//! A blocking client on a pool that the application uses too.

use std::{thread, time::Duration};

use r2d2::Pool;
use redis::Commands;
use tairlock_sync::{Client, ConfigError, Error, ReleaseOutcome};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, proxy::Fault, real_time::wait_until};

/// The application keeps its data in database 2, and waits for no reply for long.
#[derive(Debug)]
struct Customizer;

impl r2d2::CustomizeConnection<redis::Connection, redis::RedisError> for Customizer {
    fn on_acquire(&self, connection: &mut redis::Connection) -> redis::RedisResult<()> {
        redis::cmd("SELECT").arg(2).exec(connection)?;
        connection.set_read_timeout(Some(Duration::from_secs(2)))
    }
}

fn pool(url: String, size: u32) -> Pool<redis::Client> {
    let pool = Pool::builder().max_size(size).test_on_check_out(false);
    let pool = pool.connection_customizer(Box::new(Customizer)).connection_timeout(HANG_TIMEOUT);
    pool.build(redis::Client::open(url).expect("an address")).expect("a pool")
}

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

/// Acquires and releases a lock, and asserts that it is in database 0.
#[track_caller]
fn lock_once(client: &Client, server: &Server, key: &str) {
    let guard = client.lock(key).wait(HANG_TIMEOUT).acquire().expect("free");
    assert!(server.cli().exists::<_, bool>(key).expect("EXISTS"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

#[test]
fn application_keeps_its_database_and_its_timeout() {
    let server = server();
    let pool = pool(server.url(), 1);
    let connection = || pool.get().expect("a connection");
    connection().set::<_, _, ()>("cart", 1).expect("SET");
    for builder in [Client::builder(), Client::builder().url(server.url())] {
        let client = builder.pool(pool.clone()).build().expect("a client");
        lock_once(&client, &server, "k");
        assert_eq!(connection().get::<_, Option<u8>>("cart").expect("GET"), Some(1));
    }
    let silent = redis::cmd("BLPOP").arg("queue").arg(30).exec(&mut connection());
    assert!(silent.expect_err("no reply in time").is_timeout());
}

#[test]
fn connection_left_in_a_transaction_or_a_subscription_is_not_used() {
    let server = server();
    for left in [&["MULTI"][..], &["SUBSCRIBE", "news"]] {
        let pool = pool(server.url(), 1);
        let mut connection = pool.get().expect("a connection");
        redis::cmd(left[0]).arg(&left[1..]).exec(&mut connection).expect("a reply");
        drop(connection);
        let client = Client::builder().pool(pool).connect_timeout(HANG_TIMEOUT).build();
        lock_once(&client.expect("a client"), &server, "k");
    }
}

#[test]
fn connection_that_a_proxy_closes_at_a_probe_is_replaced() {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.always("COMMAND", Fault::LoseRequest);
    let client = Client::builder().pool(pool(proxy.url(), 1)).connect_timeout(HANG_TIMEOUT).build();
    lock_once(&client.expect("a client"), &server, "k");
}

/// Each request takes a connection first, as web handlers do.
#[test]
fn callers_that_hold_the_whole_pool_get_their_locks() {
    let server = server();
    let pool = pool(server.url(), 3);
    let client = Client::builder().pool(pool.clone()).build().expect("a client");
    let held = ["a", "b", "c"].map(|key| (key, pool.get().expect("a connection")));
    thread::scope(|scope| {
        for (key, _) in &held {
            scope.spawn(|| lock_once(&client, &server, key));
        }
    });
}

#[test]
fn client_takes_no_more_connections_than_the_pool_can_replace() {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let crowd = |client: &Client| {
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| (0..5).for_each(|_| drop(client.inspect("k").expect("a reply"))));
            }
        });
    };
    let pool = pool(proxy.url(), 3);
    let builder = || Client::builder().pool(pool.clone()).response_timeout(HANG_TIMEOUT);
    proxy.delay(Duration::from_millis(10));
    let client = builder().connect_timeout(HANG_TIMEOUT).build().expect("a client");
    crowd(&client);
    wait_until("a full pool", || pool.state().connections == 3);
    assert!((4..=6).contains(&proxy.accepted()), "{}", proxy.accepted());

    // The server is at its limit of connections.
    proxy.refuse(true);
    crowd(&builder().connect_timeout(HANG_TIMEOUT).build().expect("a client"));
    assert_eq!(pool.state().connections, 2);
}

#[test]
fn pool_and_url_of_different_databases_or_servers_are_refused() {
    let (server, other) = (server(), server());
    for url in [format!("{}/2", server.url().trim_end_matches('/')), other.url()] {
        let builder = Client::builder().pool(pool(server.url(), 1)).url(url);
        let built = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
        let Err(Error::Config(ConfigError::Builder(text))) = built else { panic!("{built:?}") };
        assert!(text.contains("different servers or databases"), "{text}");
    }
    assert_eq!(redis::cmd("DBSIZE").query::<u64>(&mut server.cli()).expect("DBSIZE"), 0);
}
