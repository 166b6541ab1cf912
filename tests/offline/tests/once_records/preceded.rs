//! Another run begins and ends between a caller's read of the missing record and its lock.

use tairlock::{
    Error, Once, Operation,
    testing::{Fault, TestStore},
};
use tokio::task::JoinHandle;

use crate::{
    DECLINED, Log, Outcome, RECORD, assert_unknown, interrupt, jobs::Jobs as _, ms, next_caller,
    secs,
};

/// Starts a call whose read has found nothing, and gets its reply after 100 ms.
async fn hold_up(
    store: &TestStore,
    once: Once<u32>,
    body: fn(bool) -> Outcome,
) -> JoinHandle<Outcome> {
    store.inject(Fault::slow(ms(100)).during(Operation::Read));
    let call = tokio::spawn(async move { once.run(|it| async move { body(it.is_rerun()) }).await });
    store.advance(ms(1)).await;
    call
}

fn never(_: bool) -> Outcome {
    panic!("the work runs twice")
}

#[tokio::test]
async fn result_is_replayed_without_a_second_acquire() {
    for wait in [ms(0), secs(5)] {
        let (store, log) = (TestStore::new(), Log::start());
        let call = hold_up(&store, store.client().job("k").wait(wait), never).await;
        assert_eq!(next_caller(&store).await.unwrap(), 99);
        store.inject(Fault::slow(ms(10)).during(Operation::Acquire).always());
        assert_eq!(store.run(call).await.unwrap().unwrap(), 99);
        assert_eq!(store.elapsed(), ms(110));
        store.assert_all_released();
        log.assert(&[]);
    }
}

#[tokio::test]
async fn unknown_outcome_blocks_the_call() {
    let store = TestStore::new();
    let call = hold_up(&store, store.client().job("k"), never).await;
    interrupt(&store.machine("other").job("k")).await;
    assert_unknown(store.run(call).await.unwrap());
    store.assert_all_released();
}

#[tokio::test]
async fn rerun_knows_of_the_earlier_run_and_restores_it() {
    let store = TestStore::new();
    let body = |is_rerun| if is_rerun { Err(DECLINED) } else { Ok(7) };
    let call = hold_up(&store, store.client().job("k").rerun_unknown(true), body).await;
    interrupt(&store.machine("other").job("k")).await;
    assert!(matches!(store.run(call).await.unwrap(), Err(Error::NoDefaultClient)));
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn other_work_and_an_unreadable_record_reject_the_call() {
    for is_readable in [true, false] {
        let (store, log) = (TestStore::new(), Log::start());
        let call = hold_up(&store, store.client().job("k").fingerprint("a"), never).await;
        let other = store.machine("other");
        if is_readable {
            other.job("k").fingerprint("b").run(|_| async { Outcome::Ok(1_u32) }).await.unwrap();
        } else {
            other.versioned::<()>(RECORD).bytes().create(&b"?".to_vec()).await.unwrap();
        }
        match (is_readable, store.run(call).await.unwrap()) {
            (true, Err(Error::FingerprintMismatch { .. })) | (false, Err(Error::Decode { .. })) => {
            }
            other => panic!("{other:?}"),
        }
        store.assert_all_released();
        log.assert(&[]);
    }
}

#[tokio::test]
async fn lost_or_cancelled_begun_leaves_the_earlier_result() {
    for is_cancelled in [false, true] {
        let (store, log) = (TestStore::new(), Log::start());
        let call = hold_up(&store, store.client().job("k"), never).await;
        assert_eq!(next_caller(&store).await.unwrap(), 99);
        store.inject(Fault::reply_lost().during(Operation::Write));
        store.advance(ms(200)).await;
        if is_cancelled {
            call.abort();
        }
        store.advance(secs(5)).await;
        assert_eq!(call.await.ok().map(Result::unwrap), (!is_cancelled).then_some(99));
        assert_eq!(next_caller(&store).await.unwrap(), 99);
        store.assert_all_released();
        log.assert(&[]);
    }
}
