//! A primary without its replica acknowledges releases, and the replica is promoted.

use std::time::Duration;

use redis::Value;
use tairlock::{Confirm, ReleaseOutcome};
use tairlock_tests::{
    driver::{Config, Driver, LockOptions, OnceOptions, Part},
    real_time::wait_until,
    server::Server,
};

use crate::{degrading::send, for_either_driver, take, troubles::Relayed};

for_either_driver!(
    busy_owner_frees_its_released_locks_on_the_new_primary,
    unconfirmed_result_is_back_before_its_lock_is_free,
    result_is_confirmed_later_for_a_user_without_the_barrier
);

/// Those locks stayed for their whole TTL.
fn busy_owner_frees_its_released_locks_on_the_new_primary(driver: &dyn Driver) {
    let it = Relayed::start();
    let (client, new) = (it.client(driver, Confirm::replicas(1)), it.servers.replica(0));
    let lock = |key| LockOptions::new(key).ttl(600_000).wait(60_000);
    let reader = lock("shared").part(Part::Read);
    let kept = take(&*client, &reader);
    let locks = [reader, lock("plain"), lock("fenced").fenced(), lock("writer").part(Part::Write)];
    let guards = locks.map(|lock| take(&*client, &lock));
    it.servers.promote(0).expect("promoted");
    for guard in guards {
        assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    }
    let stored = |keys: &[&str]| -> usize {
        redis::cmd("EXISTS").arg(keys).query(&mut new.cli()).expect("EXISTS")
    };
    let released = ["plain", "fenced", "writer"];
    assert_eq!(stored(&released), 3);

    lead_to_the_replica(&it);
    drop(take(&*client, &lock("other")));
    wait_until("the released locks are free", || stored(&released) == 0);
    assert_eq!(kept.release().expect("a release"), ReleaseOutcome::Released);
    wait_until("no reader is left", || stored(&["shared"]) == 0);
}

/// A release that was sent at once could reach the new primary before the result.
fn unconfirmed_result_is_back_before_its_lock_is_free(driver: &dyn Driver) {
    let it = Relayed::start();
    let (owner, new) = (it.client(driver, Confirm::replicas(1)), it.servers.replica(0));
    let receipt = b"receipt".to_vec();
    let paid = owner.once(&payment(), &mut |_| {
        it.servers.promote(0).expect("promoted");
        Ok(receipt.clone())
    });
    assert_eq!(paid.expect("a result").as_ref(), Some(&receipt));
    assert!(is_locked(it.servers.primary()));

    lead_to_the_replica(&it);
    let duplicate = driver.connect(&Config::patient(it.proxy.url())).expect("a client");
    let replayed = duplicate.once(&payment(), &mut |_| panic!("a second payment"));
    assert_eq!(replayed.expect("a replay"), Some(receipt));
    wait_until("the lock is free", || !is_locked(new));
}

/// The result was given up at once, and its lock stayed for the TTL.
fn result_is_confirmed_later_for_a_user_without_the_barrier(driver: &dyn Driver) {
    let it = Relayed::start();
    let (owner, replica) = (it.client(driver, Confirm::replicas(1)), it.servers.replica(0));
    send(it.servers.primary(), "ACL SETUSER default resetkeys ~k* ~{k}:tairlock:[^b]* ~tairlock:*");
    let paid = owner.once(&payment(), &mut |_| {
        replica.pause();
        Ok(Vec::new())
    });
    paid.expect("a result");
    wait_until("the barrier is denied", || {
        let log = redis::cmd("ACL").arg("LOG").query::<Value>(&mut it.servers.primary().cli());
        format!("{log:?}").contains(":barrier:")
    });
    assert!(is_locked(it.servers.primary()));
    replica.resume();
    wait_until("the lock is free", || !is_locked(it.servers.primary()));
}

fn payment() -> OnceOptions {
    let ttl = Some(Duration::from_secs(600));
    OnceOptions { rerun_unknown: true, ttl, ..OnceOptions::new("k") }
}

fn is_locked(server: &Server) -> bool {
    redis::cmd("EXISTS").arg("k").query(&mut server.cli()).expect("EXISTS")
}

/// Moves all connections to the promoted replica, which the old primary then follows.
fn lead_to_the_replica(it: &Relayed) {
    let new = it.servers.replica(0);
    it.proxy.retarget(new.addr());
    send(it.servers.primary(), &format!("REPLICAOF 127.0.0.1 {}", new.port()));
    it.proxy.cut();
}
