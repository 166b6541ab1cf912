//! Re-entrancy: a body that acquires a lock that it already holds.

use std::{sync::Arc, time::Duration};

use tairlock::{Client, Error, ReleaseOutcome, distributed_lock};
use tokio::sync::Notify;

use crate::{LockResult, client, is_locked};

#[distributed_lock(key = "r:{key}", using = client())]
async fn inner(key: &str) -> LockResult<u8> {
    tokio::task::yield_now().await;
    Ok(1)
}

#[tokio::test]
async fn nested_acquire_fails_at_once() {
    #[distributed_lock(key = "r:{key}", using = client())]
    async fn outer(key: &str) -> LockResult<(Error, Error, bool)> {
        tokio::task::yield_now().await;
        let began = std::time::Instant::now();
        let nested = inner(key).await.unwrap_err();
        let explicit = client().lock(format!("r:{key}")).acquire().await.unwrap_err();
        assert!(began.elapsed() < tairlock_core::options::DEFAULT_WAIT, "it waited for itself");
        let tried = client().lock(format!("r:{key}")).try_acquire().await?;
        Ok((nested, explicit, tried.is_none()))
    }
    let (nested, explicit, is_not_acquired) = outer("o55").await.unwrap();
    for error in [nested, explicit] {
        assert!(matches!(&error, Error::WouldDeadlock { key } if key.as_bytes() == b"r:o55"));
        assert!(!error.is_busy() && error.to_string().contains("reentrant = true"));
    }
    assert!(is_not_acquired && !is_locked("r:o55").await);
}

#[test]
fn nested_blocking_acquire_fails_at_once() {
    use crate::{blocking_client as client, is_locked_blocking};
    #[distributed_lock(key = "r:o55", using = client())]
    fn inner() -> LockResult {
        Ok(())
    }
    #[distributed_lock(key = "r:o55", using = client())]
    fn outer() -> LockResult<Error> {
        assert!(matches!(client().lock("r:o55").acquire(), Err(Error::WouldDeadlock { .. })));
        assert!(client().lock("r:o55").try_acquire()?.is_none());
        Ok(inner().unwrap_err())
    }
    assert!(matches!(outer(), Ok(Error::WouldDeadlock { .. })));
    assert!(!is_locked_blocking("r:o55"));
}

#[tokio::test]
async fn reentrant_call_shares_lease_of_outer_call() {
    #[distributed_lock(key = "r:shared", reentrant = true, lease = lease, using = client())]
    async fn inner() -> LockResult<tairlock::Lease> {
        tokio::task::yield_now().await;
        Ok(lease)
    }
    #[distributed_lock(key = "r:shared", lease = lease, using = client())]
    async fn outer() -> LockResult<tairlock::Lease> {
        let shared = inner().await?;
        assert_eq!((shared.token(), shared.fence()), (lease.token(), lease.fence()));
        let guard = client().lock("r:shared").reentrant(true).acquire().await?;
        assert_eq!(guard.lease().token(), lease.token());
        assert_eq!(guard.release().await?, ReleaseOutcome::StillHeld);
        drop(client().lock("r:shared").reentrant(true).try_acquire().await?.unwrap());
        assert!(lease.is_held() && is_locked("r:shared").await);
        Ok(lease)
    }
    let lease = outer().await.unwrap();
    assert!(!lease.is_held() && !is_locked("r:shared").await);
    assert_ne!(inner().await.unwrap().token(), lease.token(), "on its own it takes the lock");
}

#[test]
fn reentrant_blocking_call_shares_lease() {
    use crate::{blocking_client as client, is_locked_blocking};
    #[distributed_lock(key = "r:shared:{n}", reentrant = true, lease = lease, using = client())]
    fn inner(n: u8) -> LockResult<tairlock::Token> {
        Ok(lease.token().clone())
    }
    #[distributed_lock(key = "r:shared:{n}", lease = lease, using = client())]
    fn outer(n: u8) -> LockResult<bool> {
        let same = inner(n)? == *lease.token();
        let guard = client().lock(format!("r:shared:{n}")).reentrant(true).acquire()?;
        Ok(same && guard.release()? == ReleaseOutcome::StillHeld && lease.is_held())
    }
    assert!(outer(1).unwrap() && !is_locked_blocking("r:shared:1"));
}

#[tokio::test]
async fn shared_guard_is_not_held_after_outer_call() {
    #[distributed_lock(key = "r:outlives", using = client())]
    async fn outer() -> LockResult<tairlock::LockGuard> {
        client().lock("r:outlives").reentrant(true).acquire().await
    }
    let guard = outer().await.unwrap();
    assert!(!guard.is_held() && !is_locked("r:outlives").await);
    let _next = client().lock("r:outlives").acquire().await.unwrap();
    assert_eq!(guard.release().await.unwrap(), ReleaseOutcome::Expired);
    assert!(is_locked("r:outlives").await, "it released the lock of another holder");
}

#[tokio::test]
async fn klock_starter_26_nested_calls_release_both_locks() {
    #[distributed_lock(key = "r:outer:{id}", using = client())]
    async fn outer(id: u8) -> LockResult<bool> {
        let nested = inner(&format!("inner:{id}")).await?;
        Ok(nested == 1 && is_locked(&format!("r:outer:{id}")).await)
    }
    assert!(outer(1).await.unwrap());
    assert!(!is_locked("r:outer:1").await && !is_locked("r:inner:1").await);

    use crate::{blocking_client, is_locked_blocking};
    #[distributed_lock(key = "r:26:b", using = blocking_client())]
    fn second() -> LockResult {
        Ok(())
    }
    #[distributed_lock(key = "r:26:a", using = blocking_client())]
    fn first() -> LockResult {
        second()?;
        assert!(is_locked_blocking("r:26:a"));
        second()
    }
    first().unwrap();
    assert!(!is_locked_blocking("r:26:a") && !is_locked_blocking("r:26:b"));
}

