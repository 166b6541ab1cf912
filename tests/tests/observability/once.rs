//! The outcomes of work that runs once in metrics.

use std::time::Duration;

use futures_util::FutureExt;
use tairlock::{
    BackendErrorKind, Error, Once, Operation,
    testing::{Fault, TestStore},
};

use crate::{
    recorder,
    scrape::{self, count},
};
use tairlock_tests::jobs::Jobs as _;

#[tokio::test]
async fn runs_and_replays_are_counted() {
    recorder::listen();
    let once = TestStore::new().client().job("k").name("payout").rerun_unknown(true);
    for outcome in ["undone", "unknown", "done", "replayed"] {
        let counted = || count("tairlock_runs_total", "payout", &[("outcome", outcome)]);
        let before = counted();
        let ran = once.run(|attempt| async move {
            if outcome == "unknown" {
                attempt.mark_unknown();
            }
            if outcome == "done" { Ok(()) } else { Err(Error::NoDefaultClient) }
        });
        assert_eq!(ran.await.is_ok(), matches!(outcome, "done" | "replayed"));
        assert_eq!((before, counted()), (0.0, 1.0), "{outcome}");
    }
}

/// Returns the series of `name` that are above zero, and checks that all others exist.
fn ends(name: &str) -> String {
    let (text, start) =
        (scrape::text(), format!("tairlock_runs_total{{name=\"{name}\",outcome=\""));
    let mut all: Vec<_> = text.lines().filter_map(|line| line.strip_prefix(&start)).collect();
    assert_eq!(all.len(), 10, "{all:?}");
    all.retain(|line| !line.ends_with(" 0"));
    all.sort_unstable();
    all.join(", ").replace("\"}", "")
}

#[tokio::test]
async fn call_that_never_reaches_its_body_is_counted_once() {
    recorder::listen();
    let store = TestStore::new();
    let once = |key: &str| store.client().job::<()>(key).name("refund").fingerprint("30");
    let fail = async |once: Once<()>| {
        let ran = once.run(|attempt| async move {
            attempt.mark_unknown();
            Err(Error::NoDefaultClient)
        });
        ran.await.unwrap_err();
    };
    store.inject(Fault::outage());
    store.run(fail(once("k"))).await;
    assert_eq!(ends("refund"), "failed 1");
    store.heal();
    store.inject(Fault::refused(BackendErrorKind::OutOfMemory).during(Operation::Write));
    store.run(fail(once("k"))).await;
    assert_eq!(ends("refund"), "failed 2");
    store.heal();
    let _held = store.hold("held");
    for call in [once("k"), once("k"), once("k").fingerprint("31"), once("held")] {
        store.run(fail(call)).await;
    }
    assert!(fail(once("held")).now_or_never().is_none());
    assert_eq!(ends("refund"), "blocked 1, busy 1, cancelled 1, failed 2, rejected 1, unknown 1");
}

#[cfg(feature = "http")]
#[tokio::test]
async fn requests_are_counted_from_zero() {
    use tairlock_tower::{
        __private::{Admission, Completion},
        idempotency::{Idempotency, StoredResponse},
    };

    recorder::listen();
    let store = TestStore::new();
    let layer = Idempotency::new(store.client()).wait(Duration::ZERO);
    assert_eq!(ends("idempotency"), "");
    let head = axum::http::Request::new(()).into_parts().0;
    let admit = |key: &str| {
        layer.admit(format!("idempotency:{key}"), layer.fingerprint_of(&head, b"", true))
    };
    let done = Completion::Recorded(StoredResponse::new(200, "".into()));
    for (key, completion) in [("a", done), ("b", Completion::Unknown), ("c", Completion::Discarded)]
    {
        let Ok(Admission::Execute(mut execution)) = admit(key).await else { panic!("{key}") };
        execution.begin().await.unwrap();
        admit(key).await.unwrap_err();
        execution.complete(completion).await.unwrap();
        drop(admit(key).await);
    }
    store.inject(Fault::outage());
    store.run(admit("d")).await.unwrap_err();
    let all = "blocked 1, busy 3, cancelled 1, done 1, failed 1, replayed 1, undone 1, unknown 1";
    assert_eq!(ends("idempotency"), all);
}
