//! Confirmation where a test needs the drivers themselves: whose connections, calls that are dropped, attributes.

use std::time::Duration;

use tairlock::{BackendErrorKind, Client, Confirm, Error, distributed_lock};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, deployment::Replicated, real_time::wait_until};

const BY_ONE: Confirm = Confirm::replicas(1).timeout(Duration::from_secs(1));

struct Setup {
    deployment: Replicated,
    proxy: Proxy,
}

fn setup() -> Setup {
    let deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let proxy = Proxy::start(deployment.primary().addr()).expect("a proxy");
    Setup { deployment, proxy }
}

impl Setup {
    fn exists(&self, key: &str) -> bool {
        redis::cmd("EXISTS").arg(key).query(&mut self.deployment.primary().cli()).expect("EXISTS")
    }

    async fn client(&self) -> Client {
        Client::connect(self.proxy.url()).await.expect("a client")
    }
}

fn assert_unsupported(error: &Error, says: &str) {
    assert_eq!(
        error.backend_error().map(tairlock::BackendError::kind),
        Some(BackendErrorKind::Unsupported),
        "{error}"
    );
    assert!(error.to_string().contains(says), "{error}");
}

#[tokio::test]
async fn user_connection_confirms_nothing() {
    let setup = setup();
    let redis = redis::Client::open(setup.proxy.url()).expect("a URL");
    let connection = redis.get_multiplexed_async_connection().await.expect("a connection");
    let manager = redis.get_connection_manager().await.expect("a connection");
    for builder in
        [Client::builder().connection(connection), Client::builder().connection_manager(manager)]
    {
        let client = builder.confirm(BY_ONE).build().await.expect("a client");
        let error = client.lock("k").try_acquire().await.map(drop).expect_err("confirmed");
        assert_unsupported(&error, "`url` or `redis_client`");
        assert_eq!(setup.proxy.count("SET k"), 0, "{:?}", setup.proxy.texts());
        let plain = client.lock("k").confirm(Confirm::none()).acquire().await.expect("free");
        assert!(plain.release().await.expect("release").was_held());
        setup.proxy.clear();
    }
}

