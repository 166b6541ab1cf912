//! The waiters of one client share a result.

use futures_util::future::join_all;
use tairlock::{
    Error, Operation,
    testing::{Fault, TestStore},
};

use crate::{Outcome, Runs, jobs::Jobs as _, ms, run, secs};

#[tokio::test]
async fn thousand_waiters_share_one_result_and_check_their_own_fingerprints() {
    let (store, runs) = (TestStore::new(), Runs::default());
    store.inject(Fault::slow(ms(30)).always());
    let call = |nth: u32| {
        let client = store.machine(if nth.is_multiple_of(2) { "a" } else { "b" });
        let once = client.job("k").keep(secs(1)).fingerprint([u8::from(nth >= 990)]);
        let runs = runs.clone();
        tokio::spawn(async move { once.run(|_| async { Outcome::Ok(runs.add()) }).await })
    };
    let calls: Vec<_> = (0..1_000).map(call).collect();
    let results = store.run(join_all(calls)).await;
    for (nth, result) in results.into_iter().map(Result::unwrap).enumerate() {
        let is_right = matches!(
            (nth, &result),
            (..990, Ok(1)) | (990.., Err(Error::FingerprintMismatch { .. }))
        );
        assert!(is_right, "{nth}: {result:?}");
    }
    assert_eq!(runs.count(), 1);
    assert!(store.elapsed() <= ms(30) * 12, "{:?}", store.elapsed());
    store.advance(secs(1)).await;
    store.assert_all_released();
}

#[tokio::test]
async fn call_after_forget_gets_no_result_from_a_slow_read() {
    let store = TestStore::new();
    run(store.client(), 1).await.unwrap();
    store.inject(Fault::slow(ms(500)).during(Operation::Read));
    let slow = tokio::spawn(run(store.client(), 2));
    store.advance(ms(1)).await;
    assert!(store.machine("operator").once::<u32>("k").forget().await.unwrap());
    let held = store.hold("k");
    let later = tokio::spawn(run(store.client(), 3));
    store.advance(secs(1)).await;
    drop(held);
    assert_eq!(slow.await.unwrap().unwrap(), 1);
    assert_eq!(store.run(later).await.unwrap().unwrap(), 3);
}

#[tokio::test]
async fn read_of_the_record_counts_towards_the_wait() {
    let store = TestStore::new();
    let _running = store.hold("k");
    store.inject(Fault::slow(ms(800)).during(Operation::Read));
    let job = store.client().job("k").wait(secs(1));
    let outcome = store.run(job.run(|_| async { Outcome::Ok(1) })).await;
    let Err(Error::TimedOut { waited, .. }) = outcome else { panic!("{outcome:?}") };
    for time in [waited, store.elapsed()] {
        assert!(time.abs_diff(secs(1)) < ms(10), "{time:?}");
    }
}
