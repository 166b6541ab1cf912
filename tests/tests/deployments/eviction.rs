//! Each server of a deployment is judged by its own evictions.

use tairlock::{BackendErrorKind, Error};
use tairlock_tests::{
    Server,
    deployment::Sentinels,
    driver::{Driver, LockOptions, OnceOptions, TestClient},
    server::Builder,
    test_server::Endpoint,
};

use crate::{cluster_of, for_either_driver, key_at, kind, patient, take};

for_either_driver!(
    only_the_node_that_has_evicted_is_refused,
    confirmed_lock_under_sentinels_gets_no_second_holder,
    member_that_has_evicted_does_not_vote,
);

fn cache() -> Builder {
    Server::redis7().maxmemory("16mb").config(["maxmemory-policy", "volatile-lru"])
}

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(600_000).wait(0)
}

fn run(client: &dyn TestClient, key: &str) -> Result<(), Error> {
    client.once(&OnceOptions::new(key), &mut |_| Ok(Vec::new())).map(drop)
}

fn only_the_node_that_has_evicted_is_refused(driver: &dyn Driver) {
    let cluster = cluster_of(cache);
    let repair = ("SET", "maxmemory-policy", "noeviction");
    redis::cmd("CONFIG").arg(repair).exec(&mut cluster.nodes()[1].cli()).expect("CONFIG");
    let client = patient(driver, Endpoint::Cluster(cluster.urls()));
    let [evicted, other] = [0, 1].map(|at| format!("{{{}}}", key_at(&cluster, at)));
    assert_eq!(kind(run(&*client, &format!("{evicted}job"))), BackendErrorKind::Config);
    run(&*client, &format!("{other}job")).expect("that node cannot evict");
    let _guard = take(&*client, &lock(&format!("{evicted}held")).wait(60_000));
    cluster.nodes()[0].evict_all();
    assert_eq!(kind(client.acquire(&lock(&evicted)).map(drop)), BackendErrorKind::OutOfMemory);
    take(&*client, &lock(&other).wait(60_000));
}

fn confirmed_lock_under_sentinels_gets_no_second_holder(driver: &dyn Driver) {
    let sentinels = Sentinels::start(cache, 1).expect("sentinels");
    let at = || Endpoint::Sentinel(sentinels.name().to_owned(), sentinels.urls());
    let [holder, other] = [(); 2].map(|()| patient(driver, at()));
    let _guard = take(&*holder, &lock("k").wait(60_000));
    sentinels.servers()[0].evict_all();
    assert_eq!(kind(other.acquire(&lock("k")).map(drop)), BackendErrorKind::OutOfMemory);
}

fn member_that_has_evicted_does_not_vote(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| cache().start().expect("a server"));
    let at = || Endpoint::Quorum(servers.iter().map(Server::url).collect());
    let [holder, other] = [(); 2].map(|()| patient(driver, at()));
    servers[0].evict_all();
    let _guard = take(&*holder, &lock("k").wait(60_000));
    servers[0].evict_all();
    servers[1].evict_all();
    let error = other.acquire(&lock("k")).map(drop).expect_err("one holder");
    assert!(error.to_string().contains("noeviction"), "{error}");
    assert_eq!(kind(Err::<(), _>(error)), BackendErrorKind::OutOfMemory);
}
