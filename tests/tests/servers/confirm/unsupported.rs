//! Servers that cannot confirm: the acquire is refused before the lock is taken, if that is known.

use std::time::Duration;

use tairlock::{BackendErrorKind, ConfigError, Confirm, Error};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions},
    test_server::TestServer,
};

use super::{by_one, exists};
use crate::{client_at, for_each_driver, refusal, take};

for_each_driver!(
    server_without_wait_is_refused,
    wait_missing_after_the_grant_releases_the_lock,
    user_without_wait_permission_is_refused,
    in_memory_server_is_refused,
    invalid_confirm_is_refused,
    lock_option_overrides_client_confirm,
);

#[track_caller]
fn assert_kind(error: &Error, kind: BackendErrorKind) {
    assert_eq!(error.backend_error().map(tairlock::BackendError::kind), Some(kind), "{error}");
}

fn server_without_wait_is_refused(driver: &dyn Driver) {
    let server = Server::redis7().config(["rename-command", "WAIT", ""]).start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let error = refusal(&*client, &LockOptions::new("k").confirm(by_one()));
    assert_kind(&error, BackendErrorKind::Unsupported);
    assert!(error.to_string().contains("no WAIT"), "{error}");
    assert_eq!(proxy.count("SET k"), 0, "before the lock is taken: {:?}", proxy.texts());
    drop(take(&*client, &LockOptions::new("k")).release());
}

/// A proxy without WAIT and without a list of commands, which refuses only the WAIT itself.
fn wait_missing_after_the_grant_releases_the_lock(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.answer("COMMAND", b"-NOPERM no list\r\n");
    proxy.answer("WAIT 0", b"-NOPERM not now\r\n");
    proxy.deny("WAIT 1");
    let client = client_at(driver, proxy.url());
    let error = refusal(&*client, &LockOptions::new("k").confirm(by_one()));
    assert_kind(&error, BackendErrorKind::Unsupported);
    assert!(!exists(&server, "k"), "it was released");
}

fn user_without_wait_permission_is_refused(driver: &dyn Driver) {
    let server = Server::redis7().user("app on >pw ~* +@all -wait").start().expect("a server");
    let url = format!("redis://app:pw@127.0.0.1:{}/", server.port());
    let client = client_at(driver, url);
    let error = refusal(&*client, &LockOptions::new("k").confirm(by_one()));
    assert_kind(&error, BackendErrorKind::Permission);
    assert!(error.to_string().contains("grant the user `+wait`"), "{error}");
    assert!(!exists(&server, "k"), "nothing was written");
}

fn in_memory_server_is_refused(driver: &dyn Driver) {
    let test_server = TestServer::memory();
    let config = Config { confirm: Some(by_one()), ..Config::default() };
    let client = driver.client(&test_server, &config).expect("a client");
    let error = refusal(&*client, &LockOptions::new("k"));
    assert_kind(&error, BackendErrorKind::Unsupported);
    assert!(!test_server.exists(b"k"));
    drop(take(&*client, &LockOptions::new("k").confirm(Confirm::none())).release());
}

fn invalid_confirm_is_refused(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let no_replica = Confirm::replicas(0);
    let error = refusal(&*client, &LockOptions::new("k").confirm(no_replica));
    assert!(matches!(error, Error::Config(ConfigError::ConfirmZeroReplicas)), "{error}");
    for millis in [0, 301, 10_000] {
        let confirm = Confirm::replicas(1).timeout(Duration::from_millis(millis));
        let error = refusal(&*client, &LockOptions::new("k").ttl(900).confirm(confirm));
        let Error::Config(ConfigError::ConfirmOutOfRange { most, .. }) = error else {
            panic!("{error}")
        };
        assert_eq!(most, Duration::from_millis(300));
    }
    assert_eq!(proxy.count("SET k"), 0, "{:?}", proxy.texts());
    // Of a client, as soon as it is built.
    let config = Config { confirm: Some(no_replica), ..Config::at(proxy.url()) };
    let error = driver.connect(&config).map(drop).expect_err("refused");
    assert!(matches!(error, Error::Config(ConfigError::ConfirmZeroReplicas)), "{error}");
}

fn lock_option_overrides_client_confirm(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let url = Some(server.url());
    let config = Config { confirm: Some(by_one()), url, ..Config::default() };
    let client = driver.connect(&config).expect("a client");
    // There are no replicas.
    let error = refusal(&*client, &LockOptions::new("k"));
    assert!(matches!(error, Error::NotReplicated { acked: 0, required: 1, .. }), "{error}");
    drop(take(&*client, &LockOptions::new("k").confirm(Confirm::none())).release());
}
