//! The table of ordinary programs: short ones, as users write them, with the fewest options.
//!
//! Each test is a row, and [each ordinary event](super::ordinary) a column. A cell is right, or
//! counts the errors with which callers have given up. A new rule or default may make no cell worse.
//! Blocking programs are in `tests/tests/deployments/ordinary.rs`.

mod expiry;
mod locks;
mod runs;
mod values;
mod workers;

use super::ordinary::{Fleet, outside};

/// Enters the jobs that the value at `key` lists as the program's effects.
async fn enter_list(fleet: &Fleet, key: &str) {
    let list = fleet.store.client().versioned::<Vec<u64>>(key).read().await.unwrap();
    list.into_iter().flat_map(|it| it.value).for_each(outside::record);
}
