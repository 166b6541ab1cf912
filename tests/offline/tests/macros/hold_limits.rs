//! The options `max_hold`, `min_hold` and `fence`.

use std::time::Duration;

use tairlock::{Error, LossReason, distributed_lock, testing::TestStore};

use crate::{LockResult, blocking_client, client, is_locked, is_locked_blocking};

#[tokio::test]
async fn max_hold_cancels_stuck_body() {
    #[distributed_lock(key = "hold:max", ttl = "900ms", max_hold = "2s", using = store.client())]
    async fn body(store: &TestStore) -> LockResult {
        std::future::pending().await
    }
    let store = TestStore::new();
    let call = async { (body(&store).await.unwrap_err(), store.elapsed()) };
    let ((lost, elapsed), ()) = tokio::join!(call, store.advance(Duration::from_secs(3)));
    assert_eq!(elapsed, Duration::from_secs(2));
    assert!(matches!(lost, Error::Lost { reason: LossReason::MaxHold, .. }), "{lost}");
}

#[tokio::test]
async fn min_hold_retains_key_after_body() {
    #[distributed_lock(key = "hold:min", min_hold = Duration::from_secs(30), using = client())]
    async fn body() -> LockResult {
        Ok(())
    }
    body().await.unwrap();
    assert!(is_locked("hold:min").await);
    #[distributed_lock(key = "hold:min", min_hold = 30, on_busy = skip, using = blocking_client(), or_else = |error| panic!("{error}"))]
    fn job() -> Option<()> {
        Some(())
    }
    assert_eq!((job(), job()), (Some(()), None));
    assert!(is_locked_blocking("hold:min"));
}

#[tokio::test]
async fn fence_increases_per_grant() {
    #[distributed_lock(key = "hold:fence", fence = true, lease = lease, using = client())]
    async fn body() -> LockResult<Option<u64>> {
        Ok(lease.fence())
    }
    let (first, second) = (body().await.unwrap(), body().await.unwrap());
    assert!(first.is_some() && first < second);
}
