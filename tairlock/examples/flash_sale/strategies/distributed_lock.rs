//! The strategy with a lock: the same code, for one buyer at a time, in this process and in all others.

use tairlock::distributed_lock;

use super::{Sale, SaleFuture, Strategy, read_then_write};
use crate::shop::Shop;

pub(super) struct Locked;

impl Strategy for Locked {
    fn name(&self) -> &'static str {
        "distributed_lock"
    }

    fn is_safe(&self) -> bool {
        true
    }

    fn sell<'a>(&'a self, shop: &'a Shop) -> SaleFuture<'a> {
        Box::pin(sell(shop, &shop.sku))
    }
}

#[distributed_lock(key = "sale:{sku}", wait = 60)]
async fn sell(shop: &Shop, sku: &str) -> anyhow::Result<Sale> {
    let _held = shop.count_lock_holder(); // for the report after Ctrl-C
    read_then_write::sell(shop).await
}
