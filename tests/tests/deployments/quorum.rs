//! A quorum of five servers: any two of them down, silent, slow, or restarted empty, at every moment of a lock.

use std::{
    thread,
    time::{Duration, Instant},
};

use redis::Commands;
use tairlock::{BackendErrorKind, ConfigError, Error, LeaseState, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server, deployment,
    driver::{Config, Driver, LockOptions, TestClient, TestGuard, ValueOptions},
    for_each_driver,
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{HANG_TIMEOUT, take};

for_each_driver!(
    acquire_and_release_reach_every_server,
    unreachable_member_is_not_awaited,
    silent_member_costs_at_most_a_timeout,
    held_lock_survives_any_two_failures,
    server_restarted_empty_is_rejoined,
    many_leases_rejoin_a_server_that_restarted_empty,
    racing_clients_never_hold_together,
    one_of_the_callers_that_split_the_votes_gets_the_lock,
    one_of_the_callers_that_are_next_to_different_members_gets_the_lock,
    acquire_without_a_majority_leaves_nothing,
    lost_majority_loses_the_lease,
    duplicate_server_is_refused,
    unsupported_options_are_refused_unsent,
    client_builds_without_a_minority,
);

/// Five servers, and how clients find them.
pub(crate) struct QuorumNodes(deployment::FiveNodes);

impl std::ops::Deref for QuorumNodes {
    type Target = deployment::FiveNodes;

    fn deref(&self) -> &deployment::FiveNodes {
        &self.0
    }
}

impl std::ops::DerefMut for QuorumNodes {
    fn deref_mut(&mut self) -> &mut deployment::FiveNodes {
        &mut self.0
    }
}

impl QuorumNodes {
    pub(crate) fn start() -> Self {
        Self(deployment::FiveNodes::start(Server::redis7).expect("five servers"))
    }

    pub(crate) fn client(&self, driver: &dyn Driver) -> Box<dyn TestClient> {
        let limit = Some(NODE_DEADLINE * 3);
        self.try_client(driver, Config { connect: limit, response: limit, ..Config::default() })
            .unwrap_or_else(|error| panic!("connecting: {error}"))
    }

    fn try_client(
        &self,
        driver: &dyn Driver,
        config: Config,
    ) -> Result<Box<dyn TestClient>, Error> {
        let endpoint = Some(Endpoint::Quorum(self.0.urls()));
        driver.connect(&Config { endpoint, ..config })
    }

    /// Returns the number of servers that have `key`.
    pub(crate) fn stored(&self, key: &str) -> usize {
        let has_key = |server: &&Server| server.cli().exists::<_, bool>(key).expect("EXISTS");
        self.0.servers().iter().filter(has_key).count()
    }

    /// Waits until so many servers have `key`.
    #[track_caller]
    pub(crate) fn wait_stored(&self, key: &str, count: usize) {
        wait_until(&format!("{count} servers have {key}"), || self.stored(key) == count);
    }

    pub(crate) fn heal(&self) {
        self.0.proxies().iter().for_each(Proxy::heal);
    }
}

/// The deadline of each server: a third of the response timeout.
pub(crate) const NODE_DEADLINE: Duration = Duration::from_secs(1);

/// Asserts that an operation since `began` waited for no server longer than its deadline.
#[track_caller]
fn assert_no_deadline_passed_twice(began: Instant) {
    let took = began.elapsed();
    assert!(took < NODE_DEADLINE * 2 + Duration::from_millis(250), "{took:?}");
}

fn acquire_and_release_reach_every_server(driver: &dyn Driver) {
    let quorum = QuorumNodes::start();
    let (mine, theirs) = (quorum.client(driver), quorum.client(driver));
    let guard = take(&*mine, &LockOptions::new("k"));
    quorum.wait_stored("k", 5);
    assert!(theirs.try_acquire(&LockOptions::new("k")).expect("an answer").is_none(), "it is busy");
    assert_eq!(quorum.stored("k"), 5, "a refused client changes nothing");
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    quorum.wait_stored("k", 0);
    drop(take(&*theirs, &LockOptions::new("k").wait(5_000)));
    quorum.wait_stored("k", 0);
    let waited = thread::scope(|scope| {
        let guard = take(&*mine, &LockOptions::new("k"));
        let waiter = scope.spawn(|| theirs.acquire(&LockOptions::new("k").wait(10_000)).map(drop));
        drop(guard);
        waiter.join().expect("no panic")
    });
    waited.expect("it became free");
}

fn unreachable_member_is_not_awaited(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    let timeout = Duration::from_secs(60);
    let patient = Config { response: Some(timeout), ..Config::default() };
    let client = quorum.try_client(driver, patient).expect("five servers");
    quorum.0.servers_mut()[1].stop();
    quorum.0.servers_mut()[3].stop();
    let began = Instant::now();
    let guard = take(&*client, &LockOptions::new("k").ttl(300_000));
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    // Each server's deadline is a third of the timeout.
    assert!(began.elapsed() < timeout / 4, "{:?}", began.elapsed());
}

/// Each server has a deadline of its own.
fn silent_member_costs_at_most_a_timeout(driver: &dyn Driver) {
    let quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    quorum.0.proxies()[0].black_hole(true);
    quorum.0.proxies()[4].black_hole(true);
    let began = Instant::now();
    let guard = take(&*client, &LockOptions::new("k"));
    assert_no_deadline_passed_twice(began);
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    let began = Instant::now();
    assert_eq!(take(&*client, &LockOptions::new("k")).release().unwrap(), ReleaseOutcome::Released);
    assert_no_deadline_passed_twice(began);
    quorum.heal();
    quorum.wait_stored("k", 0);
}

fn held_lock_survives_any_two_failures(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    let ttl = 4_500;
    let guard = take(&*client, &LockOptions::new("k").ttl(ttl));
    // A restart without persistence forgets everything.
    quorum.0.servers_mut()[2].kill();
    quorum.0.proxies()[0].black_hole(true);
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(ttl * 2)), None);
    let other = quorum.client(driver);
    assert!(
        other.try_acquire(&LockOptions::new("k")).expect("three answer").is_none(),
        "it is busy"
    );
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    quorum.heal();
    quorum.0.servers_mut()[2].restart().expect("a server");
    quorum.wait_stored("k", 0);
    drop(take(&*other, &LockOptions::new("k")));
}

