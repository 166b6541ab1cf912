//! A caller that waits for a connection of a pool gets more time only while other callers get replies.

use std::thread;

use tairlock::BackendErrorKind;
use tairlock_tests::{
    HANG_TIMEOUT,
    driver::{BlockingDriver, LockOptions},
};

use super::{connect, lock, proxied};

/// Each refused connection returns a place to the pool. If that counted as progress, the caller would never time out.
#[test]
fn caller_queued_on_a_silent_server_ends_at_its_limit() {
    let (_server, proxy) = proxied();
    let client = connect(&BlockingDriver, proxy.url()).expect("a client");
    proxy.hold();
    proxy.refuse(true);
    thread::scope(|scope| {
        let first = scope.spawn(|| client.try_acquire(&lock("first")).map(|it| it.is_some()));
        assert!(proxy.wait_for("SET first", 1, HANG_TIMEOUT), "it has the only connection");

        // The limit is a third of the TTL, which is longer than any pause between two attempts to connect.
        let queued = client.try_acquire(&LockOptions::new("queued").ttl(6_000)).map(drop);
        proxy.heal();
        let error = queued.expect_err("no connection");
        let found = error.backend_error().map(|it| (it.kind(), it.is_ambiguous()));
        assert_eq!(found, Some((BackendErrorKind::Unreachable, false)), "{error}");
        let first = first.join().expect("no panic");
        assert!(matches!(first, Ok(true)), "the queued caller outlasted the first one: {first:?}");
    });
    assert_eq!(proxy.count("SET queued"), 0);
}
