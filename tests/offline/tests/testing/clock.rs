//! The clock of a store drives everything of its clients, and `advance` returns when it has happened.

use tairlock::{
    Error, LossReason, Operation,
    testing::{Fault, TestStore},
};
use tokio::time;

use crate::secs;

#[tokio::test]
async fn lease_is_renewed_for_an_hour() {
    let store = TestStore::new();
    let guard = store.client().lock("k").acquire().await.unwrap();
    store.advance(secs(3600)).await;
    assert!(guard.is_held());
    assert_eq!(store.elapsed(), secs(3600));
    let renewals = store.history().iter().filter(|it| it.operation == Operation::Renew).count();
    assert!(renewals > 360, "{renewals}");
    drop(guard);
    store.assert_all_released();
}

#[tokio::test]
async fn lease_without_renewal_ends_with_its_ttl() {
    let store = TestStore::new();
    let guard = store.client().lock("k").ttl(secs(30)).renew(false).acquire().await.unwrap();
    let watcher = tokio::spawn({
        let lease = guard.lease().clone();
        async move { lease.lost().await }
    });
    store.advance(secs(29)).await;
    assert!(guard.is_held() && !watcher.is_finished());
    store.advance(secs(1)).await;
    assert!(watcher.is_finished());
    assert_eq!(watcher.await.unwrap(), LossReason::Expired);
}

#[tokio::test]
async fn waiter_gives_up_at_the_end_of_its_wait() {
    let store = TestStore::new();
    let _elsewhere = store.hold("k");
    let lock = store.client().lock("k").wait(secs(3));
    let waiting = tokio::spawn(async move { lock.acquire().await });
    store.advance(secs(2)).await;
    assert!(!waiting.is_finished());
    store.advance(secs(1)).await;
    assert!(waiting.is_finished());
    let error = waiting.await.unwrap().unwrap_err();
    assert!(matches!(error, Error::TimedOut { waited, .. } if waited == secs(3)), "{error}");
}

#[tokio::test]
async fn waiter_of_another_machine_gets_a_released_lock() {
    let store = TestStore::new();
    let guard = store.client().lock("k").acquire().await.unwrap();
    let lock = store.machine("b").lock("k").wait(secs(60));
    let waiting = tokio::spawn(async move {
        // The call begins after more turns than `advance` would give its task.
        for _ in 0..50 {
            tokio::task::yield_now().await;
        }
        lock.acquire().await
    });
    store.wait_for_waiter("k").await;
    assert_eq!(store.history().last().unwrap().machine, "b");
    store.advance(secs(20)).await;
    assert!(!waiting.is_finished());
    drop(guard);
    store.advance(secs(1)).await;
    assert!(waiting.is_finished());
    store.assert_held_by("k", "b");
}

#[tokio::test]
async fn lease_is_lost_when_renewals_are_not_answered() {
    let store = TestStore::new();
    let guard = store.client().lock("k").ttl(secs(10)).acquire().await.unwrap();
    store.inject(Fault::command_lost().during(Operation::Renew).always());
    store.advance(secs(9)).await;
    assert!(guard.is_held());
    store.advance(secs(1)).await;
    assert!(!guard.is_held());
    assert_eq!(guard.lost().await, LossReason::Unreachable);
}

/// A future that is not polled during `advance` does not stop the clock.
#[tokio::test]
async fn future_that_is_not_polled_does_not_block() {
    let store = TestStore::new();
    let elsewhere = store.hold("k");
    let lock = store.client().lock("k").wait(secs(60));
    let mut waiting = std::pin::pin!(lock.acquire());
    assert!(futures_util::poll!(&mut waiting).is_pending());
    store.advance(secs(5)).await;
    drop(elsewhere);
    assert!(waiting.await.unwrap().is_held());
}

#[tokio::test]
async fn runs_with_one_seed_are_equal() {
    async fn run(seed: u64) -> (Vec<u8>, String) {
        let store = TestStore::with_seed(seed);
        let guard = store.client().lock("k").acquire().await.unwrap();
        let waiters: Vec<_> = ["b", "c", "d"]
            .map(|machine| store.machine(machine).lock("k").wait(secs(5)))
            .into_iter()
            .map(|lock| tokio::spawn(async move { lock.acquire().await.map(drop) }))
            .collect();
        store.advance(secs(4)).await;
        let token = guard.lease().token().as_bytes().to_vec();
        drop(guard);
        store.advance(secs(10)).await;
        assert!(waiters.iter().all(tokio::task::JoinHandle::is_finished));
        let history: Vec<_> = store.history().iter().map(ToString::to_string).collect();
        (token, history.join("\n"))
    }
    let first = run(7).await;
    for _ in 0..20 {
        assert_eq!(run(7).await, first);
    }
    assert_ne!(run(8).await.0, first.0);
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the clock is paused, and a sleep takes no time")]
async fn paused_tokio_time_drives_the_leases() {
    let store = TestStore::with_tokio_time();
    let began = time::Instant::now();
    let guard = store.client().lock("k").acquire().await.unwrap();
    let unrenewed = store.client().lock("l").ttl(secs(10)).renew(false).acquire().await.unwrap();
    time::sleep(secs(9)).await;
    assert!(guard.is_held() && unrenewed.is_held());
    time::sleep(secs(3600)).await;
    assert!(guard.is_held() && !unrenewed.is_held());
    let late = store.client().lock("m").ttl(secs(10)).renew(false).acquire().await.unwrap();
    assert!(late.remaining() > secs(9));

    let other = store.machine("b").lock("k").wait(secs(5)).acquire().await.unwrap_err();
    assert!(other.is_busy());
    store.advance(secs(10)).await;
    assert!(guard.is_held() && !late.is_held());
    assert_eq!([store.elapsed(), began.elapsed()].map(|time| time.as_secs()), [3624; 2]);
}

/// A detached lease is stamped by the clock of its `TestStore`, not by that of the process.
#[tokio::test]
async fn max_hold_runs_while_a_lease_is_detached() {
    let store = TestStore::new();
    let lock = store.client().lock("k").ttl(secs(30)).max_hold(secs(60));
    let detached = lock.acquire().await.unwrap().detach().unwrap();
    store.advance(secs(20)).await;
    let guard = store.machine("b").resume(detached).await.unwrap();
    store.advance(secs(39)).await;
    assert!(guard.is_held());
    store.advance(secs(1)).await;
    assert!(!guard.is_held());
}