fn server_restarted_empty_is_rejoined(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
    quorum.wait_stored("k", 5);
    quorum.0.servers_mut()[1].kill();
    quorum.0.servers_mut()[1].restart().expect("a server");
    quorum.wait_stored("k", 5);
    assert!(guard.lease().is_held());
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    quorum.wait_stored("k", 0);
}

/// The server gets a request for each of them, on one connection.
/// A blocking client that hung on those requests would renew nothing more, and lose all of its leases.
fn many_leases_rejoin_a_server_that_restarted_empty(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    let keys = ["k0", "k1", "k2"];
    let guards = keys.map(|key| take(&*client, &LockOptions::new(key).ttl(6_000)));
    keys.iter().for_each(|key| quorum.wait_stored(key, 5));
    quorum.0.servers_mut()[1].kill();
    quorum.0.servers_mut()[1].restart().expect("a server");
    keys.iter().for_each(|key| quorum.wait_stored(key, 5));
    for guard in guards {
        assert!(guard.lease().is_held());
        assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    }
}

fn racing_clients_never_hold_together(driver: &dyn Driver) {
    let quorum = QuorumNodes::start();
    let counter = std::sync::atomic::AtomicU32::new(0);
    let clients: Vec<_> = (0..4).map(|_| quorum.client(driver)).collect();
    thread::scope(|scope| {
        for client in &clients {
            scope.spawn(|| {
                for _ in 0..10 {
                    let guard = take(&**client, &LockOptions::new("k").wait(60_000));
                    let inside = counter.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
                    assert_eq!(inside, 0, "two holders");
                    counter.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
                }
            });
        }
    });
    quorum.wait_stored("k", 0);
}

fn acquire_without_a_majority_leaves_nothing(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    for at in [0, 2, 4] {
        quorum.0.servers_mut()[at].stop();
    }
    let error = client.try_acquire(&LockOptions::new("k").ttl(300_000)).map(drop).unwrap_err();
    let Error::NoQuorum { error: fault, .. } = &error else { panic!("{error}") };
    assert_eq!(fault.kind(), BackendErrorKind::NoQuorum);
    assert!(error.is_transient());
    let text = error.to_string();
    assert!(text.contains("3 of 5 servers failed"), "{text}");
    assert!(text.contains(&quorum.0.proxies()[0].addr().to_string()), "{text}");
    // The caller does not wait for a server that replies late. The TTL outlasts this wait.
    let has_key = |at: usize| quorum.0.servers()[at].cli().exists::<_, bool>("k").expect("EXISTS");
    wait_until("what was granted in part is taken back", || !has_key(1) && !has_key(3));
}

fn lost_majority_loses_the_lease(driver: &dyn Driver) {
    let quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    // A renewal between two of the deletions would restore the key.
    let guard = take(&*client, &LockOptions::new("k").ttl(9_000));
    quorum.wait_stored("k", 5);
    for server in &quorum.0.servers()[..3] {
        server.cli().del::<_, ()>("k").expect("DEL");
    }
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
    assert_eq!(guard.lease().state(), LeaseState::Lost(LossReason::KeyMissing));
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Expired);
    quorum.wait_stored("k", 0);
}

/// One server under two names.
fn duplicate_server_is_refused(driver: &dyn Driver) {
    let [server, other] = [(); 2].map(|()| Server::redis7().start().expect("a server"));
    let alias = Proxy::start(server.addr()).expect("a proxy");
    let twice = vec![server.url(), server.url(), "redis://127.0.0.1:1".to_owned()];
    let connect =
        |quorum: Vec<String>| driver.connect(&Config::at(Endpoint::Quorum(quorum))).map(drop);
    let error = connect(twice).unwrap_err();
    assert!(matches!(error, Error::Config(ConfigError::DuplicateServer { .. })), "{error}");
    // Only the last address is another name of an earlier server.
    let error = connect(vec![other.url(), server.url(), alias.url()]).unwrap_err();
    assert!(error.to_string().contains("the same server as"), "{error}");
}

