//! The choices that a run must state, because no default is right for all work.

use tairlock::{ConfigError, Error, OnceStatus, testing::TestStore};

use crate::{Outcome, interrupt, jobs::Jobs as _, next_caller};

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Outcome<T>, cause: &ConfigError, remedy: &str) {
    let error = outcome.unwrap_err();
    assert!(matches!(&error, Error::Config(found) if found == cause), "{error:?}");
    assert!(error.to_string().contains(remedy), "{error}");
}

/// An invoice was issued again after a day.
#[tokio::test]
async fn run_without_keep_is_refused_even_if_a_result_is_stored() {
    let store = TestStore::new();
    let once = store.client().once::<u32>("k").rerun_unknown(true);
    let cause = ConfigError::MissingKeep;
    assert_refused(once.run(async |_| Ok(7)).await, &cause, ".keep(");
    assert_refused(once.try_run(async |_| Ok(7)).await, &cause, ".keep(");
    assert_eq!(once.status().await.unwrap(), OnceStatus::Missing);

    next_caller(&store).await.unwrap();
    assert_refused(once.run(async |_| Ok(7)).await, &cause, ".keep(");
}

#[test]
fn blocking_run_without_keep_is_refused() {
    let once = tairlock_sync::Client::in_memory().once::<u32>("k").rerun_unknown(true);
    assert_refused(once.run(|_| Ok(7)), &ConfigError::MissingKeep, ".keep(");
    assert_refused(once.try_run(|_| Ok(7)), &ConfigError::MissingKeep, ".keep(");
}

#[tokio::test]
async fn reconciliation_needs_no_choice() {
    let store = TestStore::new();
    interrupt(&store.client().job("k")).await;
    let once = store.client().once::<u32>("k");
    let OnceStatus::Unknown { run, .. } = once.status().await.unwrap() else { panic!("known") };
    assert!(once.resolve_run(&run, &7).await.unwrap());
    assert_eq!(next_caller(&store).await.unwrap(), 7);
    assert!(once.forget().await.unwrap());
}
