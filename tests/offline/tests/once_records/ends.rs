//! An outcome that the client knows gets recorded.

use std::collections::{BTreeSet, HashMap};

use tairlock::{
    BackendErrorKind, Client, Confirm, Error, LossReason, OnceStatus, Operation, run_once,
    testing::{Fault, TestStore},
};
use tokio::sync::oneshot;

use crate::{DECLINED, Log, Outcome, RECORD, Runs, jobs::Jobs as _, ms, next_caller, run, secs};

#[tokio::test]
async fn end_during_an_outage_is_recorded_when_the_server_is_back() {
    for (result, next) in [(Ok(7), 7), (Err(DECLINED), 99)] {
        // The TTL is 10 s.
        for length in [8, 60] {
            let store = TestStore::new();
            let once = store.client().job("k");
            let ran = store.run(once.run(|_| async {
                store.inject(Fault::outage());
                result.clone()
            }));
            assert_eq!(ran.await.ok(), result.clone().ok());
            assert_eq!(store.elapsed(), secs(5));
            store.advance(secs(length - 5)).await;
            store.heal();
            store.advance(ms(250)).await;
            assert_eq!(next_caller(&store).await.unwrap(), next);
            store.assert_all_released();
        }
    }
}

#[tokio::test]
async fn full_server_delays_the_record_and_not_the_caller() {
    let (store, log) = (TestStore::new(), Log::start());
    let once = store.client().job("k");
    let ran = once.run(|_| async {
        store.inject(
            Fault::refused(BackendErrorKind::OutOfMemory).during(Operation::Write).times(9),
        );
        Outcome::Ok(7)
    });
    assert_eq!(ran.await.unwrap(), 7);
    log.assert(&["not recorded yet"]);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}

#[tokio::test]
async fn local_caller_waits_for_a_record_whose_lease_is_lost() {
    let store = TestStore::new();
    let once = store.client().job("k");
    let ran = store.run(once.run(|_| async {
        store.lose("k", LossReason::Expired);
        store.inject(Fault::outage().during(Operation::Write));
        Outcome::Ok(7)
    }));
    assert_eq!(ran.await.unwrap(), 7);
    assert!(store.run(run(store.client(), 8)).await.unwrap_err().is_busy());
    let impatient = store.run(once.wait(ms(0)).run(|_| async { Outcome::Ok(8) })).await;
    assert!(matches!(impatient, Err(Error::Busy { .. })), "{impatient:?}");
    store.heal();
    assert_eq!(store.run(run(store.client(), 8)).await.unwrap(), 7);
}

