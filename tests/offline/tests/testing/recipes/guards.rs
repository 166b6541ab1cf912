//! Guards that outlive their caller, from `docs/guide/locks.md`.

use anyhow::Result;
use tairlock::testing::TestStore;
use tokio::time::timeout;

use super::pass;
use crate::secs;

#[tokio::test(start_paused = true)]
async fn guard_that_moves_into_its_work_outlives_a_timeout() -> Result<()> {
    let store = TestStore::with_tokio_time();
    let guard = store.client().lock("k").acquire().await?;
    let work = tokio::spawn(async move {
        pass(secs(30)).await;
        drop(guard);
    });
    timeout(secs(1), work).await.unwrap_err();
    pass(secs(20)).await;
    store.assert_held("k");
    pass(secs(10)).await;
    store.assert_released("k");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_an_extended_lease_survives_a_long_journey() -> Result<()> {
    let store = TestStore::with_tokio_time();
    for is_extended in [false, true] {
        let guard = store.client().lock("k").acquire().await?;
        if is_extended {
            guard.extend(secs(60)).await?;
        }
        let text = guard.detach()?.to_secret();
        pass(secs(40)).await;
        assert_eq!(store.machine("b").resume(text.parse()?).await.is_ok(), is_extended);
    }
    Ok(())
}
