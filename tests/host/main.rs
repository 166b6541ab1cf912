//! A program with its own TLS, exporter and error type, which adds tairlock.
//!
//! `tests/packages` creates its project by these commands:
//!
//! ```sh
//! cargo add --path ../tairlock/tairlock --features rustls-no-provider,metrics-025
//! cargo add tokio --features macros,rt-multi-thread
//! cargo add rustls thiserror
//! cargo add metrics-exporter-prometheus@0.19 --no-default-features
//! ```
#![deny(warnings)]

use std::{
    error::Error,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use metrics_exporter_prometheus::PrometheusBuilder;
use rustls::{NamedGroup, crypto::CryptoProvider};
use tairlock::{Client, distributed_lock, optimistic_retry};

#[derive(Debug, thiserror::Error)]
enum HostError {
    #[error("the store has failed")]
    Store(#[from] tairlock::Error),
}

#[distributed_lock(key = "host:counter", using = client)]
async fn visit(client: &Client) -> Result<u32, HostError> {
    count(client, &AtomicBool::new(true)).await
}

/// Adds one to the visits. The first attempt meets a conflict.
#[optimistic_retry]
async fn count(client: &Client, is_first: &AtomicBool) -> Result<u32, HostError> {
    let visits = client.versioned::<u32>("host:visits");
    let read = visits.read().await?;
    let before = read.as_ref().map_or(0, |it| it.value);
    if is_first.swap(false, Ordering::Relaxed) {
        let rival = visits.clone();
        tokio::spawn(async move { rival.overwrite(&before).await }).await.expect("no panic")?;
    }
    match read {
        Some(read) => visits.compare_and_set(&(before + 1), read.version).await?,
        None => visits.create(&1).await?,
    };
    Ok(before + 1)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let exporter = PrometheusBuilder::new().install_recorder()?;
    let _plain = Client::builder()
        .url(std::env::var("TAIRLOCK_URL")?.replace("rediss", "redis"))
        .build_lazy()?;
    assert!(CryptoProvider::get_default().is_none(), "a client without TLS chooses no provider");

    let client = Client::from_env().await?;
    let _guard = client.lock("host:main").ttl(Duration::from_secs(600)).acquire().await?;
    println!("visits: {}", visit(&client).await?);

    // This panics if two providers are compiled in, and none is installed.
    #[allow(deprecated)]
    let own = rustls::ClientConfig::builder();
    let mut groups = own.crypto_provider().kx_groups.iter();
    assert!(
        groups.any(|it| it.name() == NamedGroup::X25519MLKEM768),
        "the provider is the default"
    );
    let scrape = exporter.render();
    assert!(scrape.contains("# HELP tairlock_acquires_total"), "{scrape}");
    Ok(())
}
