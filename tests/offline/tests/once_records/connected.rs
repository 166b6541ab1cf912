//! Runs with `Confirm::connected_of`, whose grant and whose *begun* outlast a time without replicas.

use tairlock::{
    Confirm, Error, Operation,
    testing::{Fault, TestStore},
};
use tokio::task::JoinHandle;

use crate::{Outcome, jobs::Jobs as _, ms, next_caller, secs};

/// Starts a run with a wait of 5 s, and removes its only replica before its grant, or between that and its *begun*.
async fn without_replica(is_granted: bool) -> (TestStore, JoinHandle<Outcome>) {
    let store = TestStore::new();
    store.set_replicas(is_granted.into());
    store.inject(Fault::slow(ms(40)).during(Operation::Write));
    let client = store.machine_with("a", |it| it.confirm(Confirm::connected_of(2)));
    let once = client.job("k").wait(secs(5));
    let call = tokio::spawn(async move { once.run(|_| async { Ok(7) }).await });
    store.advance(ms(30)).await;
    store.assert_held("k");
    store.set_replicas(0);
    (store, call)
}

#[tokio::test]
async fn run_begins_when_a_replica_is_back_and_survives_a_failover() {
    for is_granted in [false, true] {
        let (store, call) = without_replica(is_granted).await;
        store.advance(secs(3)).await;
        assert!(!call.is_finished());
        store.set_replicas(1);
        store.advance(secs(2)).await;
        assert_eq!(call.await.unwrap().unwrap(), 7);
        store.fail_over();
        assert_eq!(next_caller(&store).await.unwrap(), 7);
    }
}

#[tokio::test]
async fn run_without_a_replica_for_its_whole_wait_leaves_nothing() {
    for is_granted in [false, true] {
        let (store, call) = without_replica(is_granted).await;
        store.advance(secs(8)).await;
        assert!(call.is_finished());
        let refused = call.await.unwrap();
        assert!(matches!(refused, Err(Error::NotReplicated { acked: 0, .. })), "{refused:?}");
        store.assert_released("k");
        store.set_replicas(1);
        assert_eq!(next_caller(&store).await.unwrap(), 99);
    }
}

#[tokio::test]
async fn close_ends_the_retries_of_begun() {
    let store = TestStore::new();
    store.replicate();
    store.inject(Fault::slow(ms(40)).during(Operation::Write));
    let client = store.machine_with("a", |it| it.confirm(Confirm::connected_of(2)));
    let once = client.job::<u32>("k").wait(secs(600));
    let call = tokio::spawn(async move { once.run(|_| async { Outcome::Ok(7) }).await });
    store.advance(ms(30)).await;
    store.set_replicas(0);
    store.advance(secs(2)).await;
    store.run(client.close()).await;
    store.advance(secs(3)).await;
    assert!(call.is_finished() && call.await.unwrap().is_err());
    store.set_replicas(1);
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

#[tokio::test]
async fn degrading_run_waits_for_the_grace_period_and_then_has_one_copy() {
    let store = TestStore::new();
    store.replicate();
    store.advance(secs(60)).await;
    store.set_replicas(0);
    let client = store.machine_with("a", |it| it.confirm(Confirm::degrading_after(1, secs(8))));
    let [call, cancelled] = ["k", "other"].map(|key| {
        let once = client.job::<u32>(key).wait(secs(20));
        tokio::spawn(async move { once.run(|_| async { Outcome::Ok(7) }).await })
    });
    store.advance(ms(7_900)).await;
    assert!(!call.is_finished());
    cancelled.abort();
    store.advance(secs(4)).await;
    assert_eq!(call.await.unwrap().unwrap(), 7);
    store.assert_released("other");
    assert_eq!(next_caller(&store).await.unwrap(), 7);
    store.fail_over();
    store.set_replicas(1);
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}
