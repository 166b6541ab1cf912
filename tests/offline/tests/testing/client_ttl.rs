//! Every kind of lock inherits the TTL of its client, which makes no valid call invalid.

use std::time::Duration;

use tairlock::{Client, ConfigError, Error, Lock, distributed_lock, run_once, testing::TestStore};

use crate::secs;

fn start() -> (TestStore, Client) {
    let store = TestStore::new();
    let client = store.machine_with("test", |it| it.ttl(secs(130)));
    (store, client)
}

async fn ttl_of(client: &Client, key: &str) -> Result<u64, Error> {
    Ok(client.inspect(key).await?.unwrap().remaining().unwrap().as_secs())
}

#[distributed_lock(keys = ["a", "b"], using = client)]
async fn locked(client: &Client) -> Result<u64, Error> {
    ttl_of(client, "b").await
}

#[distributed_lock(key = "permit", permits = 2, max_hold = 40, using = client)]
async fn limited(client: &Client) -> Result<u64, Error> {
    ttl_of(client, "permit").await
}

#[distributed_lock(key = "reader", mode = read, using = client)]
async fn reading(client: &Client) -> Result<u64, Error> {
    ttl_of(client, "reader").await
}

#[run_once(key = "run", keep = "24h", on_error = retry, using = client)]
async fn run(client: Client) -> Result<u64, Error> {
    ttl_of(&client, "run").await
}

#[tokio::test]
async fn every_kind_inherits_it() {
    let (_store, client) = start();
    let _term = client.election("leader").campaign().await.unwrap();
    let ttls = [
        locked(&client).await,
        reading(&client).await,
        run(client.clone()).await,
        ttl_of(&client, "leader").await,
        limited(&client).await,
    ];
    assert_eq!(ttls.map(Result::unwrap), [130, 130, 130, 130, 40]);
}

#[tokio::test]
async fn options_of_a_lock_decide_in_any_order() {
    for (options, expected) in [
        ((|it| it.ttl(secs(5))) as fn(Lock) -> Lock, 5),
        (|it| it.ttl(secs(10)).max_hold(secs(60)), 10),
        (|it| it.max_hold(secs(600)).ttl(secs(200)), 200),
        (|it| it.max_hold(secs(10)), 10),
        (|it| it.max_hold(secs(20)).max_hold(Duration::MAX), 130),
        (|it| it.renew(false).max_hold(secs(60)), 10),
        (|it| it.ttl(secs(50)).renew(false), 50),
        (|it| it.renew(false).renew(true), 130),
    ] {
        let (_store, client) = start();
        let _guard = options(client.lock("k")).acquire().await.unwrap();
        assert_eq!(ttl_of(&client, "k").await.unwrap(), expected);
    }
}

#[tokio::test]
async fn capped_lease_lasts_as_long_as_with_the_default() {
    let (store, client) = start();
    let mut guards = Vec::new();
    for (client, key) in [(client, "capped"), (store.machine("other"), "default")] {
        guards.push(client.lock(key).max_hold(secs(100)).acquire().await.unwrap());
    }
    for (millis, is_held) in [(99_990, true), (10, false)] {
        store.advance(Duration::from_millis(millis)).await;
        assert_eq!([guards[0].is_held(), guards[1].is_held()], [is_held; 2]);
    }
}

#[test]
fn it_is_ten_seconds_to_an_hour() {
    let built = |seconds| Client::builder().in_memory().ttl(secs(seconds)).build_lazy();
    assert_eq!([10, 3_600].map(|it| built(it).unwrap().ttl().as_secs()), [10, 3_600]);
    for error in [0, 9, 3_601].map(|it| built(it).unwrap_err()) {
        assert!(matches!(error, Error::Config(ConfigError::Setting { .. })), "{error}");
        assert!(error.to_string().contains("10s to 1h"), "{error}");
    }
}
