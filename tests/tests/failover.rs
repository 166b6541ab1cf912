//! A primary is killed, and its replica takes its place: with confirmation no lock is handed out twice.
//!
//! `TAIRLOCK_FAILOVERS=n` sets how many times, for each driver. `TAIRLOCK_SEED` repeats the faults
//! and the holding times of a run; the servers and the threads still run on the real clock.

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use tairlock::{Confirm, Error, Lease};
use tairlock_offline::{random::Random, seeds};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::Replicated,
    driver::{Config, Driver, LockOptions, TestClient, TestGuard},
    for_each_driver,
};

for_each_driver!(unconfirmed_lock_has_two_holders, confirmed_lock_has_a_single_holder);

/// The default number of failovers.
const FAILOVERS: u32 = 10;
const TTL: u64 = 1_200;

/// Returns a client that confirms only the locks that say so. By default, the promoted replica
/// would grant nothing until every former lease had ended.
fn client_of(driver: &dyn Driver, server: &Server) -> Box<dyn TestClient> {
    let config = Config { confirm: Some(Confirm::none()), ..Config::at(server.url()) };
    driver.connect(&config).unwrap_or_else(|error| panic!("connecting: {error}"))
}

fn by_one() -> Confirm {
    Confirm::replicas(1).timeout(Duration::from_millis(150))
}

fn pair(of: u32) -> Replicated {
    let server = if of.is_multiple_of(2) { Server::redis7 } else { Server::valkey9 };
    Replicated::start(server, 1).unwrap_or_else(|error| panic!("{error}"))
}

/// Kills the primary while its replica is cut off, and promotes the replica.
fn fail_over(deployment: &mut Replicated) {
    deployment.link(0).cut();
    deployment.primary_mut().kill();
    deployment.promote(0).expect("promoted");
}

/// The first holder relies on its lease and the second was granted the lock. Only a store that checks fences
/// can then tell them apart.
fn unconfirmed_lock_has_two_holders(driver: &dyn Driver) {
    let mut deployment = pair(0);
    let (old, new) =
        (client_of(driver, deployment.primary()), client_of(driver, deployment.replica(0)));
    let options = LockOptions::new("k").fenced();
    deployment.link(0).stall();
    let first = old.acquire(&options).expect("a free lock");
    // An acquire with confirmation fails.
    let other = old.acquire(&LockOptions::new("other").fenced().confirm(by_one())).map(drop);
    assert!(matches!(other, Err(Error::NotReplicated { .. })), "{other:?}");

    fail_over(&mut deployment);
    let second = new.acquire(&options).expect("nobody holds it there");
    assert!(first.lease().is_held() && second.lease().is_held(), "two holders");
    let (before, after) = (first.fence().expect("a fence"), second.fence().expect("a fence"));
    assert!(before < after, "{before} and {after}");
    new.fenced_set(b"v", b"second", after).expect("written");
    let late = new.fenced_set(b"v", b"first", before);
    assert!(matches!(late, Err(Error::StaleFence { fence, newest, .. })
        if (fence, newest) == (before, after)));
    assert_eq!(new.fenced_get(b"v").expect("read").map(|it| it.value), Some(b"second".to_vec()));
}

#[expect(clippy::print_stderr, reason = "the figures of many failovers are a result")]
fn confirmed_lock_has_a_single_holder(driver: &dyn Driver) {
    let failovers = std::env::var("TAIRLOCK_FAILOVERS").ok();
    let failovers = failovers.map_or(FAILOVERS, |text| text.parse().expect("a number"));
    assert!(failovers > 0, "TAIRLOCK_FAILOVERS=0 would check nothing");
    let seed = seeds::replayed().unwrap_or_else(tairlock_core::token::random_seed);
    eprintln!("{}: TAIRLOCK_SEED={seed}", driver.name());
    let mut random = Random::new(seed);
    let (mut total, mut nth) = (Stats::default(), 0);
    // A failover without a holder shows nothing: repeats until a third of them had a holder.
    while nth < failovers || total.at_stake * 3 < failovers {
        let one = survive(driver, nth, Random::new(random.next()));
        assert_eq!(one.twice, 0, "failover {nth}: handed out twice");
        total.add(&one);
        nth += 1;
        assert!(nth <= failovers * 4, "hardly ever held: {total:?}");
    }
    eprintln!("{}: {nth} failovers, {total:?}", driver.name());
    assert!(total.granted >= failovers, "{total:?}");
}

