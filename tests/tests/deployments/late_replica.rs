//! A replica that stays late causes one pause, also for a user who may not keep the record.

use std::time::{Duration, Instant};

use tairlock::{Confirm, Error};
use tairlock_tests::{
    Server,
    deployment::Replicated,
    driver::{Driver, LockOptions},
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{by_default::as_user, for_either_driver, patient, send};

for_either_driver!(user_without_the_key_pauses_once);

const LAG: Duration = Duration::from_secs(4);

/// Only the barrier beside the lock's key is a write of this user that the replica must acknowledge.
fn user_without_the_key_pauses_once(driver: &dyn Driver) {
    let lock =
        &LockOptions::new("order:1").confirm(Confirm::degrading_after(1, Duration::from_secs(3)));
    let servers = Replicated::start(Server::valkey9, 1).expect("servers");
    let primary = servers.primary();
    let link = servers.link(0);
    link.delay(Duration::ZERO);
    send::<()>(primary, "CLIENT KILL TYPE replica");
    servers.await_sync().expect("in sync");
    let client = patient(driver, Endpoint::Url(as_user(primary, "~order:* +@all")));
    let is_granted = || match client.acquire(lock) {
        Ok(guard) => guard.release().is_ok(),
        Err(Error::NotReplicated { .. }) => false,
        Err(error) => panic!("{error}"),
    };
    let assert_granted_for = |time| {
        let began = Instant::now();
        wait_until("the time has passed", || {
            assert!(is_granted(), "another pause began after {:?}", began.elapsed());
            began.elapsed() > time
        });
    };
    wait_until("the replica has confirmed a lock", is_granted);

    link.delay(LAG);
    wait_until("a pause", || !is_granted());
    wait_until("the pause has ended", is_granted);
    assert_granted_for(LAG * 2);

    link.delay(Duration::ZERO);
    wait_until("the replica counts again", || {
        let began = Instant::now();
        wait_until("a count is due", || !is_granted() || began.elapsed() > LAG / 2);
        link.stall();
        let is_awaited = !is_granted();
        link.mend();
        is_awaited
    });
}
