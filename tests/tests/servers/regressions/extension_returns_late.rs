//! A renewal is in flight to a slow server: `extend` still returns within the response timeout.

use std::time::Duration;

use tairlock::{BackendError, BackendErrorKind};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, LockOptions},
    test_server::Endpoint,
};

use crate::{for_each_driver, take};

for_each_driver!(extension_behind_a_renewal_keeps_its_timeout);

fn extension_behind_a_renewal_keeps_its_timeout(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let timeout = 2_000;
    let config = Config {
        polls: true,
        response: Some(Duration::from_millis(timeout)),
        ..Config::at(Endpoint::Url(proxy.url()))
    };
    let client = driver.connect(&config).expect("a client");
    let guard = take(&*client, &LockOptions::new("k").ttl(4 * timeout));
    // The server knows the script afterwards.
    guard.extend(Duration::from_millis(4 * timeout)).expect("an extension");
    proxy.delay(Duration::from_millis(timeout * 9 / 10));
    proxy.clear();
    assert!(proxy.wait_for("EVALSHA", 1, HANG_TIMEOUT));
    // Its own renewal would be confirmed after two delays.
    let error = guard.extend(Duration::from_secs(60)).expect_err("the timeout");
    assert_eq!(error.backend_error().map(BackendError::kind), Some(BackendErrorKind::Timeout));
    proxy.heal();
}
