//! Updates of versioned values on the virtual clock.

mod confirm;
mod inheritance;
#[path = "../../../src/jobs.rs"]
mod jobs;
mod lost_writes;
mod own_options;
mod slots;
mod turns;

use std::time::Duration;

use tairlock::testing::TestStore;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the number that the store has at `key`.
async fn stored(store: &TestStore, key: &str) -> Option<i64> {
    let value = store.machine("reader").versioned::<i64>(key);
    store.run(value.read()).await.unwrap().map(|snapshot| snapshot.value)
}
