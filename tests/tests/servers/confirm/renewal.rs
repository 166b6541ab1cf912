//! Confirmed renewals: a lease is not extended without the replica, and no other renewal waits for it.

use std::time::Duration;

use tairlock::{Confirm, LeaseState, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Server,
    driver::{Driver, LockOptions},
    real_time::wait_until,
};

use super::{by_one, exists, pair};
use crate::{HANG_TIMEOUT, client_at, for_each_driver, patient_client_at, take};

for_each_driver!(
    only_renewals_acked_by_replica_count,
    other_renewals_do_not_wait_for_replica,
    release_waits_for_no_replica,
    confirmations_share_few_connections,
);

fn only_renewals_acked_by_replica_count(driver: &dyn Driver) {
    for server in [Server::redis7, Server::valkey9] {
        let (deployment, proxy) = pair(server);
        let client = client_at(driver, proxy.url());
        let options = LockOptions::new("k").ttl(3_000).confirm(by_one());
        let guard = take(&*client, &options);
        proxy.clear();
        assert!(proxy.wait_for("WAIT 1 300", 2, HANG_TIMEOUT), "renewed: {:?}", proxy.texts());
        assert!(guard.lease().is_held());

        let mut cli = deployment.primary().cli();
        redis::cmd("CONFIG")
            .arg(&["SET", "notify-keyspace-events", "Egx"])
            .exec(&mut cli)
            .expect("events");
        let mut ends = cli.as_pubsub();
        ends.subscribe(&["__keyevent@0__:del", "__keyevent@0__:expired"]).expect("SUBSCRIBE");
        deployment.link(0).stall();
        let lost = guard.lease().wait_lost(HANG_TIMEOUT);
        assert_eq!(lost, Some(LossReason::Unreachable));
        // The server had every renewal and would keep the key, so the client releases it.
        wait_until("the key is gone", || !exists(deployment.primary(), "k"));
        let mut events = std::iter::repeat_with(|| ends.get_message().expect("an event"));
        let end = events.find(|it| it.get_payload_bytes() == b"k").expect("the end of the key");
        assert_eq!(end.get_channel_name(), "__keyevent@0__:del");
        deployment.link(0).mend();
        drop(take(&*client, &options).release());
    }
}

/// A replica that is away for longer than a response timeout, but shorter than the lease, costs no lease.
fn other_renewals_do_not_wait_for_replica(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::redis7);
    let client = client_at(driver, proxy.url());
    let long = Confirm::replicas(1).timeout(Duration::from_secs(2));
    let slow = take(&*client, &LockOptions::new("slow").ttl(6_600).confirm(long));
    let other = Confirm::replicas(1).timeout(Duration::from_millis(1_900));
    let slow_too = take(&*client, &LockOptions::new("slow-too").ttl(6_600).confirm(other));
    let quick = take(&*client, &LockOptions::new("quick").ttl(1_500).confirm(Confirm::none()));
    deployment.link(0).stall();
    proxy.clear();
    assert!(proxy.wait_for("WAIT 1 2000", 1, HANG_TIMEOUT), "{:?}", proxy.texts());
    // Both wait now; the third is renewed and released all the same.
    let lost = quick.lease().wait_lost(Duration::from_millis(1_500));
    assert_eq!(lost, None);
    assert_eq!(quick.release().expect("release"), ReleaseOutcome::Released);
    assert_ne!(slow.lease().state(), LeaseState::Lost(LossReason::Unreachable));
    deployment.link(0).mend();
    for lease in [slow.lease(), slow_too.lease()] {
        let lost = lease.wait_lost(Duration::from_secs(4));
        assert_eq!((lost, lease.is_held()), (None, true));
    }
}

fn release_waits_for_no_replica(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::valkey9);
    let client = client_at(driver, proxy.url());
    let guards: Vec<_> = ["released", "dropped", "kept"]
        .into_iter()
        .map(|key| take(&*client, &LockOptions::new(key).ttl(600_000).confirm(by_one())))
        .collect();
    let held =
        take(&*client, &LockOptions::new("held").min_hold(60_000).ttl(600_000).confirm(by_one()));
    deployment.link(0).stall();
    proxy.clear();
    for guard in guards {
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    assert!(matches!(held.release(), Ok(ReleaseOutcome::Retained { .. })));
    assert_eq!(proxy.count("WAIT"), 0, "{:?}", proxy.texts());
}

/// More batches than there are connections to wait on.
fn confirmations_share_few_connections(driver: &dyn Driver) {
    let (_deployment, proxy) = pair(Server::redis7);
    let client = patient_client_at(driver, proxy.url());
    let confirm = Confirm::replicas(1).timeout(Duration::from_secs(1));
    let ttl = 12_000;
    let guards: Vec<_> = (0..1_200)
        .map(|number| {
            take(&*client, &LockOptions::new(format!("k{number}")).ttl(ttl).confirm(confirm))
        })
        .collect();
    for _ in 0..2 {
        let before: Vec<_> = guards.iter().map(|guard| guard.lease().valid_until()).collect();
        for (lease, before) in guards.iter().map(|guard| guard.lease()).zip(before) {
            wait_until("a renewal", || lease.valid_until() > before || !lease.is_held());
        }
    }
    assert!(guards.iter().all(|guard| guard.lease().state() == LeaseState::Held));
    // Those that callers and the lease worker wait on, and the client's own two.
    assert!(proxy.accepted() <= 8 + 8 + 2, "{} connections", proxy.accepted());
}
