use std::time::Duration;

use tairlock::{Client, Error, Expiry, optimistic_retry};

const HOLD: Duration = Duration::from_secs(300);

#[optimistic_retry(key = "a", expire = "5m")]
async fn duration(#[value] a: &mut u64) -> Result<u64, Error> {
    Ok(*a)
}

#[optimistic_retry(keys = ["a", "b"], expire = keep)]
async fn own(#[value] a: &mut u64, #[value(expire = persist)] b: &mut u64) -> Result<u64, Error> {
    Ok(*a + *b)
}

#[optimistic_retry(key = "a", expire = HOLD)]
async fn constant(#[value] a: &mut u64) -> Result<u64, Error> {
    Ok(*a)
}

#[optimistic_retry(key = "a", expire = keep, after = access)]
async fn needless(#[value] a: &mut u64) -> Result<u64, Error> {
    Ok(*a)
}

#[optimistic_retry(key = "a", expire = HOLD, after = write)]
async fn unknown(#[value] a: &mut u64) -> Result<u64, Error> {
    Ok(*a)
}

fn by_hand(client: &Client) {
    let _ = client.versioned::<u64>("a").expire(Expiry::Keep);
    let _ = client.versioned::<u64>("a").expire(Expiry::After(HOLD));
    let _ = client.versioned::<u64>("a").expire(Expiry::Persist);
}

fn main() {}