#[test]
fn user_pool_confirms_on_separate_connections() {
    let setup = setup();
    let redis = redis::Client::open(setup.proxy.url()).expect("a URL");
    let pool = || {
        let pool = r2d2::Pool::builder().max_size(2).test_on_check_out(false);
        pool.build(redis.clone()).expect("a pool")
    };
    let alone = tairlock_sync::Client::builder().pool(pool()).confirm(BY_ONE);
    let alone = alone.build().expect("a client");
    let error = alone.lock("k").try_acquire().map(drop).expect_err("confirmed");
    assert_unsupported(&error, "beside the given pool");
    assert_eq!(setup.proxy.count("SET k"), 0, "{:?}", setup.proxy.texts());

    let beside = tairlock_sync::Client::builder().pool(pool()).redis_client(redis.clone());
    let client = beside.confirm(BY_ONE).build().expect("a client");
    let guard =
        client.lock("k").ttl(Duration::from_secs(3)).wait(HANG_TIMEOUT).acquire().expect("free");
    assert!(setup.proxy.wait_for("WAIT 1 1000", 3, HANG_TIMEOUT), "{:?}", setup.proxy.texts());
    assert!(guard.is_held());
    setup.deployment.link(0).stall();
    let error = client.lock("other").acquire().map(drop).expect_err("no replica");
    assert!(matches!(error, Error::NotReplicated { .. }), "{error}");
    // The connection is unchanged: another user of the pool may wait for longer than the confirmation's timeout.
    setup.deployment.link(0).mend();
    drop(client.lock("other").wait(HANG_TIMEOUT).acquire().expect("free"));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_waiting_acquire_leaves_nothing() {
    let setup = setup();
    let client = setup.client().await;
    // So that the connection is there.
    drop(client.lock("k").confirm(BY_ONE).wait(HANG_TIMEOUT).acquire().await.expect("free"));
    setup.deployment.link(0).stall();
    let long = Confirm::replicas(1).timeout(HANG_TIMEOUT * 2);
    let attempt = tokio::spawn({
        let lock = client.lock("k").ttl(HANG_TIMEOUT * 10).confirm(long);
        async move { lock.acquire().await.map(drop) }
    });
    assert!(setup.proxy.wait_for("WAIT 1 240000", 1, HANG_TIMEOUT), "{:?}", setup.proxy.texts());
    assert!(setup.exists("k"));
    attempt.abort();
    assert!(attempt.await.expect_err("dropped").is_cancelled());
    // At once, and not when the confirmation's timeout has passed.
    wait_until("the release", || !setup.exists("k"));
    setup.deployment.link(0).mend();
    drop(client.lock("k").confirm(BY_ONE).wait(HANG_TIMEOUT).acquire().await.expect("free"));
}

/// More callers than connections: all are served, and none longer than its turn takes.
#[tokio::test(flavor = "multi_thread")]
async fn confirmations_share_few_connections() {
    let setup = setup();
    let client = setup.client().await;
    let tasks: Vec<_> = (0..100)
        .map(|task| {
            let lock = client.lock(format!("k{task}")).confirm(BY_ONE).wait(HANG_TIMEOUT);
            tokio::spawn(async move { lock.acquire().await?.release().await })
        })
        .collect();
    for task in tasks {
        let released = task.await.expect("no panic").unwrap_or_else(|error| panic!("{error}"));
        assert!(released.was_held());
    }
    // The client's own and its lease worker's, beside those that wait for confirmations.
    assert!(setup.proxy.accepted() <= 8 + 2, "{} connections", setup.proxy.accepted());
}

#[tokio::test]
async fn attribute_confirms_grants() {
    #[distributed_lock(key = "attribute:{id}", confirm = BY_ONE, using = client, wait = 0)]
    async fn run(client: &Client, id: u64) -> Result<u64, Error> {
        Ok(id)
    }
    let setup = setup();
    let client = setup.client().await;
    assert_eq!(run(&client, 7).await.expect("confirmed"), 7);
    assert_ne!(setup.proxy.count("WAIT 1"), 0, "{:?}", setup.proxy.texts());
    let error = run(&Client::in_memory(), 7).await.expect_err("no replicas");
    assert_unsupported(&error, "no replicas");
}

#[test]
fn blocking_attribute_confirms_grants() {
    #[tairlock_sync::distributed_lock(
        key = "plain:{id}",
        confirm = Confirm::replicas(2).timeout(Duration::from_secs(1)),
        using = client,
    )]
    fn run(client: &tairlock_sync::Client, id: u64) -> Result<u64, Error> {
        Ok(id)
    }
    let setup = setup();
    let client = tairlock_sync::Client::connect(setup.proxy.url()).expect("a client");
    let error = run(&client, 7).expect_err("there is one");
    assert!(matches!(error, Error::NotReplicated { acked: 1, required: 2, .. }), "{error}");
}

#[tokio::test]
async fn own_connection_advises_an_address_after_a_failover() {
    let [old, new] = [(); 2].map(|()| Server::redis7().start().expect("a server"));
    let redis = redis::Client::open(old.url()).expect("a URL");
    let config = redis::aio::ConnectionManagerConfig::new()
        .set_response_timeout(None)
        .set_connection_timeout(None);
    let manager = redis.get_connection_manager_with_config(config).await.expect("a connection");
    let mut clients = Vec::new();
    for (builder, is_advised) in [
        (Client::builder().connection_manager(manager.clone()), true),
        (Client::builder().redis_client(redis), false),
        (Client::builder().connection_manager(manager), true),
    ] {
        let client = builder.connect_timeout(HANG_TIMEOUT).build().await.expect("a client");
        clients.push((client, is_advised));
    }
    let check = async |clients: &[(Client, bool)]| {
        for (client, is_advised) in clients.iter().chain(clients) {
            let error = client.lock("k").try_acquire().await.expect_err("no primary").to_string();
            assert_eq!(
                error.matches("`redis_client`").count(),
                usize::from(*is_advised),
                "{error}"
            );
            assert!(!(*is_advised && error.contains("connect to the primary")), "{error}");
        }
    };
    redis::cmd("REPLICAOF")
        .arg("127.0.0.1")
        .arg(new.port())
        .exec(&mut old.cli())
        .expect("a replica");
    check(&clients[..2]).await;
    old.pause();
    check(&clients[2..]).await;
    old.resume();
}
