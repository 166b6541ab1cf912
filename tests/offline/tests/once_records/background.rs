//! The background write of a record: what it outlasts, when it ends, and what callers see meanwhile.

use tairlock::{
    BackendErrorKind, Codec, Confirm, Once, OnceStatus, Operation,
    testing::{Fault, TestStore},
};

use crate::{DECLINED, Outcome, RECORD, assert_unknown, jobs::Jobs as _, ms, next_caller, secs};

/// Runs a body that returns `result`, and whose end meets `fault`.
async fn end_with(store: &TestStore, result: Outcome, fault: Fault) {
    let once = store.client().job("k").fingerprint("first card");
    let ran = store.run(once.run(|_| async {
        store.inject(fault);
        result.clone()
    }));
    assert_eq!(ran.await.ok(), result.ok());
}

/// One rejected login during the rotation of a password left the outcome unknown.
#[tokio::test]
async fn end_is_recorded_after_rejected_logins() {
    for (result, next) in [(Ok(7), 7), (Err(DECLINED), 99)] {
        let store = TestStore::new();
        end_with(&store, result, Fault::refused(BackendErrorKind::Auth).always()).await;
        store.advance(secs(60)).await;
        store.heal();
        store.advance(ms(250)).await;
        assert_eq!(next_caller(&store).await.unwrap(), next);
    }
}