#[derive(Clone, Copy, Debug, Default)]
struct Stats {
    /// The number of grants.
    granted: u32,
    /// The number of grants that the replica did not confirm.
    refused: u32,
    /// The number of leases lost because the replica did not confirm their renewals.
    lost: u32,
    /// The number of failovers during which a client held the lock.
    at_stake: u32,
    /// The number of grants of a lock that another client still relied on.
    twice: u32,
}

impl Stats {
    fn add(&mut self, other: &Self) {
        self.granted += other.granted;
        self.refused += other.refused;
        self.lost += other.lost;
        self.at_stake += other.at_stake;
        self.twice += other.twice;
    }
}

/// The holders of the lock, by their own account.
#[derive(Default)]
struct Checker {
    holder: Mutex<Option<Lease>>,
    granted: AtomicU32,
    refused: AtomicU32,
    lost: AtomicU32,
    twice: AtomicU32,
    dead: AtomicBool,
}

impl Checker {
    fn holder(&self) -> std::sync::MutexGuard<'_, Option<Lease>> {
        self.holder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn grant(&self, lease: &Lease) {
        let before = self.holder().replace(lease.clone());
        self.granted.fetch_add(1, Ordering::Relaxed);
        if before.is_some_and(|before| before.is_held()) {
            self.twice.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The holder is about to release it.
    fn end(&self, lease: &Lease) {
        let mut holder = self.holder();
        if holder.as_ref().is_some_and(|holder| holder.token() == lease.token()) {
            *holder = None;
        }
    }

    fn is_held(&self) -> bool {
        self.holder().as_ref().is_some_and(Lease::is_held)
    }
}

/// Several clients take and renew a lock whose replica comes and goes, until the primary is killed.
fn survive(driver: &dyn Driver, nth: u32, mut random: Random) -> Stats {
    let mut deployment = pair(nth);
    let checker = Checker::default();
    let clients: Vec<_> = (0..3).map(|_| client_of(driver, deployment.primary())).collect();
    let heir = client_of(driver, deployment.replica(0));
    let mut at_stake = 0;
    thread::scope(|scope| {
        for client in &clients {
            let own = Random::new(random.next());
            scope.spawn(|| work(&**client, &checker, own));
        }
        // The workers end also if this panics.
        let _end = SetOnDrop(&checker.dead);
        let began = Instant::now();
        let trouble = random.ms(1_000, 2_500);
        while began.elapsed() < trouble {
            if random.chance(250) {
                deployment.link(0).cut();
            } else {
                deployment.link(0).stall();
            }
            last(random.ms(20, 500));
            deployment.link(0).mend();
            last(random.ms(50, 700));
        }
        // Half of the time it is cut off already.
        if random.chance(500) {
            deployment.link(0).stall();
            last(random.ms(20, 800));
        }
        at_stake = u32::from(checker.is_held());
        fail_over(&mut deployment);
        checker.dead.store(true, Ordering::Relaxed);
        let heirs = heir
            .acquire(&LockOptions::new("k").ttl(TTL).wait(10_000))
            .expect("nobody has it for ever");
        checker.grant(heirs.lease());
        drop(heirs);
    });
    let count = |of: &AtomicU32| of.load(Ordering::Relaxed);
    let (granted, refused) = (count(&checker.granted), count(&checker.refused));
    Stats { granted, refused, lost: count(&checker.lost), at_stake, twice: count(&checker.twice) }
}

fn work(client: &dyn TestClient, checker: &Checker, mut random: Random) {
    let options = LockOptions::new("k").ttl(TTL).wait(400).confirm(by_one());
    while !checker.dead.load(Ordering::Relaxed) {
        match client.acquire(&options) {
            Ok(guard) => hold(&*guard, checker, random.ms(0, 2_500)),
            Err(Error::NotReplicated { .. }) => {
                checker.refused.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => assert!(error.is_transient(), "{error}"),
        }
    }
}

/// Holds through several renewals. The holder at the primary's death relies on the lease to its end.
fn hold(guard: &dyn TestGuard, checker: &Checker, time: Duration) {
    let lease = guard.lease();
    checker.grant(lease);
    let mut lost = lease.wait_lost(time).is_some();
    if !lost && checker.dead.load(Ordering::Relaxed) {
        lost = lease.wait_lost(HANG_TIMEOUT).is_some();
    }
    if lost {
        checker.lost.fetch_add(1, Ordering::Relaxed);
    }
    checker.end(lease);
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sleeps, because the duration of a fault is what the test varies.
fn last(pause: Duration) {
    thread::park_timeout(pause);
}
