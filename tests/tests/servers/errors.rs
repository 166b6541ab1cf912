//! Errors of faulty servers: each fault has an error kind of its own, with a remedy.

use std::time::{Duration, Instant};

use tairlock::{BackendErrorKind, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions},
    server::Builder,
};

use crate::{HANG_TIMEOUT, client_at, for_each_driver, refusal, take, try_client_at};

for_each_driver!(
    wrong_password_error_hides_the_password,
    missing_permission_error_names_the_command,
    missing_key_pattern_error_names_it,
    denied_native_command_is_replaced_by_a_script,
    replica_is_reported_as_read_only,
    full_redis_still_renews_and_releases,
    full_valkey_still_renews_and_releases,
    killed_server_is_reported_as_unreachable,
    silent_server_costs_a_timeout_per_try,
    restarted_server_is_used_again,
    killed_server_loses_the_lease_in_time,
    flushed_scripts_are_sent_again,
    unsupported_command_is_replaced_after_detection,
);

const CANARY: &str = "c4n4ryp4ssw0rd";

/// Reported neither as an outage nor as contention, and without the password.
fn wrong_password_error_hides_the_password(driver: &dyn Driver) {
    let server = Server::redis7().password("right").start().expect("a server");
    for user in ["", "alice"] {
        let url = format!("redis://{user}:{CANARY}@127.0.0.1:{}/", server.port());
        let Err(error) = try_client_at(driver, url) else { panic!("connected") };
        assert_eq!(
            error.backend_error().map(tairlock::BackendError::kind),
            Some(BackendErrorKind::Auth),
            "{error}"
        );
        let shown = format!("{error} {error:?}");
        assert!(!shown.contains(CANARY), "{shown}");
        assert!(shown.contains(&server.port().to_string()), "names the server: {shown}");
    }
    let without = format!("redis://127.0.0.1:{}/", server.port());
    let outcome = try_client_at(driver, without);
    let error = match outcome {
        Err(error) => error,
        Ok(client) => refusal(&*client, &LockOptions::new("k")),
    };
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Auth, "{error}");
    assert!(error.to_string().contains("put the password into the URL"), "{error}");
}

pub(crate) fn with_restricted_user(
    driver: &dyn Driver,
    server: Builder,
    rules: &str,
) -> (Server, Box<dyn tairlock_tests::driver::TestClient>) {
    let rules = format!("worker on >secret resetchannels {rules} +hello +ping +select +client");
    let server = server.user(&rules).start().expect("a server");
    let url = format!("redis://worker:secret@127.0.0.1:{}/", server.port());
    let client = client_at(driver, url);
    (server, client)
}

fn missing_permission_error_names_the_command(driver: &dyn Driver) {
    let (_server, client) =
        with_restricted_user(driver, Server::redis7(), "~order:* +get +evalsha +eval");
    let error = refusal(&*client, &LockOptions::new("order:1"));
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Permission);
    let text = error.to_string();
    assert!(text.contains("set") && text.contains("order:1"), "{text}");
}

