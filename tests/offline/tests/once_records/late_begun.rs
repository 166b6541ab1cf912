//! A write of *begun* that is held up on one connection, while its run goes on over another.

use tairlock::{
    Operation,
    testing::{Fault, TestStore},
};
use tokio::task::JoinHandle;

use crate::{DECLINED, Outcome, RECORD, jobs::Jobs as _, ms, next_caller, secs};

/// Starts a run whose *begun* is on its way. Returns the call, and a future that delivers the write.
async fn hold_up_begun(
    store: &TestStore,
    result: Outcome,
) -> (JoinHandle<Outcome>, impl Future<Output = ()>) {
    store.inject(Fault::reply_lost().during(Operation::Write));
    let once = store.client().job("k");
    let call = tokio::spawn(async move { once.run(|_| async { result }).await });
    store.advance(ms(1)).await;
    let record = store.machine("network").versioned::<()>(RECORD).bytes();
    let begun = record.read().await.unwrap().unwrap();
    record.remove(begun.version).await.unwrap();
    // Like the real write, this has no effect on an existing record.
    (call, async move { _ = record.create(&begun.value).await })
}

#[tokio::test]
async fn outage_does_not_use_up_the_wait_for_begun() {
    for fault in [Fault::outage, || Fault::command_lost().always()] {
        for (is_cancelled, before, outage) in [(true, 0, 2), (true, 300, 2), (false, 0, 30)] {
            let store = TestStore::new();
            let (call, deliver) = hold_up_begun(&store, Ok(7)).await;
            if is_cancelled {
                call.abort();
            }
            store.advance(ms(before)).await;
            store.inject(fault());
            store.advance(secs(outage)).await;
            store.heal();
            store.advance(ms(900)).await;
            deliver.await;
            store.advance(secs(2)).await;
            assert_eq!(next_caller(&store).await.unwrap(), 99);
        }
    }
}

#[tokio::test]
async fn first_begun_that_arrives_after_its_retry_blocks_nothing() {
    for (result, next) in [(Ok(7), 7), (Err(DECLINED), 99)] {
        let store = TestStore::new();
        let (call, deliver) = hold_up_begun(&store, result.clone()).await;
        store.advance(ms(1_900)).await;
        assert!(result.is_err() || call.is_finished(), "a result waits for nothing");
        deliver.await;
        store.advance(ms(200)).await;
        assert!(call.is_finished());
        assert_eq!(call.await.unwrap().ok(), result.ok());
        assert_eq!(next_caller(&store).await.unwrap(), next);
    }
}

#[tokio::test]
async fn undo_does_not_wait_for_begun_that_has_arrived() {
    let store = TestStore::new();
    store.inject(Fault::disconnected().during(Operation::Write));
    let once = store.client().job::<u32>("k");
    assert!(store.run(once.run(|_| async { Err(DECLINED) })).await.is_err());
    assert_eq!(next_caller(&store).await.unwrap(), 99);
    assert_eq!(store.elapsed(), ms(0));
}

/// The caller got `Conflict` for the record's key, with the advice to read that value.
#[tokio::test]
async fn begun_that_meets_the_record_of_the_next_holder_is_a_loss() {
    let store = TestStore::new();
    // A rerun reads the record under its lock.
    crate::interrupt(&store.client().job("k")).await;
    let rerun = |machine: &str, result: u32| {
        let once = store.machine(machine).job("k").rerun_unknown(true);
        async move { once.run(|_| async move { Outcome::Ok(result) }).await }
    };
    store.inject(Fault::slow(ms(300)).during(Operation::Read).after(1));
    let call = tokio::spawn(rerun("first", 7));
    store.advance(ms(100)).await;
    store.lose("k", tairlock::LossReason::Expired);
    assert_eq!(store.run(rerun("next", 99)).await.unwrap(), 99);
    let lost = store.run(call).await.unwrap();
    assert!(lost.as_ref().is_err_and(tairlock::Error::is_lost), "{lost:?}");
}

/// The caller was told that another client held the lock.
#[tokio::test]
async fn last_begun_that_meets_its_own_first_copy_is_a_timeout() {
    let store = TestStore::new();
    let (call, deliver) = hold_up_begun(&store, Ok(7)).await;
    store.inject(Fault::command_lost().during(Operation::Write).times(3));
    store.advance(ms(3_500)).await;
    // The first copy arrives after the last read, and the reply to the last copy after 5 s.
    store.inject(Fault::slow(ms(700)).during(Operation::Read));
    store.advance(ms(900)).await;
    deliver.await;
    store.inject(Fault::slow(ms(700)).during(Operation::Write));
    let error = store.run(call).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("too slow to record that the work begins"), "{error}");
    assert_eq!(error.backend_error().unwrap().kind(), tairlock::BackendErrorKind::Timeout);
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}