#[test]
fn quorum_size_without_a_quorum_is_refused() {
    for built in [
        tairlock::Client::builder().in_memory().quorum_size(2).build_lazy().map(drop),
        tairlock_sync::Client::builder().in_memory().quorum_size(2).build_lazy().map(drop),
    ] {
        assert!(matches!(built, Err(Error::Config(ConfigError::Builder(_)))), "{built:?}");
    }
}

fn unsupported_options_are_refused_unsent(driver: &dyn Driver) {
    let quorum = QuorumNodes::start();
    let client = quorum.client(driver);
    quorum.0.proxies().iter().for_each(Proxy::clear);
    let error = client.try_acquire(&LockOptions::new("k").fenced()).map(drop).unwrap_err();
    assert_eq!(
        error.backend_error().map(tairlock::BackendError::kind),
        Some(BackendErrorKind::Unsupported)
    );
    assert!(error.to_string().contains("fence"), "{error}");
    let error = client.value(&ValueOptions::new("v")).read().map(drop).unwrap_err();
    assert_eq!(
        error.backend_error().map(tairlock::BackendError::kind),
        Some(BackendErrorKind::Unsupported)
    );
    let error = client.fenced_set(b"f", b"1", 1).unwrap_err();
    assert_eq!(
        error.backend_error().map(tairlock::BackendError::kind),
        Some(BackendErrorKind::Unsupported)
    );
    let sent: usize = quorum.0.proxies().iter().map(|proxy| proxy.texts().len()).sum();
    assert_eq!(sent, 0);
}

fn client_builds_without_a_minority(driver: &dyn Driver) {
    let mut quorum = QuorumNodes::start();
    quorum.0.servers_mut()[0].stop();
    quorum.0.proxies()[1].black_hole(true);
    let client = quorum.client(driver);
    assert_eq!(take(&*client, &LockOptions::new("k")).release().unwrap(), ReleaseOutcome::Released);
    // A restarted server takes part again by itself.
    quorum.heal();
    quorum.0.servers_mut()[0].restart().expect("a server");
    let began = Instant::now();
    loop {
        let guard = take(&*client, &LockOptions::new("k"));
        let all = quorum.stored("k") == 5;
        assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
        if all {
            break;
        }
        assert!(began.elapsed() < HANG_TIMEOUT, "it never took part");
    }
    quorum.0.servers_mut()[2].stop();
    quorum.0.servers_mut()[3].stop();
    quorum.0.servers_mut()[4].stop();
    let error = quorum.try_client(driver, Config::default()).map(drop).unwrap_err();
    assert_eq!(
        error.backend_error().map(tairlock::BackendError::kind),
        Some(BackendErrorKind::NoQuorum),
        "{error}"
    );
}

fn one_of_the_callers_that_split_the_votes_gets_the_lock(driver: &dyn Driver) {
    let servers = [(); 4].map(|()| Server::redis7().start().expect("a server"));
    let connect =
        || crate::patient(driver, Endpoint::Quorum(servers.iter().map(Server::url).collect()));
    let clients = [connect(), connect(), connect()];
    for job in 0..100 {
        let options = LockOptions::new(format!("job:{job}")).ttl(300_000).wait(0);
        assert_eq!(acquire_together(&clients, &options).iter().flatten().count(), 1, "job {job}");
    }
}

fn one_of_the_callers_that_are_next_to_different_members_gets_the_lock(driver: &dyn Driver) {
    let servers = [(); 4].map(|()| Server::redis7().start().expect("a server"));
    let distant = servers.each_ref().map(|server| Proxy::start(server.addr()).expect("a proxy"));
    let clients = [0, 1].map(|site| {
        let url = |at: usize| if at / 2 == site { servers[at].url() } else { distant[at].url() };
        crate::patient(driver, Endpoint::Quorum((0..4).map(url).collect()))
    });
    distant.iter().for_each(|proxy| proxy.delay(Duration::from_millis(30)));
    for (job, wait) in [0, 100].repeat(3).into_iter().enumerate() {
        let options = LockOptions::new(format!("job:{job}")).ttl(300_000).wait(wait);
        assert_eq!(acquire_together(&clients, &options).iter().flatten().count(), 1, "job {job}");
    }
}

fn acquire_together(
    clients: &[Box<dyn TestClient>],
    options: &LockOptions,
) -> Vec<Result<Box<dyn TestGuard>, Error>> {
    let start = std::sync::Barrier::new(clients.len());
    let acquire = |client: &dyn TestClient| {
        start.wait();
        client.acquire(options)
    };
    thread::scope(|scope| {
        let calls: Vec<_> = clients.iter().map(|it| scope.spawn(move || acquire(&**it))).collect();
        calls.into_iter().map(|call| call.join().expect("no panic")).collect()
    })
}