fn missing_key_pattern_error_names_it(driver: &dyn Driver) {
    let rules = "~order:* +set +get +del +pexpire +evalsha +eval";
    let (_server, client) = with_restricted_user(driver, Server::redis7(), rules);
    let error = refusal(&*client, &LockOptions::new("invoice:1"));
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Permission);
    let text = error.to_string();
    assert!(text.contains("key pattern") && text.contains("invoice:1"), "{text}");
    // The permissions that the README names are enough.
    let ttl = 2_400;
    let guard = take(&*client, &LockOptions::new("order:1").ttl(ttl));
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(2 * ttl)), None);
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn denied_native_command_is_replaced_by_a_script(driver: &dyn Driver) {
    let rules = "~order:* +set +get +del +pexpire +evalsha +eval";
    let (_server, client) = with_restricted_user(driver, Server::valkey9(), rules);
    let guard = take(&*client, &LockOptions::new("order:1"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn replica_is_reported_as_read_only(driver: &dyn Driver) {
    let primary = Server::redis7().start().expect("a server");
    let replica = Server::redis7().replica_of(&primary).start().expect("a replica");
    let client = client_at(driver, replica.url());
    let error = refusal(&*client, &LockOptions::new("k"));
    // A replica that is still taking its first copy is not ready, which passes.
    let kind = error.backend_error().expect("a fault").kind();
    assert!(matches!(kind, BackendErrorKind::ReadOnly | BackendErrorKind::NotReady), "{error}");
    let error = client.acquire(&LockOptions::new("k").wait(300)).map(|_| ()).expect_err("refused");
    assert!(!error.is_busy(), "{error}");
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::ReadOnly);
}

/// A full server takes no `SET`; held locks are renewed all the same.
fn full_redis_still_renews_and_releases(driver: &dyn Driver) {
    full_server_still_renews_and_releases(driver, Server::redis7());
}

/// The same.
fn full_valkey_still_renews_and_releases(driver: &dyn Driver) {
    full_server_still_renews_and_releases(driver, Server::valkey9());
}

fn full_server_still_renews_and_releases(driver: &dyn Driver, server: Builder) {
    let server = server.start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(2_400));
    let full = ["CONFIG", "SET", "maxmemory", "1"];
    redis::cmd(full[0]).arg(&full[1..]).exec(&mut server.cli()).expect("CONFIG SET");

    let error = refusal(&*client, &LockOptions::new("another"));
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::OutOfMemory,
        "{error}"
    );
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(3_600)), None, "renewed");
    assert!(guard.lease().is_held());
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn killed_server_is_reported_as_unreachable(driver: &dyn Driver) {
    let mut server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    server.kill();

    let url = format!("redis://user:{CANARY}@127.0.0.1:{}/", server.port());
    let Err(error) = try_client_at(driver, url) else { panic!("connected") };
    let shown = format!("{error} {error:?}");
    assert!(shown.contains(&format!("127.0.0.1:{}", server.port())), "{shown}");
    assert!(!shown.contains(CANARY), "{shown}");
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Unreachable);

    let error = refusal(&*client, &LockOptions::new("k"));
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::Unreachable,
        "{error}"
    );
    assert!(error.is_transient());
    let began = Instant::now();
    let error = client.acquire(&LockOptions::new("k").wait(500)).map(|_| ()).expect_err("refused");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::Unreachable,
        "{error}"
    );
    assert!(began.elapsed() >= Duration::from_millis(500), "waited for it to come back");
}

fn silent_server_costs_a_timeout_per_try(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    server.pause();
    let began = Instant::now();
    let error = refusal(&*client, &LockOptions::new("k").ttl(900));
    let took = began.elapsed();
    server.resume();
    let kind = error.backend_error().expect("a fault").kind();
    assert!(matches!(kind, BackendErrorKind::Timeout | BackendErrorKind::Unreachable), "{error}");
    // A third of the TTL for the first try; connecting anew for the second takes up to a second.
    assert!(took < Duration::from_millis(2_500), "{took:?}");
    // A key that the first try may have left is rolled back.
    let guard = take(&*client, &LockOptions::new("k").wait(5_000));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn restarted_server_is_used_again(driver: &dyn Driver) {
    let mut server = Server::redis7().config(["appendonly", "yes"]).start().expect("a server");
    let client = client_at(driver, server.url());
    let first = take(&*client, &LockOptions::new("k"));
    assert_eq!(first.release().expect("release"), ReleaseOutcome::Released);
    server.kill();
    server.restart().expect("a server");
    // The connection died while idle, which the caller does not notice.
    let guard = take(&*client, &LockOptions::new("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn killed_server_loses_the_lease_in_time(driver: &dyn Driver) {
    let mut server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(2_400));
    server.kill();
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::Unreachable));
    assert!(matches!(guard.release(), Ok(ReleaseOutcome::Unknown)), "no reply");
}

/// A script that the server has forgotten is sent again.
fn flushed_scripts_are_sent_again(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    let ttl = 2_400;
    let guard = take(&*client, &LockOptions::new("k").ttl(ttl));
    let mut cli = server.cli();
    for _ in 0..5 {
        redis::cmd("SCRIPT").arg("FLUSH").exec(&mut cli).expect("SCRIPT FLUSH");
        assert_eq!(guard.lease().wait_lost(Duration::from_millis(2 * ttl / 5)), None);
    }
    redis::cmd("SCRIPT").arg("FLUSH").exec(&mut cli).expect("SCRIPT FLUSH");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn unsupported_command_is_replaced_after_detection(driver: &dyn Driver) {
    let server = Server::valkey9().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    // As after a failover to an older server, with the connection still up.
    proxy.deny("DELIFEQ");
    proxy.clear();
    let guard = take(&*client, &LockOptions::new("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert_eq!(proxy.count("EVAL"), 1, "{:?}", proxy.texts());
    let guard = take(&*client, &LockOptions::new("k"));
    proxy.clear();
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert_eq!(proxy.count("DELIFEQ"), 0, "learnt: {:?}", proxy.texts());
}
