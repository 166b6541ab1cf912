//! A blocking client whose user's pool gives it no connection.

use std::time::Duration;

use r2d2::{Builder, Pool};
use tairlock_sync::{BackendErrorKind, Client, ClientBuilder, Error};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, proxy::Fault, real_time::wait_until};

/// Long enough for a busy machine, and short enough for a test to wait for it.
const TIMEOUT: Duration = Duration::from_secs(4);

/// A server, and a pool of one connection that reaches it through a proxy.
struct Rig {
    pool: Pool<redis::Client>,
    proxy: Proxy,
    server: Server,
}

impl Rig {
    fn new(pool: Builder<redis::Client>) -> Self {
        let server = Server::redis7().start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let pool = pool.max_size(1).test_on_check_out(false).connection_timeout(HANG_TIMEOUT);
        let pool = pool.build(redis::Client::open(proxy.url()).expect("a URL")).expect("a pool");
        Self { pool, proxy, server }
    }

    fn client(&self, builder: ClientBuilder) -> Client {
        let builder = builder.pool(self.pool.clone());
        builder.connect_timeout(TIMEOUT).response_timeout(TIMEOUT).build().expect("a client")
    }

    /// Returns a client without an address whose connection is past its lifetime, and the pool's only connection.
    fn aged() -> (Self, Client, r2d2::PooledConnection<redis::Client>) {
        let rig = Self::new(Pool::builder().max_lifetime(Some(TIMEOUT)));
        let (client, kept) = (rig.client(Client::builder()), rig.pool.get().expect("a connection"));
        #[expect(clippy::disallowed_methods, reason = "no event marks the end of a lifetime")]
        std::thread::sleep(TIMEOUT);
        (rig, client, kept)
    }

    /// Locks once, and returns whether a connection of the pool has carried that.
    #[track_caller]
    fn carries_a_lock(&self, client: &Client) -> bool {
        self.proxy.clear();
        lock_once(client, "carried").expect("a free lock");
        self.proxy.count("SET carried") > 0
    }
}

fn lock_once(client: &Client, key: &str) -> Result<(), Error> {
    let lock = client.lock(key).ttl(HANG_TIMEOUT * 4).wait(Duration::ZERO);
    lock.acquire()?.release().map(drop)
}

/// Returns the text of the error of a call that gets no connection.
#[track_caller]
fn refusal(client: &Client) -> String {
    let error = lock_once(client, "refused").expect_err("no connection");
    assert!(error.is_transient(), "{error:?}");
    format!("{:#}", anyhow::Error::from(error))
}

#[test]
fn address_serves_after_a_stall_until_a_worker_returns_its_connection() {
    let rig = Rig::new(Pool::builder());
    let client = rig.client(Client::builder().url(rig.server.url()));
    let kept = rig.pool.get().expect("a connection");
    assert!(rig.carries_a_lock(&client));

    rig.server.pause();
    client.inspect("k").expect_err("a stall");
    rig.server.resume();
    assert!(!rig.carries_a_lock(&client));

    drop(kept);
    wait_until("the pool carries the commands again", || rig.carries_a_lock(&client));
}

#[test]
fn address_serves_while_the_pool_cannot_connect() {
    let rig = Rig::new(Pool::builder());
    let client = rig.client(Client::builder().url(rig.server.url()));
    wait_until("a full pool", || rig.pool.state().idle_connections == 1);
    rig.proxy.refuse(true);
    rig.proxy.cut();
    _ = client.inspect("k");
    assert!(!rig.carries_a_lock(&client));

    rig.proxy.refuse(false);
    wait_until("the pool carries the commands again", || rig.carries_a_lock(&client));
}

/// An error on either side lets `build` accept an address of another database.
#[test]
fn unproved_address_gives_no_second_holder() {
    let denial = b"-NOPERM no permissions to access a key\r\n";
    for fails in ["the pool's grant", "the address", "the address's release"] {
        let rig = Rig::new(Pool::builder());
        let beside = Proxy::start(rig.server.addr()).expect("a proxy");
        match fails {
            "the pool's grant" => rig.proxy.answer("SET", denial),
            "the address" => beside.refuse(true),
            _ => ["EVAL", "EVALSHA"].into_iter().for_each(|it| beside.answer(it, denial)),
        }
        let client = rig.client(Client::builder().url(format!("redis://{}/2", beside.addr())));
        rig.proxy.heal();
        beside.heal();
        let holder = redis::cmd("SET").arg("refused").arg("other").exec(&mut rig.server.cli());
        holder.expect("SET");

        let kept = rig.pool.get().expect("a connection");
        rig.proxy.once("SET", Fault::LoseRequest);
        lock_once(&client, "refused").expect_err(fails);
        assert!(refusal(&client).contains("the given pool"), "{fails}");
        drop(kept);
        wait_until(fails, || lock_once(&client, "refused").expect_err(fails).is_busy());
    }
}