#[tokio::test]
async fn begun_without_a_reply_is_undone_after_the_outage() {
    let store = TestStore::new();
    store.inject(Fault::reply_lost().during(Operation::Write));
    let first = tokio::spawn(run(store.client(), 7));
    store.advance(ms(1)).await;
    store.inject(Fault::outage());
    store.advance(secs(18)).await;
    assert!(matches!(first.await.unwrap(), Err(Error::Backend { .. })));
    store.heal();
    store.advance(ms(250)).await;
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

#[tokio::test]
async fn caller_waits_for_the_server_until_its_wait_ends_or_the_client_closes() {
    for closes in [false, true] {
        let store = TestStore::new();
        store.inject(Fault::outage());
        let once = store.client().job("k").wait(secs(60));
        let call = tokio::spawn(async move { once.run(|_| async { Outcome::Ok(7) }).await });
        store.advance(secs(50)).await;
        if closes {
            assert!(store.client().close().await);
        } else {
            store.heal();
        }
        store.advance(ms(250)).await;
        let ended = call.await.unwrap();
        assert!(
            matches!((closes, &ended), (false, Ok(7)) | (true, Err(Error::Closed))),
            "{ended:?}"
        );
    }
}

#[tokio::test]
async fn cancellation_outside_the_body_leaves_a_known_outcome() {
    let mut seen = BTreeSet::new();
    for limit in (10..130).step_by(20) {
        let (store, runs) = (TestStore::new(), Runs::default());
        store.inject(Fault::slow(ms(20)).always());
        let (client, counted, in_body) = (store.client(), runs.clone(), store.clone());
        let call = tokio::spawn(async move {
            let once = client.job("k");
            let body = |_| async {
                // Only the background can then store the result.
                in_body.heal();
                in_body.inject(Fault::command_lost().during(Operation::Write));
                Outcome::Ok(counted.add())
            };
            once.run(body).await
        });
        store.advance(ms(limit)).await;
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        let next = next_caller(&store).await.unwrap();
        seen.insert((runs.count(), next));
    }
    assert_eq!(seen, [(0, 99), (1, 1)].into());
}

#[tokio::test]
async fn begun_that_arrives_after_its_cancellation_is_undone() {
    let store = TestStore::new();
    store.inject(Fault::slow(ms(900)).during(Operation::Write));
    let call = tokio::spawn(run(store.client(), 7));
    store.advance(ms(1)).await;
    // The record is taken away and put back later, as if its write had been on the way.
    let record = store.machine("network").versioned::<()>(RECORD).bytes();
    let begun = record.read().await.unwrap().unwrap();
    record.remove(begun.version).await.unwrap();
    call.abort();
    store.advance(ms(500)).await;
    record.create(&begun.value).await.unwrap();
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

#[tokio::test]
async fn body_with_on_cancel_finish_outlives_its_caller() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    async fn pay(client: Client, bank: oneshot::Receiver<u32>) -> Outcome {
        Ok(bank.await.unwrap())
    }
    let store = TestStore::new();
    let cancel = async || {
        let (reply, bank) = oneshot::channel();
        let call = tokio::spawn(pay(store.client(), bank));
        store.advance(secs(1)).await;
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        reply
    };
    let held = store.hold("k");
    assert!(cancel().await.is_closed(), "a call that still waits is cancelled");
    drop(held);
    cancel().await.send(7).unwrap();
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}

#[tokio::test]
async fn run_keeps_its_lock_and_stores_its_result_after_close() {
    let (store, (reply, bank)) = (TestStore::new(), oneshot::channel());
    let once = store.client().job::<u32>("k");
    let call =
        tokio::spawn(async move { once.run(|_| async { Outcome::Ok(bank.await.unwrap()) }).await });
    store.advance(ms(1)).await;
    assert!(!store.run(store.client().close()).await);
    store.advance(secs(30)).await;
    store.assert_held("k");
    reply.send(7).unwrap();
    assert_eq!(call.await.unwrap().unwrap(), 7);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
    store.assert_all_released();
}

#[tokio::test]
async fn shutdown_waits_for_a_pending_record_and_a_closed_client_gives_up() {
    for heals in [true, false] {
        let store = TestStore::new();
        let client = store.client();
        let once = store.client().job("k");
        let ran = store.run(once.run(|_| async {
            store.inject(Fault::outage());
            Outcome::Ok(7)
        }));
        assert_eq!(ran.await.unwrap(), 7);
        let shutdown = tokio::spawn(async move { client.shutdown(secs(30)).await });
        store.advance(secs(if heals { 20 } else { 41 })).await;
        store.heal();
        store.advance(secs(1)).await;
        assert_eq!(shutdown.await.unwrap(), heals);
        assert_eq!(next_caller(&store).await.ok(), heals.then_some(7));
    }
}

#[tokio::test]
async fn result_that_cannot_be_encoded_is_returned_and_not_repeated() {
    let (store, log) = (TestStore::new(), Log::start());
    let once = store.client().job("k");
    let fees = HashMap::from([((1, 2), 3)]);
    assert_eq!(once.run(|_| async { Outcome::Ok(fees.clone()) }).await.unwrap(), fees);
    log.assert(&["its result could not be stored"]);
    assert!(matches!(next_caller(&store).await, Err(Error::Decode { .. })));
}

#[tokio::test]
async fn confirmed_run_is_not_repeated_after_a_failover() {
    #[run_once(
        key = "k",
        keep = "24h",
        on_error = retry,
        confirm = Confirm::replicas(1),
        using = store.client()
    )]
    async fn pay(store: TestStore, replicas_at_end: u32) -> Outcome {
        store.set_replicas(replicas_at_end);
        Ok(7)
    }
    for replicas_at_end in [1, 0] {
        let store = TestStore::new();
        store.replicate();
        assert_eq!(store.run(pay(store.clone(), replicas_at_end)).await.unwrap(), 7);
        store.fail_over();
        store.advance(secs(11)).await;
        assert_eq!(next_caller(&store).await.unwrap(), 7);
    }
}

#[tokio::test]
async fn begun_that_no_replica_has_is_undone_and_runs_no_body() {
    for fault in [Fault::slow(ms(40)), Fault::reply_lost()] {
        let store = TestStore::new();
        store.replicate();
        store.inject(fault.during(Operation::Write));
        let client = store.machine_with("a", |it| it.confirm(Confirm::replicas(1)));
        let call = tokio::spawn(run(client, 7));
        store.advance(ms(30)).await;
        store.assert_held("k");
        store.set_replicas(0);
        store.advance(secs(20)).await;
        let refused = call.await.unwrap();
        assert!(matches!(refused, Err(Error::NotReplicated { acked: 0, .. })), "{refused:?}");
        store.set_replicas(1);
        assert_eq!(next_caller(&store).await.unwrap(), 99);
    }
}

#[tokio::test]
async fn run_beyond_max_hold_is_unknown_until_it_ends() {
    #[run_once(key = "k", keep = "24h", on_error = retry, max_hold = "1m", using = store.client())]
    async fn slow(store: TestStore) -> Outcome {
        store.advance(secs(61)).await;
        let status = store.machine("b").once::<u32>("k").status().await?;
        assert!(matches!(status, OnceStatus::Unknown { .. }), "{status:?}");
        Ok(7)
    }
    let store = TestStore::new();
    assert_eq!(slow(store.clone()).await.unwrap(), 7);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}
