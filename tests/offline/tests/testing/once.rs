//! Work under `once` through lost messages, lost leases and cancellation, on the clock of the test kit.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use tairlock::{
    BackendErrorKind, Client, Error, LossReason, Operation, distributed_lock,
    testing::{Fault, TestStore},
};

use crate::{jobs::Jobs as _, secs};

const RECORD: &str = "k:tairlock:once";

async fn run(client: Client, result: u32) -> Result<u32, Error> {
    client.job("k").run(|_| async move { Ok(result) }).await
}

#[track_caller]
fn assert_unknown(found: Result<u32, Error>) {
    assert!(matches!(found, Err(Error::OutcomeUnknown { .. })), "{found:?}");
}

#[tokio::test]
async fn lost_messages_of_the_record_repeat_no_work() {
    for fault in [Fault::reply_lost, Fault::command_lost, Fault::disconnected] {
        let (store, runs) = (Arc::new(TestStore::new()), Arc::new(AtomicU32::new(0)));
        let lose_write = move |store: &TestStore| store.inject(fault().during(Operation::Write));
        lose_write(&store);
        let (in_body, counted) = (Arc::clone(&store), Arc::clone(&runs));
        let running = tokio::spawn(async move {
            let once = in_body.client().job("k");
            once.run(|_| async {
                lose_write(&in_body);
                Ok::<_, Error>(counted.fetch_add(1, Ordering::SeqCst))
            })
            .await
        });
        store.advance(secs(20)).await;
        assert_eq!(running.await.unwrap().unwrap(), 0);
        assert_eq!(run(store.machine("b"), 9).await.unwrap(), 0);
        assert_eq!(runs.load(Ordering::SeqCst), 1);
    }
}

#[tokio::test]
async fn body_does_not_run_unless_begun_is_recorded() {
    let store = TestStore::new();
    store.inject(Fault::refused(BackendErrorKind::OutOfMemory).on(RECORD).during(Operation::Write));
    assert!(matches!(run(store.client(), 1).await, Err(Error::Backend { .. })));
    assert_eq!(run(store.client(), 2).await.unwrap(), 2);
}

#[tokio::test]
async fn result_that_cannot_be_recorded_is_returned_and_not_repeated() {
    let store = TestStore::new();
    let once = store.client().job("k");
    let ran = once.run(|_| async {
        store.inject(Fault::refused(BackendErrorKind::Permission).during(Operation::Write));
        Ok::<_, Error>(1)
    });
    assert_eq!(ran.await.unwrap(), 1);
    assert_unknown(run(store.machine("b"), 2).await);
}

#[tokio::test]
async fn cancelled_run_stays_unknown_although_keep_is_short() {
    let store = TestStore::new();
    let once = store.client().job::<u32>("k").keep(secs(1));
    let running = tokio::spawn(async move { once.run(|_| pending::<Result<_, Error>>()).await });
    store.advance(secs(60)).await;
    running.abort();
    store.advance(secs(25 * 3_600)).await;
    assert_unknown(run(store.machine("b"), 2).await);
}

#[tokio::test]
async fn run_that_loses_its_lease_still_stores_its_result() {
    let store = TestStore::new();
    let once = store.client().job("k");
    let ran = once.run(|_| async {
        store.lose("k", LossReason::Expired);
        assert_unknown(run(store.machine("b"), 2).await);
        Ok::<_, Error>(1)
    });
    assert_eq!(ran.await.unwrap(), 1);
    assert_eq!(run(store.machine("b"), 3).await.unwrap(), 1);
}

/// Passed on with `?`, neither error says that nothing was done.
#[tokio::test]
async fn ambiguous_write_or_lost_lock_in_the_body_is_unknown() {
    #[distributed_lock(key = "inner", using = store.client())]
    async fn lose_lock(store: &TestStore) -> Result<u32, Error> {
        store.lose("inner", LossReason::Expired);
        Ok(1)
    }
    let store = TestStore::new();
    let once = store.client().job("k");
    assert!(once.run(|_| lose_lock(&store)).await.unwrap_err().is_lost());
    assert_unknown(run(store.machine("b"), 2).await);

    assert!(once.forget().await.unwrap());
    store.inject(Fault::disconnected().on("total").always());
    let total = store.client().versioned::<u32>("total");
    let running =
        tokio::spawn(
            async move { once.run(|_| async { total.create(&1).await.map(|_| 1) }).await },
        );
    store.advance(secs(20)).await;
    assert!(matches!(running.await.unwrap(), Err(Error::MaybeCommitted { .. })));
    assert_unknown(run(store.machine("b"), 2).await);
}

#[tokio::test]
async fn write_in_an_inner_run_counts_for_the_outer_one() {
    let store = TestStore::new();
    let client = store.client();
    let _elsewhere = store.hold("stock");
    let [outer, inner] = ["k", "inner"].map(|key| client.job::<u64>(key));
    let failed = outer.run(|_| async {
        let version = inner.run(|_| async { client.versioned("debit").create(&30).await }).await?;
        client.lock("stock").wait(secs(0)).acquire().await.map(|_| version)
    });
    failed.await.unwrap_err();
    assert_unknown(run(client, 9).await);
}
