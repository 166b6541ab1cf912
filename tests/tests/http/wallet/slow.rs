//! The sweep finishes interrupted payments. Each test waits for a timeout or a TTL of the wallet.

use redis::{Commands as _, cmd};
use tairlock_tests::{Server, real_time::wait_until};

use super::{instance::top_up, site::Site};
use crate::with_timeout;

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_beside_a_silent_provider_raises_no_alert() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let first = site.begin_slow_payment(&instance).await;
    // These retries wait for each other, so they outlast the 10 s that requests get.
    let retries = [(); 2].map(|()| tokio::spawn(top_up(instance.addr, 1)));
    with_timeout(async {
        while instance.metric(r#"tairlock_waiters{name="pay"}"#).await < Some(1) {}
    })
    .await;
    instance.stop_without_alert();
    assert_eq!(first.await.expect("no panic"), Some(503));
    for retry in retries {
        assert!(matches!(retry.await.expect("no panic"), None | Some(503)));
    }
    site.assert_sweep_credits().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn charge_of_a_killed_instance_is_credited_after_a_failover() {
    let mut site = Site::start(Server::redis7);
    let mut instance = site.instance();
    let payment = site.begin_unanswered_payment(&instance).await;
    instance.program.kill();
    assert_eq!(payment.await.expect("no panic"), None);
    site.sentinels.kill_primary().expect("a failover");
    site.assert_sweep_credits().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_server_makes_no_payment_overdue() {
    let site = Site::start(Server::redis7);
    let limit =
        |bytes: u32| cmd("CONFIG").arg(("SET", "maxmemory", bytes)).exec(&mut site.primary().cli());
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    limit(1).expect("CONFIG");
    assert_eq!(payment.await.expect("no panic"), Some(503));
    assert_eq!(instance.overdue().await, Some(0));
    limit(0).expect("CONFIG");

    instance.stop_without_alert();
    site.assert_sweep_credits().await;
}

/// A TTL that the wallet stated would not grow, and a pause would end its locks.
#[tokio::test(flavor = "multi_thread")]
async fn lock_of_a_slow_payment_grows_to_outlast_a_pause() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    site.begin_slow_payment(&instance).await;
    // Each attempt gives up on the provider soon after its first renewal, so the customer retries.
    let addr = instance.addr;
    tokio::spawn(async move { while top_up(addr, 1).await.is_some() {} });
    wait_until("the payment's lock has grown", || {
        let left = site.primary().cli().pttl::<_, i64>("topup:ada:1").expect("PTTL");
        (60_000..=130_000).contains(&left)
    });
}
