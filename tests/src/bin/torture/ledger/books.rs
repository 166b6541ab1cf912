//! The shop's own books: a debit in a shared value beside a reservation, composed in the ways that bodies really compose them.

use std::time::Duration;

use tairlock::{Client, Confirm, Error, distributed_lock, optimistic_retry};

/// The number of accounts. They are few, so that debits conflict and share writes.
const ACCOUNTS: u64 = 16;

fn account(payment: u64) -> String {
    format!("account-{}", payment % ACCOUNTS)
}

/// Debits the `payment`, and reserves its goods. Some attempts fail at any point of the debit.
pub(super) async fn book(client: &Client, payment: u64, attempt: u64) -> Result<(), Error> {
    let (debit, reserve) = (debit(client, payment), reserve(client, payment, attempt));
    match attempt / 13 % 4 {
        0 => tokio::try_join!(debit, reserve).map(drop),
        1 => tokio::try_join!(reserve, debit).map(drop),
        2 => {
            let (reserved, debited) = tokio::join!(reserve, debit);
            reserved.and(debited)
        }
        _ => {
            let limit = if is_failing(attempt) { attempt % 4 } else { 10_000 };
            // The error is the body's own.
            tokio::time::timeout(Duration::from_millis(limit), debit)
                .await
                .unwrap_or(Err(Error::Closed))
        }
    }
}

/// As [`book`], where a failed reservation precedes the debit.
pub(super) fn book_blocking(
    client: &tairlock_sync::Client,
    payment: u64,
    attempt: u64,
) -> Result<(), Error> {
    let sold_out = client.versioned::<u32>("sold out");
    let reserved = if is_failing(attempt) { sold_out.update(|_| Ok(())) } else { Ok(()) };
    let debits =
        client.versioned(account(payment)).default(Vec::new()).confirm(Confirm::replicas(1));
    reserved.and(debits.update(|debits| {
        debits.push(payment);
        Ok(())
    }))
}

/// Returns another number for `attempt`, with which it does not fail.
pub(super) const fn never_failing(attempt: u64) -> u64 {
    attempt * 13 + 1
}

const fn is_failing(attempt: u64) -> bool {
    attempt.is_multiple_of(13)
}

#[optimistic_retry(key = account(payment), default = Vec::new(), confirm = Confirm::replicas(1), using = client)]
async fn debit(#[value] debits: &mut Vec<u64>, client: &Client, payment: u64) -> Result<(), Error> {
    debits.push(payment);
    Ok(())
}

#[distributed_lock(key = "goods-{payment}", ttl = super::service::TTL, using = client)]
async fn reserve(client: &Client, payment: u64, attempt: u64) -> Result<(), Error> {
    if is_failing(attempt) {
        client.versioned::<u32>("sold out").update(|_| Ok::<_, Error>(())).await?;
    }
    Ok(())
}

/// Returns the payment of each debit that the server at `url` has.
pub(super) fn debits(url: &str) -> Result<Vec<u64>, Error> {
    let client = tairlock_sync::Client::builder().url(url);
    let client = client
        .connect_timeout(tairlock_tests::HANG_TIMEOUT)
        .response_timeout(tairlock_tests::HANG_TIMEOUT)
        .build()?;
    let mut all = Vec::new();
    for number in 0..ACCOUNTS {
        all.extend(
            client
                .versioned::<Vec<u64>>(account(number))
                .read()?
                .into_iter()
                .flat_map(|it| it.value),
        );
    }
    Ok(all)
}