#[test]
fn aged_connection_serves_until_it_has_a_replacement() {
    let (rig, client, kept) = Rig::aged();
    (0..3).for_each(|_| lock_once(&client, "aged").expect("a free lock"));
    drop(kept);
    wait_until("the aged connection is closed", || {
        lock_once(&client, "k").expect("a free lock");
        rig.proxy.wait_for_close("SET aged", Duration::ZERO)
    });
}

#[test]
fn idle_connection_is_kept_only_while_the_pool_is_in_use() {
    let rig = Rig::new(Pool::builder().idle_timeout(Some(TIMEOUT)));
    let (client, kept) = (rig.client(Client::builder()), rig.pool.get().expect("a connection"));
    #[expect(clippy::disallowed_methods, reason = "no event marks the end of the idle timeout")]
    std::thread::sleep(TIMEOUT);
    // Nothing could replace it, so no check may close it.
    rig.proxy.always("PING", Fault::Swallow);
    lock_once(&client, "idle").expect("a free lock");
    rig.proxy.heal();

    drop(kept);
    rig.proxy.silence("SET idle");
    #[expect(clippy::disallowed_methods, reason = "no event marks the end of the idle timeout")]
    std::thread::sleep(TIMEOUT);
    lock_once(&client, "k").expect("another connection");
}

/// The pool is in use, so it has no replacement, when a firewall forgets the idle connections.
#[test]
fn no_call_is_sent_unchecked_after_the_idle_timeout() {
    for uses_address in [false, true] {
        let rig = Rig::new(Pool::builder().idle_timeout(Some(TIMEOUT)));
        let beside = Proxy::start(rig.server.addr()).expect("a proxy");
        let client = rig.client(Client::builder().url(beside.url()));
        let _kept = rig.pool.get().expect("a connection");
        if uses_address {
            rig.proxy.cut();
            _ = client.inspect("k");
        }
        assert_eq!(rig.carries_a_lock(&client), !uses_address);

        [&rig.proxy, &beside].into_iter().for_each(|it| it.silence("SET carried"));
        #[expect(
            clippy::disallowed_methods,
            reason = "no event marks the end of the idle timeout"
        )]
        std::thread::sleep(TIMEOUT);
        lock_once(&client, "job").expect("another connection");
        assert_eq!(rig.proxy.count("SET job") + beside.count("SET job"), 1);
    }
}

#[test]
fn aged_connection_is_not_kept_after_a_timeout_an_error_or_a_failover() {
    let demoted =
        Fault::Answer(b"-READONLY You can't write against a read only replica.\r\n".into());
    std::thread::scope(|scope| {
        for fault in [Fault::Swallow, Fault::Replace(b"*0\r\n".into()), demoted] {
            scope.spawn(|| {
                let (rig, client, kept) = Rig::aged();
                rig.proxy.once("SET aged", fault);
                lock_once(&client, "aged").expect_err("a fault");
                assert_eq!(rig.proxy.count("SET aged"), 1);
                assert!(rig.proxy.wait_for_close("SET aged", HANG_TIMEOUT));
                wait_until("the cause", || refusal(&client).contains("none was free"));
                drop(kept);
                wait_until("a lock", || lock_once(&client, "k").is_ok());
            });
        }
    });
}

#[test]
fn pool_without_a_connection_names_a_rejected_login_or_its_own_count() {
    let server = Server::redis7().password("s3cret").start().expect("a server");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    for (address, kind, cause) in [
        (server.addr(), BackendErrorKind::Auth, "WRONGPASS"),
        (
            silent.local_addr().expect("a port"),
            BackendErrorKind::Unreachable,
            "has opened 0 of its 1",
        ),
    ] {
        let manager = redis::Client::open(format!("redis://:wrong@{address}")).expect("a URL");
        let pool = Pool::builder().max_size(1).test_on_check_out(false).build_unchecked(manager);
        let client = Client::builder().pool(pool).connect_timeout(Duration::from_millis(100));
        let client = client.response_timeout(HANG_TIMEOUT).build_lazy().expect("a client");
        wait_until(cause, || {
            let error = client.inspect("k").expect_err("no connection");
            error.to_string().contains(cause)
                && error.backend_error().is_some_and(|it| it.kind() == kind)
        });
    }
}

/// r2d2 tells each error to one caller only, and then pauses for longer than a call waits.
#[test]
fn pool_that_cannot_connect_is_not_reported_as_busy() {
    let mut server = Server::redis7().start().expect("a server");
    let manager = redis::Client::open(server.url()).expect("a URL");
    server.kill();
    let pool = Pool::builder().max_size(1).test_on_check_out(false).build_unchecked(manager);
    let client = Client::builder().pool(pool).connect_timeout(Duration::from_millis(100));
    let client = client.response_timeout(HANG_TIMEOUT).build_lazy().expect("a client");
    wait_until("the cause", || refusal(&client).contains("Connection refused"));
    for _ in 0..10 {
        let text = refusal(&client);
        assert!(text.contains("Connection refused"), "{text}");
    }
}
