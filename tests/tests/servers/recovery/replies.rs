//! Error replies to commands that were executed: no caller is told that nothing happened.

use std::thread;

use tairlock::{BackendErrorKind, Error, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy,
    driver::{Driver, ElectionOptions, Part, TestClient, ValueOptions},
    for_each_driver,
    proxy::Fault,
    real_time::wait_until,
    server::Twemproxy,
};

use super::{connect, error_reply, exists, lock, proxied, server};

for_each_driver!(
    stored_transfer_is_reported_as_stored,
    write_stays_ambiguous_until_it_is_resolved,
    acquire_with_an_unknown_error_is_rolled_back,
    release_is_repeated_after_an_unknown_error,
    permit_of_a_script_that_fails_half_way_is_released,
    timeout_of_twemproxy_hides_no_write,
    waiters_behind_twemproxy_outlast_a_restart,
);

const UNKNOWN: &str = "ERR something new";

fn accounts() -> [ValueOptions; 2] {
    ["{t}a", "{t}b"].map(ValueOptions::new)
}

/// Appends a byte to both accounts, and calls `before_commit` between the read and the write.
fn transfer(client: &dyn TestClient, before_commit: impl FnOnce() + Send) -> Result<(), Error> {
    let mut before_commit = Some(before_commit);
    client.update_values(&accounts(), None, &mut |copies| {
        before_commit.take().into_iter().for_each(|call| call());
        copies.iter_mut().for_each(|copy| copy.get_or_insert_default().push(b'x'));
        Ok(())
    })
}

fn transfers(client: &dyn TestClient) -> Vec<usize> {
    let found = client.read_values(&accounts()).expect("a reply");
    found.into_iter().map(|it| it.expect("an account").value.len()).collect()
}

fn stored_transfer_is_reported_as_stored(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let client = connect(driver, proxy.url()).expect("a client");
    transfer(&*client, || ()).expect("new accounts");
    for line in ["upstream failure", UNKNOWN] {
        transfer(&*client, || proxy.once("EVALSHA", Fault::Replace(error_reply(line))))
            .expect(line);
    }
    assert_eq!(transfers(&*client), [3, 3]);
}

fn write_stays_ambiguous_until_it_is_resolved(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let client = connect(driver, proxy.url()).expect("a client");
    transfer(&*client, || ()).expect("new accounts");
    let executed = || proxy.once("EVALSHA", Fault::Replace(error_reply(UNKNOWN)));
    let resolved = transfer(&*client, || (0..4).for_each(|_| executed()));
    resolved.expect("the fifth request finds the write");
    for lasting in [UNKNOWN, "NOPERM no permissions"] {
        let outcome = transfer(&*client, || {
            executed();
            proxy.answer("EVALSHA", &error_reply(lasting));
        });
        let error = outcome.expect_err("a lasting error");
        assert!(matches!(error, Error::MaybeCommitted { .. }), "{error}");
        assert!(error.to_string().contains(UNKNOWN), "{error}");
        proxy.heal();
    }
    assert_eq!(transfers(&*client), [4, 4]);
}

fn acquire_with_an_unknown_error_is_rolled_back(driver: &dyn Driver) {
    let (server, proxy) = proxied();
    let client = connect(driver, proxy.url()).expect("a client");
    proxy.always("SET k", Fault::Replace(error_reply(UNKNOWN)));
    let error = client.try_acquire(&lock("k")).err().expect("an error");
    assert!(error.backend_error().is_some_and(|it| it.is_ambiguous() && !it.is_transient()));
    wait_until("the rollback", || !exists(&server, "k"));
    assert_eq!(proxy.count("SET k"), 1, "a call without a wait asks once");

    proxy.heal();
    (0..3).for_each(|_| proxy.once("SET other", Fault::Replace(error_reply(UNKNOWN))));
    client.acquire(&lock("other")).expect("a call with a wait finds its own token");
}

fn release_is_repeated_after_an_unknown_error(driver: &dyn Driver) {
    let (server, proxy) = proxied();
    let client = connect(driver, proxy.url()).expect("a client");
    let [a, b, c] = ["a", "b", "c"].map(|key| client.acquire(&lock(key)).expect("a free lock"));
    proxy.once("EVALSHA", Fault::Answer(error_reply(UNKNOWN)));
    assert_eq!(a.release().expect("a release"), ReleaseOutcome::Released);
    proxy.once("EVALSHA", Fault::Replace(error_reply(UNKNOWN)));
    assert_eq!(b.release().expect("a release"), ReleaseOutcome::Unknown);
    proxy.answer("EVALSHA", &error_reply(UNKNOWN));
    let error = c.release().expect_err("a lasting error");
    assert!(error.to_string().contains(UNKNOWN), "{error}");
    proxy.heal();
    wait_until("the release in the background", || !exists(&server, "c"));
}

fn permit_of_a_script_that_fails_half_way_is_released(driver: &dyn Driver) {
    let server = server();
    let client = connect(driver, server.url()).expect("a client");
    let rule = ["SETUSER", "default", "-pexpire"];
    redis::cmd("ACL").arg(&rule).exec(&mut server.cli()).expect("ACL");
    let error = client.try_acquire(&lock("k").part(Part::Write)).err().expect("no permission");
    let found = error.backend_error().map(|it| (it.kind(), it.is_ambiguous()));
    assert_eq!(found, Some((BackendErrorKind::Permission, true)), "{error}");
    wait_until("the rollback", || !exists(&server, "k"));
}

fn timeout_of_twemproxy_hides_no_write(driver: &dyn Driver) {
    let (server, upstream) = proxied();
    let twemproxy = Twemproxy::with_timeout(upstream.addr(), 400).expect("twemproxy");
    let client = connect(driver, twemproxy.url()).expect("a client");
    transfer(&*connect(driver, server.url()).expect("a client"), || ()).expect("new accounts");
    transfer(&*client, || upstream.once("EVALSHA", Fault::Swallow)).expect("a transfer");
    assert_eq!(transfers(&*client), [2, 2]);
    upstream.once("SET k", Fault::Swallow);
    drop(client.acquire(&lock("k")).expect("the lock"));
    wait_until("the release", || !exists(&server, "k"));
}

fn waiters_behind_twemproxy_outlast_a_restart(driver: &dyn Driver) {
    let mut server = server();
    let twemproxy = Twemproxy::with_timeout(server.addr(), 60_000).expect("twemproxy");
    let proxy = Proxy::start(twemproxy.addr()).expect("a proxy");
    let client = connect(driver, proxy.url()).expect("a client");
    server.kill();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| client.acquire(&lock("k")).map(drop));
        let candidate = scope.spawn(|| client.campaign(&ElectionOptions::new("e")).map(drop));
        wait_until("retries", || proxy.count("SET k") > 2 || waiter.is_finished());
        assert!(proxy.wait_for("EVALSHA", 1, HANG_TIMEOUT));
        server.restart().expect("a server");
        waiter.join().expect("no panic").expect("the lock");
        candidate.join().expect("no panic").expect("a term");
    });
}