#[tokio::test]
async fn joined_futures_wait_for_each_other() {
    let (a, b, c) = tokio::join!(inner("join"), inner("join"), inner("join"));
    assert_eq!((a.unwrap(), b.unwrap(), c.unwrap()), (1, 1, 1));
    // The same inside a body that holds another key.
    #[distributed_lock(key = "r:around", using = client())]
    async fn around() -> LockResult<u8> {
        let (a, b) = tokio::join!(inner("join"), inner("join"));
        Ok(a? + b?)
    }
    assert_eq!(around().await.unwrap(), 2);
}

#[tokio::test]
async fn spawned_task_is_not_reentrant() {
    struct Spawned(tokio::task::JoinHandle<LockResult<u8>>);
    #[distributed_lock(key = "r:spawn", using = client())]
    async fn outer() -> LockResult<Spawned> {
        let waits = Arc::new(Notify::new());
        let started = Arc::clone(&waits);
        let task = tokio::spawn(async move {
            started.notify_one();
            inner("spawn").await
        });
        waits.notified().await;
        tokio::task::yield_now().await;
        assert!(!task.is_finished(), "it waits for the lock");
        Ok(Spawned(task))
    }
    assert_eq!(outer().await.unwrap().0.await.unwrap().unwrap(), 1);
}

#[tokio::test]
async fn other_client_is_not_reentrant() {
    #[distributed_lock(key = "r:other", using = client())]
    async fn outer(other: &Client) -> LockResult<bool> {
        Ok(other.lock("r:other").acquire().await?.is_held())
    }
    assert!(outer(&Client::in_memory()).await.unwrap());
}

#[tokio::test]
async fn lost_lock_can_be_acquired_in_same_body() {
    #[distributed_lock(
        key = "r:lost", ttl = "40ms", renew = false, on_lost = finish, lease = lease, using = client()
    )]
    async fn outer() -> LockResult<bool> {
        lease.lost().await;
        assert!(client().lock("r:lost").acquire().await.is_ok());
        Ok(true)
    }
    assert!(matches!(outer().await, Err(Error::Lost { .. })));
}

#[tokio::test]
async fn held_scope_ends_on_panic_and_cancellation() {
    #[distributed_lock(key = "r:ends", using = client())]
    async fn body(panics: bool) -> LockResult {
        tokio::task::yield_now().await;
        assert!(!panics, "a requested panic");
        std::future::pending().await
    }
    // Polled on this very thread.
    let panicked = std::panic::AssertUnwindSafe(body(true));
    let caught = catch_panic(panicked).await;
    assert!(caught.is_err());
    assert!(client().lock("r:ends").acquire().await.is_ok());
    _ = tokio::time::timeout(Duration::from_millis(30), body(false)).await.unwrap_err();
    assert!(client().lock("r:ends").acquire().await.is_ok());
}

/// Polls `future` and catches its panics.
async fn catch_panic<F: Future>(future: F) -> std::thread::Result<F::Output> {
    let mut future = std::pin::pin!(future);
    std::future::poll_fn(|cx| {
        let poll = || future.as_mut().poll(cx);
        match std::panic::catch_unwind(std::panic::AssertUnwindSafe(poll)) {
            Ok(poll) => poll.map(Ok),
            Err(panic) => std::task::Poll::Ready(Err(panic)),
        }
    })
    .await
}

#[track_caller]
fn assert_lacks(error: &Error, wanted: &str) {
    use tairlock::ConfigError::WeakerLease;
    assert!(
        matches!(error, Error::Config(WeakerLease { option, .. }) if *option == wanted),
        "{error}"
    );
}

#[tokio::test]
async fn shared_lease_has_what_the_call_asks_for() {
    #[distributed_lock(key = "r:weak", using = client(), reentrant = true, fence = true, lease = lease)]
    async fn fenced() -> LockResult<u64> {
        Ok(lease.fence().expect("the attribute requests a fence"))
    }
    #[distributed_lock(key = "r:weak", using = client())]
    async fn without_fence() -> LockResult {
        assert_lacks(&fenced().await.unwrap_err(), "fence");
        let confirmed =
            client().lock("r:weak").reentrant(true).confirm(tairlock::Confirm::replicas(1));
        assert_lacks(&confirmed.try_acquire().await.unwrap_err(), "confirm");
        Ok(())
    }
    #[distributed_lock(key = "r:weak", using = client(), fence = true, lease = lease)]
    async fn with_fence() -> LockResult {
        assert_eq!(Some(fenced().await?), lease.fence());
        Ok(())
    }
    without_fence().await.unwrap();
    with_fence().await.unwrap();
}

#[test]
fn shared_blocking_lease_has_what_the_call_asks_for() {
    use crate::blocking_client as client;
    #[distributed_lock(key = "r:weak", using = client(), reentrant = true, fence = true, lease = lease)]
    fn fenced() -> LockResult<u64> {
        Ok(lease.fence().expect("the attribute requests a fence"))
    }
    #[distributed_lock(key = "r:weak", using = client())]
    fn without_fence() -> LockResult {
        assert_lacks(&fenced().unwrap_err(), "fence");
        let confirmed =
            client().lock("r:weak").reentrant(true).confirm(tairlock::Confirm::replicas(1));
        assert_lacks(&confirmed.try_acquire().unwrap_err(), "confirm");
        Ok(())
    }
    #[distributed_lock(key = "r:weak", using = client(), fence = true, lease = lease)]
    fn with_fence() -> LockResult {
        assert_eq!(Some(fenced()?), lease.fence());
        Ok(())
    }
    without_fence().unwrap();
    with_fence().unwrap();
}
