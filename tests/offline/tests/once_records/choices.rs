//! The choices that a run must state, because no default is right for all work.

use std::convert::Infallible;

use tairlock::{
    Client, ConfigError, Error, OnError, OnceStatus, distributed_lock, run_once, testing::TestStore,
};

use crate::{DECLINED, Outcome, Runs, interrupt, jobs::Jobs as _, next_caller, secs};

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

#[tokio::test]
async fn run_without_on_error_is_refused_unless_it_allows_reruns() {
    let client = TestStore::new().client();
    let once = |key| client.once::<u32>(key).keep(secs(60));
    let cause = ConfigError::MissingOnError;
    for refused in [once("k"), once("k").rerun_unknown(false)] {
        assert_refused(refused.run(async |_| Ok(7)).await, &cause, ".on_error(OnError::Unknown)");
        assert_refused(refused.try_run(async |_| Ok(7)).await, &cause, ".on_error(OnError::Retry)");
        assert_eq!(refused.status().await.unwrap(), OnceStatus::Missing);
    }
    for allowed in [once("a").rerun_unknown(true), once("b").rerun_unknown_after(secs(600))] {
        allowed.run(async |_| Err(DECLINED)).await.unwrap_err();
        assert_eq!(allowed.run(async |_| Outcome::Ok(7)).await.unwrap(), 7);
    }
}

/// A mail that had timed out, and had arrived, was sent again.
#[test]
fn error_leaves_the_outcome_unknown_on_request_unless_the_body_clears_it() {
    for (on_error, clears, is_unknown) in [
        (OnError::Retry, false, false),
        (OnError::Unknown, false, true),
        (OnError::Unknown, true, false),
    ] {
        let once = tairlock_sync::Client::in_memory().job::<u32>("k").on_error(on_error);
        let failed = once.run(|attempt| {
            if clears {
                attempt.clear_unknown();
            }
            assert_eq!(attempt.is_unknown(), is_unknown);
            Err(DECLINED)
        });
        assert!(matches!(failed, Err(Error::NoDefaultClient)));
        match once.run(|_| Ok(7)) {
            Err(Error::OutcomeUnknown { .. }) if is_unknown => {}
            Ok(7) if !is_unknown => {}
            other => panic!("{on_error:?}, {clears}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn busy_lock_below_the_attribute_leaves_no_unknown_outcome() {
    #[run_once(key = "k", keep = "1h", on_error = unknown, using = client, on_cancel = drop)]
    #[distributed_lock(key = "mailer", wait = 0, using = client)]
    async fn send(client: &Client, runs: &Runs) -> Outcome {
        runs.add();
        Err(DECLINED)
    }
    let store = TestStore::new();
    let client = store.client();
    let runs = Runs::default();
    let guard = store.machine("other").lock("mailer").acquire().await.unwrap();
    assert!(send(&client, &runs).await.unwrap_err().is_busy());
    _ = guard.release().await.unwrap();
    assert!(matches!(send(&client, &runs).await, Err(Error::NoDefaultClient)));
    assert!(matches!(send(&client, &runs).await, Err(Error::OutcomeUnknown { .. })));
    assert_eq!(runs.count(), 1);
}

#[tokio::test]
async fn body_that_cannot_fail_needs_no_on_error() {
    #[run_once(key = "k", keep = "1h", or_else = |_| Ok(0), using = client, on_cancel = drop)]
    async fn count(client: &Client, runs: &Runs) -> Result<u32, Infallible> {
        Ok(runs.add())
    }
    let client = TestStore::new().client();
    let runs = Runs::default();
    for _ in 0..2 {
        assert_eq!(count(&client, &runs).await, Ok(1));
    }
}
