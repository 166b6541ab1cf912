//! A primary is killed while its replica lags, and the replica takes its place.

use std::assert_matches;

use tairlock::{Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::Replicated,
    driver::{Config, Driver, LockOptions, TestClient},
    real_time::wait_until,
};

use crate::{for_either_driver, send, take};

for_either_driver!(unconfirmed_lock_has_two_holders, confirmed_lock_has_a_single_holder);

/// Returns a client that takes each lock which its server lacks, without a grace period.
fn unconfirmed(driver: &dyn Driver, server: &Server) -> Box<dyn TestClient> {
    let config = Config { confirm: Some(Confirm::none()), ..Config::patient(server.url()) };
    driver.connect(&config).expect("a client")
}

fn fail_over(deployment: &mut Replicated) {
    deployment.link(0).cut();
    deployment.primary_mut().kill();
    deployment.promote(0).expect("promoted");
}

/// Only a store that checks fences can tell the two holders apart.
fn unconfirmed_lock_has_two_holders(driver: &dyn Driver) {
    let mut deployment = Replicated::start(Server::redis7, 1).expect("a replica");
    let [old, new] =
        [deployment.primary(), deployment.replica(0)].map(|it| unconfirmed(driver, it));
    let options = LockOptions::new("k").ttl(600_000).fenced();
    deployment.link(0).stall();
    let first = take(&*old, &options);
    fail_over(&mut deployment);
    let second = take(&*new, &options);
    assert!(first.lease().is_held() && second.lease().is_held(), "two holders");
    let (before, after) = (first.fence().expect("a fence"), second.fence().expect("a fence"));
    assert!(before < after, "{before} and {after}");
    new.fenced_set(b"v", b"second", after).expect("written");
    let late = new.fenced_set(b"v", b"first", before);
    assert_matches!(late, Err(Error::StaleFence { fence, newest, .. })
        if (fence, newest) == (before, after));
    assert_eq!(new.fenced_get(b"v").expect("read").map(|it| it.value), Some(b"second".to_vec()));
}

/// The link stalls or breaks before the grant, or before a renewal that the primary still executes.
fn confirmed_lock_has_a_single_holder(driver: &dyn Driver) {
    for case in 0..4 {
        let (is_cut, is_granted) = (case & 1 != 0, case & 2 != 0);
        let server = if is_cut { Server::redis7 } else { Server::valkey9 };
        let mut deployment = Replicated::start(server, 1).expect("a replica");
        let holder =
            driver.connect(&Config::patient(deployment.primary().url())).expect("a client");
        let heir = unconfirmed(driver, deployment.replica(0));
        let options = LockOptions::new("k").ttl(4_000);
        let patient = options.clone().wait(HANG_TIMEOUT.as_secs() * 1_000);
        let guard = is_granted.then(|| take(&*holder, &patient));
        let expiry = || send::<i64>(deployment.primary(), "PEXPIRETIME k");
        if is_cut {
            deployment.link(0).cut()
        } else {
            deployment.link(0).stall()
        };
        if is_granted {
            let before = expiry();
            wait_until("a renewal", || expiry() != before);
        } else {
            let refused = holder.acquire(&options).map(drop);
            assert_matches!(refused, Err(Error::NotReplicated { .. }));
        }
        fail_over(&mut deployment);
        let _second = take(&*heir, &patient);
        assert!(!guard.is_some_and(|it| it.lease().is_held()), "case {case} has two holders");
    }
}
