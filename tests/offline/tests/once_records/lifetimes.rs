//! How long a record lasts: an unknown outcome until it is settled, and a result for its `keep`.

use std::time::Duration;

use tairlock::{
    __private::record_remaining, Codec, Expiry, OnceStatus, run_once, testing::TestStore,
};

use crate::{
    DECLINED, Outcome, RECORD, assert_unknown, interrupt, jobs::Jobs as _, next_caller, secs,
};

const DAY: Duration = secs(86_400);

/// Returns the time until the record, which must exist, expires.
async fn remaining(store: &TestStore) -> Option<Duration> {
    let client = store.client();
    assert_ne!(client.once::<u32>("k").status().await.unwrap(), OnceStatus::Missing);
    record_remaining(&client, RECORD.as_bytes()).await.unwrap()
}

async fn resolve(once: &tairlock::Once<u32>, result: u32) {
    let status = once.status().await.unwrap();
    let OnceStatus::Unknown { run, .. } = status else { panic!("{status:?}") };
    assert!(once.resolve_run(&run, &result).await.unwrap());
}

#[tokio::test]
async fn unknown_outcome_stays_until_it_is_reconciled() {
    let store = TestStore::new();
    let once = store.client().job("k").keep(DAY);
    interrupt(&once).await;
    assert_eq!(remaining(&store).await, None);
    store.advance(DAY * 400).await;
    assert_unknown(next_caller(&store).await);
    resolve(&once, 7).await;
    assert_eq!(next_caller(&store).await.unwrap(), 7);
    assert_eq!(remaining(&store).await, Some(DAY));
}

#[test]
fn blocking_function_that_is_retried_every_hour_runs_once() {
    use tairlock_sync::{Client, run_once, testing::TestStore};

    #[run_once(key = "k", keep = "1h", attempt = attempt, using = client)]
    fn charge(client: &Client) -> Outcome {
        attempt.mark_unknown();
        Err(DECLINED)
    }
    let store = TestStore::new();
    charge(&store.client()).unwrap_err();
    for _ in 0..50 {
        store.advance(secs(3_600));
        assert_unknown(charge(&store.client()));
    }
}

#[tokio::test]
async fn unknown_outcome_expires_if_its_run_allows_reruns() {
    let store = TestStore::new();
    let once = store.client().job("k").keep(secs(60));
    interrupt(&once.clone().rerun_unknown(true)).await;
    assert_eq!(remaining(&store).await, Some(DAY));
    assert!(once.forget().await.unwrap());

    let once = once.rerun_unknown_after(DAY * 3);
    interrupt(&once).await;
    assert_unknown(once.run(|_| async { Ok(0) }).await);
    assert_eq!(remaining(&store).await, Some(DAY * 6));
}

/// Releases up to 0.1.15 give every record an expiry, and so does a run that allows reruns.
#[tokio::test]
async fn first_refusal_removes_the_expiry_of_a_record_and_nothing_else() {
    let store = TestStore::new();
    let record =
        store.client().versioned_with(RECORD, Codec::BYTES).expire(tairlock::After::Access(DAY));
    let begun = b"begun 0000000000000001 name=pay began=5\n".to_vec();
    let version = record.create(&begun).await.unwrap();
    for _ in 0..3 {
        assert_unknown(next_caller(&store).await);
        store.advance(DAY * 2).await;
    }
    let stored = record.read().await.unwrap().unwrap();
    assert_eq!((stored.value, stored.version), (begun, version + 1));
}

/// A server with a policy such as `volatile-lru` evicts only keys that have an expiry.
#[tokio::test]
async fn result_that_is_kept_forever_has_no_expiry() {
    #[run_once(key = "k", keep = "forever", rerun_unknown = true, using = store.client())]
    async fn migrate(store: TestStore) -> Outcome {
        assert_eq!(remaining(&store).await, None);
        Ok(7)
    }
    let store = TestStore::new();
    migrate(store.clone()).await.unwrap();
    assert_eq!(remaining(&store).await, None);
    assert_eq!(next_caller(&store).await.unwrap(), 7);

    let once = store.client().job("k").rerun_unknown(true);
    assert!(once.forget().await.unwrap());
    interrupt(&once.clone().keep(DAY)).await;
    resolve(&once.keep(Expiry::LONGEST), 8).await;
    assert_eq!(remaining(&store).await, None);
}
