//! The return types of a function whose call may be skipped.

use tairlock::{Error, distributed_lock};

#[distributed_lock(key = "a", on_busy = skip)]
async fn number() -> Result<u64, Error> {
    Ok(1)
}

#[distributed_lock(key = "a", on_busy = skip)]
fn plain_number() -> u64 {
    1
}

#[distributed_lock(key = "a", on_busy = skip, or_else = |_| 0)]
async fn with_or_else() -> u64 {
    1
}

#[distributed_lock(key = "a", on_busy = skip)]
async fn foreign_error() -> Result<Option<u64>, std::num::ParseIntError> {
    Ok(None)
}

#[distributed_lock(key = "a", on_busy = skip)]
async fn outage_like_a_success() {}

#[distributed_lock(key = "a", on_busy = skip)]
fn outage_like_a_busy_lock() -> Option<u64> {
    Some(1)
}

#[distributed_lock(key = "a", on_busy = skip, or_else = |error| eprintln!("{error}"))]
async fn outage_is_handled() {}

fn main() {}
