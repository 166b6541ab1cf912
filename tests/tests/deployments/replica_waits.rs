//! A wait for replicas is long enough to succeed, and harms no other call.

use std::{thread, time::Duration};

use tairlock::Confirm;
use tairlock_tests::{
    HANG_TIMEOUT,
    driver::{Driver, LockOptions, Part, ValueOptions},
    real_time::wait_until,
};

use crate::{
    degrading::{self, grant},
    for_either_driver,
    server_identity::direct,
    take,
    troubles::{Relayed, value},
};

for_either_driver!(
    waiter_leaves_the_lock_free_while_the_replica_is_away,
    hasty_write_shortens_no_wait_of_its_group,
    replica_that_lags_by_more_than_a_second_confirms,
    lone_caller_with_a_long_timeout_gets_past_a_silent_replica,
);

fn waiter_leaves_the_lock_free_while_the_replica_is_away(driver: &dyn Driver) {
    let it = Relayed::start();
    let (waiter, other) =
        (it.client(driver, Confirm::replicas(1)), direct(driver, it.servers.primary()));
    let lock = |key| LockOptions::new(key).ttl(600_000);
    for lock in [lock("plain"), lock("fenced").fenced(), lock("writer").part(Part::Write)] {
        it.servers.link(0).stall();
        it.proxy.clear();
        thread::scope(|scope| {
            scope.spawn(|| drop(take(&*waiter, &lock.clone().wait(600_000))));
            assert!(it.proxy.wait_for("WAIT 1 1000", 2, HANG_TIMEOUT));
            let unconfirmed = lock.clone().confirm(Confirm::none());
            let served = (0..20)
                .filter(|_| other.acquire(&unconfirmed).and_then(|it| it.release()).is_ok())
                .count();
            it.servers.link(0).mend();
            assert_eq!(served, 20, "{lock:?}");
        });
    }
}

fn hasty_write_shortens_no_wait_of_its_group(driver: &dyn Driver) {
    let it = Relayed::start();
    let client = it.client(driver, Confirm::replicas(1));
    // Both writes share the only connection.
    it.proxy.refuse(true);
    it.servers.link(0).stall();
    thread::scope(|scope| {
        scope.spawn(|| client.value(&value("patient")).create(b"1"));
        assert!(it.proxy.wait_for("WAIT 1 1000", 1, HANG_TIMEOUT));
        let hasty = ValueOptions { timeout: Duration::from_millis(3_500), ..value("hasty") };
        client.value(&hasty).create(b"1").expect_err("no replica");
        it.servers.link(0).mend();
    });
    assert!(it.waits().iter().all(|wait| [125, 1_000].contains(wait)), "{:?}", it.waits());
}

/// Each slice of the wait also awaits what others have written since the last one.
fn replica_that_lags_by_more_than_a_second_confirms(driver: &dyn Driver) {
    let it = Relayed::start();
    let link = it.servers.link(0);
    link.delay(Duration::ZERO);
    degrading::send(it.servers.primary(), "CLIENT KILL TYPE replica");
    it.servers.await_sync().expect("in sync");
    let client = it.client(driver, degrading::CONFIRM.timeout(Duration::from_secs(3)));
    link.delay(Duration::from_millis(1_500));
    thread::scope(|scope| {
        let (call, mut other) = (scope.spawn(|| grant(&*client, "k")), it.servers.primary().cli());
        wait_until("the call has ended", || {
            redis::cmd("INCR").arg("traffic").exec(&mut other).expect("a write");
            call.is_finished()
        });
    });
}

/// The time in a long wait is no gap.
fn lone_caller_with_a_long_timeout_gets_past_a_silent_replica(driver: &dyn Driver) {
    let it = Relayed::start();
    let confirm = Confirm::degrading_after(1, Duration::from_secs(4));
    let client = it.client(driver, confirm.timeout(Duration::from_secs(4)));
    it.servers.link(0).stall();
    grant(&*client, "k");
}
