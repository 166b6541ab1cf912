//! Tests of the events that point to a mistake in the program.

use std::fmt;

use tairlock_sync::{Client, Error, IsConflict, Versioned, optimistic_retry, testing::TestStore};
use tracing::Level;

use crate::{recorder, server};

#[test]
fn wait_for_an_own_guard_is_named() {
    recorder::listen();
    let store = TestStore::new();
    for (holder, key, expected) in [("test", "own-guard", 1), ("other", "foreign-guard", 0)] {
        let _guard = store.machine(holder).lock(key).acquire().expect("a free lock");
        let error = store.run(|| store.client().lock(key).acquire()).expect_err("a held lock");
        assert!(error.is_busy() && error.to_string().contains("waits for itself"), "{error}");
        assert_eq!(recorder::store().recorded("this client itself held", key).len(), expected);
    }
}

#[test]
fn pool_that_tests_its_connections_gets_one_warning() {
    recorder::listen();
    let server = server();
    for (tests, expected) in [(false, &[][..]), (true, &[Level::WARN])] {
        let redis = redis::Client::open(server.url()).expect("a URL");
        let pool = r2d2::Pool::builder().max_size(2).test_on_check_out(tests).build(redis);
        let builder = Client::builder().pool(pool.expect("a pool"));
        drop(builder.connect_timeout(tairlock_tests::HANG_TIMEOUT).build().expect("a client"));
        let store = recorder::store();
        let warnings = store.events.iter().filter(|event| {
            event
                .fields
                .get("message")
                .is_some_and(|text| text.contains("test_on_check_out(false)"))
        });
        assert_eq!(warnings.map(|event| event.level).collect::<Vec<_>>(), expected);
    }
}

/// An error that forgets its cause.
#[derive(Debug)]
struct Opaque<const IS_INTENDED: bool>;

impl<const IS_INTENDED: bool> fmt::Display for Opaque<IS_INTENDED> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("failed")
    }
}

impl<const IS_INTENDED: bool> std::error::Error for Opaque<IS_INTENDED> {}

impl<const IS_INTENDED: bool> From<Error> for Opaque<IS_INTENDED> {
    fn from(_: Error) -> Self {
        Self
    }
}

impl IsConflict for Opaque<true> {
    fn is_conflict(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn error_that_hides_a_conflict_gets_one_warning_for_each_function() {
    #[optimistic_retry]
    fn refuses(value: &Versioned<u32>) -> Result<u64, Opaque<true>> {
        Ok(value.create(&1)?)
    }
    #[optimistic_retry]
    fn goes_on(value: &Versioned<u32>) -> Result<(), Opaque<false>> {
        value.create(&1).or_else(|_| value.overwrite(&1))?;
        Err(Opaque)
    }
    #[optimistic_retry]
    fn hides(value: &Versioned<u32>) -> Result<u64, Opaque<false>> {
        Ok(value.create(&1)?)
    }
    #[tairlock::optimistic_retry]
    async fn hides_too(value: &tairlock::Versioned<u32>) -> Result<u64, Opaque<false>> {
        Ok(value.create(&1).await?)
    }
    recorder::listen();
    let warnings = || {
        let store = recorder::store();
        let all = store.with_message("a conflict was not retried");
        all.iter().filter(|it| it.fields["location"].starts_with(file!())).count()
    };
    let value = Client::in_memory().versioned("k");
    assert!(hides(&value).is_ok() && refuses(&value).is_err() && goes_on(&value).is_err());
    assert_eq!(warnings(), 0);
    assert!(hides(&value).is_err() && hides(&value).is_err());
    assert_eq!(warnings(), 1);
    let value = tairlock::Client::in_memory().versioned("k");
    assert!(hides_too(&value).await.is_ok() && hides_too(&value).await.is_err());
    assert_eq!(warnings(), 2);
}
