//! Several values need a list with a key for each.

use tairlock::{Error, optimistic_retry};

#[optimistic_retry(keys = ["a", "b", "c"])]
async fn too_many(#[value] a: &mut u64, #[value] b: &mut u64) -> Result<u64, Error> {
    Ok(*a + *b)
}

#[optimistic_retry(keys = names)]
async fn no_list(#[value] a: &mut u64, names: &[&str]) -> Result<u64, Error> {
    Ok(*a)
}

#[optimistic_retry(key = "a", keys = ["b"])]
async fn both(#[value] a: &mut u64, #[value] b: &mut u64) -> Result<u64, Error> {
    Ok(*a + *b)
}

#[optimistic_retry(guard = lease)]
async fn nothing_to_guard(lease: &tairlock::Lease) -> Result<(), Error> {
    Ok(())
}

fn main() {}
