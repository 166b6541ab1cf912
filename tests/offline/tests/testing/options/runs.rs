//! The options of work that runs once.

use std::time::Duration;

use tairlock_core::once::OnceRecord;

use super::api::{
    __private::{Start, record_call, record_remaining},
    Error, LeaseState, LossReason, OnceAttempt, OnceRun, OnceStatus, run_once,
    testing::TestStore,
};
use crate::{
    jobs::Jobs as _,
    options::{BY_ONE, confirmed_ttl},
    secs,
};

const TTL: Duration = secs(30);
const MAX_HOLD: Duration = secs(60);
const KEEP: Duration = secs(600);
const AGE: Duration = secs(100);

#[derive(Clone, Copy, Debug)]
enum Way {
    Builder,
    Attribute,
}

const WAYS: [Way; 2] = [Way::Builder, Way::Attribute];

functions! {
    /// Outlasts its lease, and returns the second at which it ends.
    fn work(store: &TestStore, attempt: OnceAttempt) -> Result<u64, Error> {
        assert_eq!(confirmed_ttl(store.server(), "k"), Some(TTL));
        call!(store.advance(MAX_HOLD));
        assert_eq!(attempt.lease().state(), LeaseState::Lost(LossReason::MaxHold));
        Ok(store.elapsed().as_secs())
    }

    #[run_once(
        key = "k", ttl = TTL, max_hold = MAX_HOLD, keep = KEEP, confirm = BY_ONE,
        fingerprint = "{order}", attempt = attempt, using = store.client()
    )]
    fn with_options(store: TestStore, order: &'static str) -> Result<u64, Error> {
        call!(work(&store, attempt))
    }

    /// Leaves the outcome of the first run unknown.
    fn break_off(attempt: OnceAttempt) -> Result<(), Error> {
        if attempt.is_rerun() {
            return Ok(());
        }
        attempt.mark_unknown();
        Err(Error::Closed)
    }

    #[run_once(
        key = "k",
        keep = "24h",
        rerun_unknown = reruns,
        attempt = attempt,
        using = store.client()
    )]
    fn with_reruns(store: TestStore, reruns: bool) -> Result<(), Error> {
        call!(break_off(attempt))
    }

    #[run_once(
        key = "k",
        keep = "24h",
        rerun_unknown_after = AGE,
        attempt = attempt,
        using = store.client()
    )]
    fn with_late_reruns(store: TestStore) -> Result<(), Error> {
        call!(break_off(attempt))
    }
}

#[tokio::test]
async fn run_obeys_its_options() {
    for way in WAYS {
        let store = TestStore::new();
        store.set_replicas(1);
        let once = store.client().job("k").ttl(TTL).max_hold(MAX_HOLD).keep(KEEP).confirm(BY_ONE);
        let run = async |order: &'static str| match way {
            Way::Builder => call!(once.clone().fingerprint(order).run(|it| work(&store, it))),
            Way::Attribute => call!(with_options(store.clone(), order)),
        };
        let first = run("tea").await.unwrap();
        store.fail_over();
        call!(store.advance(KEEP - secs(1)));
        assert_eq!(run("tea").await.unwrap(), first, "{way:?}");
        let other = run("rum").await;
        assert!(matches!(other, Err(Error::FingerprintMismatch { .. })), "{way:?}: {other:?}");
        call!(store.advance(secs(1)));
        assert_ne!(run("tea").await.unwrap(), first, "{way:?}");
    }
}

#[tokio::test]
async fn unknown_outcome_is_rerun_only_on_request() {
    for way in WAYS {
        let store = TestStore::new();
        let run = async |reruns| match way {
            Way::Builder => call!(store.client().job("k").rerun_unknown(reruns).run(break_off)),
            Way::Attribute => call!(with_reruns(store.clone(), reruns)),
        };
        run(false).await.unwrap_err();
        assert!(matches!(run(false).await, Err(Error::OutcomeUnknown { .. })), "{way:?}");
        assert!(run(true).await.is_ok(), "{way:?}");
    }
}

#[tokio::test]
async fn unknown_outcome_is_listed_and_rerun_only_at_its_age() {
    for way in WAYS {
        let store = TestStore::new();
        let client = store.client();
        let run = async || match way {
            Way::Builder => call!(client.job("k").rerun_unknown_after(AGE).run(break_off)),
            Way::Attribute => call!(with_late_reruns(store.clone())),
        };
        run().await.unwrap_err();
        for (time, is_old) in [(AGE - secs(1), false), (secs(1), true)] {
            call!(store.advance(time));
            let page = call!(client.unknown_runs::<()>("*").older_than(AGE).next_page()).unwrap();
            assert_eq!(page.is_some(), is_old);
            assert_eq!(run().await.is_ok(), is_old, "{way:?}");
        }
    }
}

#[tokio::test]
async fn reconciliation_of_an_earlier_run_spares_the_next() {
    let store = TestStore::new();
    let once = store.client().job("k");
    call!(once.run(break_off)).unwrap_err();
    let status = call!(once.status());
    let Ok(OnceStatus::Unknown { run, .. }) = status else { panic!("{status:?}") };
    assert!(call!(once.forget_run(&run)).unwrap());
    call!(once.run(break_off)).unwrap_err();
    assert!(!call!(once.resolve_run(&run, &())).unwrap());
    assert!(!call!(once.forget_run(&run)).unwrap());
    assert!(matches!(call!(once.status()), Ok(OnceStatus::Unknown { .. })));
}

#[tokio::test]
async fn listed_run_has_its_age_and_is_resolved_once() {
    let store = TestStore::new();
    let once = store.client().job("k");
    call!(once.run(break_off)).unwrap_err();
    call!(store.advance(AGE));
    let page = call!(store.client().unknown_runs::<()>("*").next_page()).unwrap().unwrap();
    let [listed] = Vec::from_iter(&page)[..] else { panic!("{page:?}") };
    assert_eq!(listed.age(), Some(AGE));
    let copy = listed.clone();
    assert!(copy.run() == listed.run() && *copy.run() != OnceRun::default());
    assert!(call!(copy.resolve(&())).unwrap() && !call!(listed.resolve(&())).unwrap());
    assert!(matches!(call!(once.status()), Ok(OnceStatus::Done { .. })));
}

/// The command line and the idempotency layer take these steps themselves.
#[tokio::test]
async fn run_in_single_steps_stores_its_result() {
    const RECORD: &str = "k:tairlock:once";
    let client = TestStore::new().client();
    let once = client.job::<u64>("k").keep(KEEP);
    let lock = client.lock("k");
    let Ok(Start::Begun(run)) = call!(once.start(&lock)) else { panic!("the work is new") };
    assert_eq!(call!(run.finish(Ok::<_, Error>(7))).unwrap(), 7);
    assert_eq!(call!(record_remaining(&client, RECORD.as_bytes())).unwrap(), Some(KEEP));
    let record = record_call(&lock, RECORD, OnceRecord::CODEC, KEEP).unwrap().read().await;
    assert_eq!(record.unwrap().unwrap().result(), Some(&b"7"[..]));
}
