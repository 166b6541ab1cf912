//! `#[optimistic_retry]`: twelve buyers race for ten items, and no item is sold twice.
#![allow(clippy::print_stdout, reason = "an example prints what it does")]

use anyhow::{Context, Result};
use tairlock::{Client, optimistic_retry};

// After a conflict, the body runs again on the new value. So it changes nothing but `left`.
#[optimistic_retry(key = "stock:{sku}", default = 10)]
async fn reserve(#[value] left: &mut u32, sku: &str) -> Result<u32> {
    *left = left.checked_sub(1).context("sold out")?;
    Ok(*left)
}

#[tokio::main]
async fn main() -> Result<()> {
    tairlock::set_default(Client::in_memory())?; // or Client::from_env().await?

    let buyers: Vec<_> = (0..12).map(|_| tokio::spawn(reserve("tea"))).collect();
    for buyer in buyers {
        match buyer.await? {
            Ok(left) => println!("reserved, {left} left"),
            Err(error) => println!("{error}"),
        }
    }
    Ok(())
}
