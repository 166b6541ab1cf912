//! The exact times at which calls return. The tests on servers assert only that they do.

use std::time::Duration;

use tairlock::{
    BackendErrorKind, Error, Lock, LossReason, ReleaseOutcome, WaitMode,
    testing::{Fault, TestStore},
};

use crate::secs;

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Lets a caller wait for `lock`, runs `free` between two of its refreshes, and returns the time from then until its grant.
async fn hand_over(store: &TestStore, lock: Lock, free: impl AsyncFnOnce()) -> Duration {
    let waiter = tokio::spawn(async move { lock.wait(secs(600)).acquire().await });
    store.advance(millis(2_300)).await;
    assert!(!waiter.is_finished());
    let freed = store.elapsed();
    free().await;
    store.advance(Duration::ZERO).await;
    while !waiter.is_finished() {
        store.advance(millis(1)).await;
    }
    assert!(waiter.await.unwrap().unwrap().is_held());
    store.elapsed() - freed
}

#[tokio::test]
async fn waiter_is_served_at_the_moment_of_a_release() {
    for (has_fence, is_forced) in [(false, false), (true, false), (false, true), (true, true)] {
        let store = TestStore::new();
        let lock = |machine| store.machine(machine).lock("k").ttl(secs(600)).fence(has_fence);
        let mut guard = Some(lock("holder").acquire().await.unwrap());
        let free = async || match is_forced {
            true => drop(store.client().force_release("k").await.unwrap()),
            false => drop(guard.take()),
        };
        assert_eq!(hand_over(&store, lock("waiter"), free).await, Duration::ZERO);
    }
}

#[tokio::test]
async fn polling_waiter_is_served_within_its_longest_pause() {
    let store = TestStore::with_seed(1);
    let guard = store.client().lock("k").acquire().await.unwrap();
    let waiter = store.machine_with("waiter", |it| it.wait_mode(WaitMode::Poll));
    let took = hand_over(&store, waiter.lock("k"), async || drop(guard)).await;
    assert!((millis(1)..=millis(100)).contains(&took), "{took:?}");
}

#[tokio::test]
async fn waiter_is_served_when_the_key_of_a_dead_holder_expires() {
    let store = TestStore::new();
    let guard = store.client().lock("k").ttl(millis(2_700)).acquire().await.unwrap();
    _ = guard.detach().unwrap();
    hand_over(&store, store.machine("waiter").lock("k"), async || ()).await;
    assert_eq!(store.elapsed(), millis(2_702));
}

#[tokio::test]
async fn early_release_returns_at_once_and_the_waiter_is_served_at_min_hold() {
    let store = TestStore::new();
    let guard = store.client().lock("k").min_hold(millis(2_700)).acquire().await.unwrap();
    let release = async || {
        let outcome = guard.release().await.unwrap();
        assert_eq!(outcome, ReleaseOutcome::Retained { remaining: millis(400) });
    };
    hand_over(&store, store.machine("waiter").lock("k"), release).await;
    assert_eq!(store.elapsed(), millis(2_702));
}

#[tokio::test]
async fn idle_waiter_asks_once_a_second() {
    let store = TestStore::new();
    let _guard = store.client().lock("k").ttl(secs(600)).acquire().await.unwrap();
    let lock = store.machine("waiter").lock("k").wait(secs(600));
    let _waiter = tokio::spawn(async move { lock.acquire().await });
    store.advance(millis(1_500)).await;
    let before = store.history().len();
    store.advance(secs(60)).await;
    assert_eq!(store.history().len() - before, 60);
}

#[tokio::test]
async fn acquire_during_an_outage_fails_at_the_end_of_its_wait() {
    let store = TestStore::new();
    store.inject(Fault::refused(BackendErrorKind::Unreachable).always());
    let lock = store.client().lock("k").wait(millis(500));
    let error = store.run(lock.acquire()).await.unwrap_err();
    assert!(matches!(error, Error::Backend { .. }), "{error}");
    assert_eq!(store.elapsed(), millis(500));
}

/// The margin for the drift of clocks is a hundredth of the TTL, and 2 ms.
#[tokio::test]
async fn lease_is_lost_during_an_outage_before_its_key_expires() {
    let store = TestStore::new();
    let guard = store.client().lock("k").ttl(millis(900)).acquire().await.unwrap();
    store.inject(Fault::disconnected().always());
    assert_eq!(store.run(guard.lost()).await, LossReason::Unreachable);
    assert_eq!(store.elapsed(), millis(889));
}

/// After a day, the key of the fence is renewed too. It was then taken for a held lock.
#[tokio::test]
async fn term_of_more_than_a_day_leaves_no_held_lock() {
    let store = TestStore::new();
    let election = store.client().election("scheduler").ttl(secs(3_600));
    let term = store.run(election.campaign()).await.unwrap();
    store.advance(secs(25 * 3_600)).await;
    assert_eq!(store.run(term.resign()).await.unwrap(), ReleaseOutcome::Released);
    store.assert_all_released();
    assert!(store.history().iter().all(|entry| entry.key.as_bytes() == b"scheduler"));
}
