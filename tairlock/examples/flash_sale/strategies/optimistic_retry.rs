//! The strategy by versions: no buyer waits, and one that was too late retries on the current stock.

use std::time::Duration;

use tairlock::{After, Client, Versioned, optimistic_retry};

use super::{PAYMENT, Sale, SaleFuture, Strategy};
use crate::shop::Shop;

/// The expiry of the stock on a server, for when the example is killed.
const EXPIRY: Duration = Duration::from_secs(3_600);

pub(super) struct Retried;

impl Strategy for Retried {
    fn name(&self) -> &'static str {
        "optimistic_retry"
    }

    fn is_safe(&self) -> bool {
        true
    }

    fn is_versioned(&self) -> bool {
        true
    }

    fn sell<'a>(&'a self, shop: &'a Shop) -> SaleFuture<'a> {
        Box::pin(sell(&shop.sku))
    }
}

#[optimistic_retry(key = "versioned:{sku}", expire = EXPIRY, after = change, max_attempts = 10_000, timeout = 60)]
async fn sell(#[value] stock: &mut u64, sku: &str) -> anyhow::Result<Sale> {
    let Some(left) = stock.checked_sub(1) else { return Ok(Sale::SoldOut) };
    tokio::time::sleep(PAYMENT).await;
    *stock = left;
    Ok(Sale::Confirmed { left })
}

/// Returns the stock of this strategy.
pub(crate) fn stock(client: &Client, sku: &str) -> Versioned<u64> {
    client.versioned(format!("versioned:{sku}")).expire(After::Change(EXPIRY))
}
