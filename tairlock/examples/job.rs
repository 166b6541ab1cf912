//! `#[run_once]`: the first caller does the job, and the other callers get its result.
#![allow(clippy::print_stdout, reason = "an example prints what it does")]

use std::time::Duration;

use anyhow::Result;
use tairlock::{Client, run_once};

// An export may be repeated after an `Err`. A mail would need `on_error = unknown`.
#[run_once(key = "export:{day}", keep = "7d", on_error = retry)]
async fn export_orders(day: u64) -> Result<String> {
    println!("exporting the orders of day {day}");
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(format!("orders-{day}.csv"))
}

#[tokio::main]
async fn main() -> Result<()> {
    tairlock::set_default(Client::in_memory())?; // or Client::from_env().await?

    let (first, second) = tokio::join!(export_orders(7), export_orders(7));
    println!("two callers at once get {} and {}", first?, second?);
    println!("a later caller gets {}", export_orders(7).await?);
    println!("another day gets {}", export_orders(8).await?);
    Ok(())
}
