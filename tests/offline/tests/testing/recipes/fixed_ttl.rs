//! A lock of 60 s without renewals, from the table for rslock in `docs/guide/migration.md`.

use tairlock::{Lock, testing::TestStore};

use super::pass;
use crate::secs;

const PAGE: &str = include_str!("../../../../../docs/guide/migration.md");

/// Asserts that a lock with the table's `max_hold` and with `options` keeps a rival out that long.
async fn assert_lasts(seconds: u64, options: impl FnOnce(Lock) -> Lock) {
    let store = TestStore::with_tokio_time();
    let lock = options(store.client().lock("job").max_hold(secs(60)));
    let _guard = lock.acquire().await.unwrap();
    let rival = store.machine("rival").lock("job");
    pass(secs(seconds - 1)).await;
    assert!(rival.try_acquire().await.unwrap().is_none(), "the lock has ended early");
    pass(secs(2)).await;
    assert!(rival.try_acquire().await.unwrap().is_some(), "the lock has not ended");
}

#[tokio::test(start_paused = true)]
async fn unrenewed_lock_with_its_own_ttl_lasts_as_long_as_the_old_lock() {
    let ttl = secs(60);
    assert_lasts(60, |lock| lock.ttl(ttl).renew(false)).await;
    // `cargo tidy` compares only blocks of code, and this recipe is in a table.
    assert!(PAGE.contains("`.ttl(ttl).renew(false)`"));
}
