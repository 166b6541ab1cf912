//! Each server of a deployment is judged by its own evictions.

use std::time::Duration;

use tairlock::{BackendErrorKind, Error};
use tairlock_tests::{
    Server,
    deployment::Sentinels,
    driver::{Driver, LockOptions, OnceOptions, TestClient},
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{cluster_of, for_either_driver, key_at, kind, patient, take};

for_either_driver!(
    only_the_node_that_has_evicted_is_refused,
    confirmed_lock_under_sentinels_gets_no_second_holder,
    member_that_has_evicted_does_not_vote,
);

const POLICY: &str = "volatile-lru";

fn cache() -> Builder {
    Server::redis7().maxmemory("100mb").config(["maxmemory-policy", POLICY])
}

fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(600_000).wait(60_000)
}

fn run(client: &dyn TestClient, key: &str) -> Result<(), Error> {
    let ttl = Some(Duration::from_secs(3));
    client.once(&OnceOptions { ttl, ..OnceOptions::new(key) }, &mut |_| Ok(Vec::new())).map(drop)
}

fn only_the_node_that_has_evicted_is_refused(driver: &dyn Driver) {
    let cluster = cluster_of(cache);
    let client = patient(driver, Endpoint::Cluster(cluster.urls()));
    let [evicted, other] = [0, 1].map(|at| format!("{{{}}}", key_at(&cluster, at)));
    let job = format!("{evicted}job");
    run(&*client, &job).expect("nothing has been evicted");
    cluster.nodes()[0].evict_all(POLICY);
    assert_eq!(kind(client.acquire(&lock(&evicted)).map(drop)), BackendErrorKind::OutOfMemory);
    take(&*client, &lock(&other));
    wait_until("a refusal for the record", || {
        let error = run(&*client, &job).expect_err("the job has run");
        error.to_string().contains("without a record")
    });
}

fn confirmed_lock_under_sentinels_gets_no_second_holder(driver: &dyn Driver) {
    let sentinels = Sentinels::start(cache, 1).expect("sentinels");
    let at = || Endpoint::Sentinel(sentinels.name().to_owned(), sentinels.urls());
    let [holder, other] = [(); 2].map(|()| patient(driver, at()));
    let _guard = take(&*holder, &lock("k"));
    sentinels.servers()[0].evict_all(POLICY);
    assert_eq!(kind(other.acquire(&lock("k")).map(drop)), BackendErrorKind::OutOfMemory);
}

fn member_that_has_evicted_does_not_vote(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| cache().start().expect("a server"));
    let at = || Endpoint::Quorum(servers.iter().map(Server::url).collect());
    let [holder, other] = [(); 2].map(|()| patient(driver, at()));
    servers[0].evict_all(POLICY);
    let _guard = take(&*holder, &lock("k"));
    servers[0].evict_all(POLICY);
    servers[1].evict_all(POLICY);
    let error = other.acquire(&lock("k").wait(0)).map(drop).expect_err("one holder");
    assert!(error.to_string().contains("noeviction"), "{error}");
    assert_eq!(kind(Err::<(), _>(error)), BackendErrorKind::OutOfMemory);
}
