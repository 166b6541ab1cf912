//! Replies that are lost after their command was executed: one holder, no key left, no false lease.

use std::time::Duration;

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions},
    proxy::Fault,
};

use crate::{HANG_TIMEOUT, client_at, for_each_driver, take};

for_each_driver!(
    lost_acquire_reply_leaves_one_holder,
    twice_lost_acquire_reply_is_rolled_back,
    lost_release_reply_is_unknown_and_resent,
    lost_renewal_reply_loses_no_lease,
);

const FAULTS: [Fault; 3] = [Fault::Swallow, Fault::SwallowAndCut, Fault::CutMidFrame];

fn lost_acquire_reply_leaves_one_holder(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for fault in FAULTS {
        let client = client_at(driver, proxy.url());
        proxy.once("SET k", fault.clone());
        // Without a wait, a reply that never comes takes all of the call's time.
        let guard = take(&*client, &LockOptions::new("k").ttl(3_000).wait(2_000));
        assert!(guard.lease().is_held(), "{fault:?}");
        let token: Option<Vec<u8>> = redis::cmd("GET").arg("k").query(&mut server.cli()).unwrap();
        assert_eq!(token.as_deref(), Some(guard.lease().token().as_bytes()), "{fault:?}");
        // The lease counts from the command that won, which is the first.
        let left: u64 = redis::cmd("PTTL").arg("k").query(&mut server.cli()).unwrap();
        assert!(guard.lease().remaining() <= Duration::from_millis(left), "{fault:?}");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released, "{fault:?}");
        assert_eq!(server_keys(&server), 0, "{fault:?}");
    }
}

fn twice_lost_acquire_reply_is_rolled_back(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    // Both tries are executed and lose their replies: the caller gets an error, and the key is rolled back.
    proxy.once("SET k", Fault::SwallowAndCut);
    proxy.once("SET k", Fault::SwallowAndCut);
    let error =
        client.try_acquire(&LockOptions::new("k").ttl(30_000)).map(|_| ()).expect_err("unknown");
    assert!(!error.is_busy() && error.is_transient(), "{error}");
    assert!(proxy.wait_for("EVAL", 1, HANG_TIMEOUT), "undone: {:?}", proxy.texts());
    drop(take(&*client, &LockOptions::new("k").wait(5_000)));
}

fn lost_release_reply_is_unknown_and_resent(driver: &dyn Driver) {
    let server = Server::valkey9().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for fault in FAULTS.into_iter().chain([Fault::LoseRequest]) {
        let client = client_at(driver, proxy.url());
        let guard = take(&*client, &LockOptions::new("k"));
        proxy.clear();
        proxy.once("DELIFEQ", fault.clone());
        let released = guard.release().expect("a lost reply is no error");
        // A request that never arrived, on a connection that broke, is repeated at once.
        let is_repeated = fault == Fault::LoseRequest;
        let expected = if is_repeated { ReleaseOutcome::Released } else { ReleaseOutcome::Unknown };
        assert_eq!(released, expected, "{fault:?}");
        assert!(proxy.wait_for("DELIFEQ", 2, HANG_TIMEOUT), "sent again after {fault:?}");
        drop(take(&*client, &LockOptions::new("k").wait(5_000)));
        assert!(client.close(), "{fault:?}");
        assert_eq!(server_keys(&server), 0, "{fault:?}");
    }
}

fn lost_renewal_reply_loses_no_lease(driver: &dyn Driver) {
    let server = Server::valkey9().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for fault in FAULTS.into_iter().chain([Fault::LoseRequest]) {
        let client = client_at(driver, proxy.url());
        let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
        proxy.clear();
        proxy.once("EVALSHA", fault.clone());
        assert!(proxy.wait_for("EVALSHA", 2, HANG_TIMEOUT), "renewed again after {fault:?}");
        assert_eq!(guard.lease().wait_lost(Duration::from_millis(100)), None, "{fault:?}");
        assert!(guard.lease().is_held(), "one lost reply is no loss: {fault:?}");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released, "{fault:?}");
        assert!(client.close(), "{fault:?}");
        assert_eq!(server_keys(&server), 0, "{fault:?}");
    }
}

fn server_keys(server: &Server) -> u64 {
    redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE")
}