/// A result that was too large to arrive in time kept its lock for all of `keep`, so that nobody could resolve the run.
#[tokio::test]
async fn result_that_never_arrives_frees_its_lock() {
    let store = TestStore::new();
    end_with(&store, Ok(7), Fault::command_lost().during(Operation::Write).always()).await;
    store.advance(secs(9)).await;
    store.assert_held("k");
    store.advance(secs(5)).await;
    store.assert_all_released();
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn result_outlasts_a_silent_node_and_a_pause_of_all_writes() {
    let lost = || Fault::command_lost().always();
    for is_pause in [false, true] {
        let store = TestStore::new();
        if is_pause {
            store.inject(lost().during(Operation::Renew));
        }
        let fault = if is_pause { lost().during(Operation::Write) } else { lost().on(RECORD) };
        end_with(&store, Ok(7), fault).await;
        store.advance(secs(60)).await;
        store.heal();
        store.advance(secs(2)).await;
        assert_eq!(next_caller(&store).await.unwrap(), 7);
    }
}

/// A retry with another card got `FingerprintMismatch` from a record that its own client was about to remove.
#[tokio::test]
async fn other_fingerprint_waits_for_a_pending_end() {
    for (result, next) in [(Ok(7), None), (Err(DECLINED), Some(8))] {
        let store = TestStore::new();
        end_with(&store, result, Fault::outage().on(RECORD)).await;
        store.advance(secs(1)).await;
        store.heal();
        let once = store.client().job("k").fingerprint("second card");
        match store.run(once.run(|_| async { Outcome::Ok(8) })).await {
            Err(tairlock::Error::FingerprintMismatch { .. }) => assert_eq!(next, None),
            ran => assert_eq!(next, Some(ran.unwrap())),
        }
    }
}

/// A failover brought *begun* back, although the client knew the end, and `shutdown` returned `true`.
#[tokio::test]
async fn unconfirmed_end_is_written_again_for_a_minute() {
    for (result, failover_after, next) in [
        (Ok(7), 0, Some(7)),
        (Ok(7), 50, Some(7)),
        (Err(DECLINED), 50, Some(99)),
        (Ok(7), 70, None),
    ] {
        let store = TestStore::new();
        store.replicate();
        let once = store.client().job("k").confirm(Confirm::replicas(1));
        _ = store
            .run(once.run(|_| async {
                store.set_replicas(0);
                // An early failover then comes between the two reads of one attempt.
                store.inject(Fault::slow(ms(500)).during(Operation::Read));
                result
            }))
            .await;
        store.advance(secs(failover_after)).await;
        store.fail_over();
        store.set_replicas(1);
        store.advance(secs(11)).await;
        assert_eq!(next_caller(&store).await.ok(), next);
        assert_eq!(store.run(store.client().shutdown(secs(1))).await, next.is_some());
    }
}

#[tokio::test]
async fn unconfirmed_end_restores_no_forgotten_result() {
    let store = TestStore::new();
    store.replicate();
    let once = store.client().job("k").confirm(Confirm::replicas(1));
    let body = async |_| {
        store.set_replicas(0);
        Outcome::Ok(7)
    };
    store.run(once.run(body)).await.unwrap();
    // The operator's client goes on without the replica, while that of the run still waits for it.
    let operator = store.machine("operator").once::<u32>("k").confirm(Confirm::degrading(1));
    assert!(store.run(operator.forget()).await.unwrap());
    store.set_replicas(1);
    store.advance(secs(5)).await;
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

/// Returns a result of 1 MiB, whose writes meet `faults` in their order.
async fn end_large(
    store: &TestStore,
    once: Once<Vec<u8>>,
    faults: impl IntoIterator<Item = Fault>,
) {
    let body = async |_| {
        faults
            .into_iter()
            .for_each(|fault| store.inject(fault.on(RECORD).during(Operation::Write)));
        Outcome::Ok(vec![7; 1 << 20])
    };
    store.run(once.run(body)).await.unwrap();
}

fn large(store: &TestStore) -> Once<Vec<u8>> {
    store
        .client()
        .once_with("k", Codec::BYTES)
        .keep(secs(86_400))
        .on_error(tairlock::OnError::Retry)
}

async fn is_done(store: &TestStore) -> bool {
    matches!(large(store).status().await.unwrap(), OnceStatus::Done { .. })
}

/// Returns the store a minute after a large result has met `first`, and its further copies `copies`. Small writes pass.
async fn store_large(first: Fault, copies: impl IntoIterator<Item = Fault>) -> TestStore {
    let store = TestStore::new();
    let later = copies.into_iter().flat_map(|copy| [Fault::slow(ms(1)), copy]);
    end_large(&store, large(&store), [first].into_iter().chain(later)).await;
    store.advance(secs(60)).await;
    store.assert_all_released();
    store
}

/// It was sent four times a second for a day, and each copy made the server refuse the writes of other clients.
#[tokio::test]
async fn large_result_that_a_full_server_refuses_is_given_up_and_its_work_is_done() {
    let full = || Fault::refused(BackendErrorKind::OutOfMemory);
    let store = store_large(full(), (0..4).map(|_| full())).await;
    let later = large(&store).run(async |_| Outcome::Ok(Vec::new())).await.unwrap_err();
    assert!(later.to_string().contains("is done, and does not run again"), "{later}");
    assert!(store.run(store.client().shutdown(secs(1))).await);
    // A server that refuses every write uses up no copy.
    assert!(is_done(&store_large(full().times(100), []).await).await);
}

#[tokio::test]
async fn large_result_gets_more_time_on_a_slow_link() {
    // The first five copies are those of the caller's own task.
    let store = store_large(
        Fault::command_lost().times(5),
        [Fault::command_lost(), Fault::slow(ms(3_000))],
    )
    .await;
    let last = store.history().into_iter().rfind(|it| it.operation == Operation::Write).unwrap();
    assert_eq!(last.outcome, tairlock::testing::Outcome::Done);
    assert!(is_done(&store).await);
}

#[tokio::test]
async fn large_result_whose_reply_is_lost_is_found_by_a_slow_read() {
    let store = TestStore::new();
    store.inject(Fault::slow(ms(3_000)).on(RECORD).during(Operation::Read).after(1).always());
    end_large(&store, large(&store), [Fault::reply_lost().always()]).await;
    store.advance(secs(60)).await;
    store.assert_all_released();
    assert!(store.run(store.client().shutdown(secs(1))).await, "the end counts as recorded");
}

#[tokio::test]
async fn large_result_is_stored_before_the_call_returns_from_a_short_outage() {
    let store = TestStore::new();
    end_large(&store, large(&store), [Fault::refused(BackendErrorKind::Unreachable).times(9)])
        .await;
    assert!(is_done(&store).await);
}

#[tokio::test]
async fn unconfirmed_large_result_does_not_flood_a_full_new_primary() {
    let store = TestStore::new();
    store.replicate();
    let body = async |_| {
        store.set_replicas(0);
        Outcome::Ok(vec![7; 1 << 20])
    };
    store.run(large(&store).confirm(Confirm::replicas(1)).run(body)).await.unwrap();
    store.fail_over();
    store.inject(Fault::refused(BackendErrorKind::OutOfMemory).during(Operation::Write).always());
    store.advance(secs(600)).await;
    let full = tairlock::testing::Outcome::Failed(BackendErrorKind::OutOfMemory);
    assert_eq!(store.history().iter().filter(|it| it.outcome == full).count(), 6);
}
