//! Starts the service of `src/`, and lets you try it without a server.
//!
//! Do not copy this file: in a real service, a forgotten variable would lose every credit.

#[path = "src/main.rs"]
mod service;

use anyhow::Result;
use tairlock::Client;

use self::service::{bank::Bank, log_in_background, record_metrics, serve};

fn main() -> Result<()> {
    if std::env::var_os("TAIRLOCK_URL").is_some() {
        return service::main();
    }
    let _flush = log_in_background();
    serve_from_memory()
}

#[tokio::main]
async fn serve_from_memory() -> Result<()> {
    tracing::warn!("TAIRLOCK_URL is not set: this instance keeps everything in its memory");
    let metrics = record_metrics()?;
    serve(Client::in_memory(), Bank(Client::in_memory()), metrics).await
}
