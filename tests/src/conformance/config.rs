//! Cases of invalid input, which is refused.

use std::time::Duration;

use tairlock::{BackendErrorKind, ConfigError, Error, Key};
use tairlock_core::Ttl;

use super::{Context, take};
use crate::driver::{Config, LockOptions, TestClient};

/// `SET NX` reports "held" for ever if the key holds a value of another type.
pub(super) fn foreign_type_is_an_error(context: Context<'_>) {
    let client = context.client();
    context.test_server.put_foreign(&context.key("k"));
    for options in [context.options("k"), context.options("k").wait(context.ttl(200))] {
        match client.acquire(&options) {
            Err(error @ Error::Backend { .. }) => {
                assert!(!error.is_busy() && !error.is_transient());
                assert_eq!(
                    error.backend_error().expect("a fault").kind(),
                    BackendErrorKind::WrongType
                );
                assert!(error.to_string().contains(context.name), "names the key: {error}");
            }
            other => panic!("{:?}", other.map(|_| ())),
        }
    }
    let tried = client.try_acquire(&context.options("k"));
    assert!(matches!(tried, Err(Error::Backend { .. })), "never reported as busy");
    assert!(context.test_server.exists(&context.key("k")), "nothing is lost");
}

/// A TTL of 0, below the minimum, or too long is refused; no TTL means "for ever".
pub(super) fn invalid_ttl_and_key_are_refused(context: Context<'_>) {
    let client = context.client();
    for ttl in [
        Duration::ZERO,
        Duration::from_nanos(1),
        Duration::from_micros(999),
        Duration::from_millis(9),
        Duration::from_secs(24 * 24 * 3600 + 1),
        Duration::from_millis(i64::MAX.unsigned_abs()),
        Duration::MAX,
    ] {
        let refused =
            Error::Config(ConfigError::TtlOutOfRange { given: ttl, min: Ttl::MIN, max: Ttl::MAX });
        assert_refused(&*client, &LockOptions { ttl, ..context.options("k") }, &refused);
    }
    assert_refused(&*client, &LockOptions::new(""), &ConfigError::EmptyKey.into());
    let huge = vec![b'k'; Key::MAX_LEN + 1];
    let refused = ConfigError::KeyTooLong { len: context.stored(&huge).len(), max: Key::MAX_LEN };
    assert_refused(&*client, &LockOptions::new(huge), &refused.into());
    // The shortest and the longest valid TTL; a busy machine may be too slow for the shortest.
    let short = client.try_acquire(&context.options("short").ttl(10).fixed());
    assert!(!matches!(short, Err(Error::Config(_))), "{:?}", short.map(|_| ()));
    drop(take(
        &*client,
        &LockOptions { ttl: Duration::from_secs(24 * 24 * 3600), ..context.options("long") },
    ));
}

/// No key would fit behind it.
pub(super) fn overlong_prefix_is_refused(context: Context<'_>) {
    let config = Config { prefix: vec![b'p'; Key::MAX_LEN], ..Config::default() };
    let error = context.driver.client(context.test_server, &config).err().expect("no client");
    assert_eq!(error.to_string(), "too many bytes in the `prefix`; pass at most 65535");
}

#[track_caller]
pub(super) fn assert_refused(client: &dyn TestClient, options: &LockOptions, refused: &Error) {
    for result in [client.acquire(options).map(Some), client.try_acquire(options)] {
        match result {
            Err(error) => assert_eq!(format!("{error:?}"), format!("{refused:?}")),
            Ok(_) => panic!("granted: {refused}"),
        }
    }
}
