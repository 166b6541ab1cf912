//! A web service that charges a card to top up a wallet. `docs/tutorial/payment.md` explains it.
#![allow(clippy::disallowed_methods, reason = "a service's timers may sleep")]

pub(crate) mod bank;
mod isolate;
mod recovery;
mod requests;
mod routes;
mod wallets;

use std::{env, time::Duration};

use anyhow::{Context, Result, ensure};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tairlock::Client;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio::{net::TcpListener, sync::oneshot};
use tracing_appender::non_blocking::WorkerGuard;

use self::{bank::Bank, recovery::Recovery, routes::routes, wallets::Wallets};

pub(crate) fn main() -> Result<()> {
    let _flush = log_in_background();
    serve_from_env()
}

/// Installs a logger that never blocks, because the thread that renews locks logs too.
///
/// Keep the guard until the runtime has ended. tairlock warns of the work that this end cuts off.
pub(crate) fn log_in_background() -> Flush {
    let (log, guard) = tracing_appender::non_blocking(std::io::stdout());
    tracing_subscriber::fmt().with_writer(log).init();
    Flush(Some(guard))
}

/// Waits up to 2 s for the last lines. The guard alone can wait forever if nobody reads the log.
pub(crate) struct Flush(Option<WorkerGuard>);

impl Drop for Flush {
    fn drop(&mut self) {
        let guard = self.0.take();
        let (done, flushed) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || drop((guard, done)));
        _ = flushed.recv_timeout(Duration::from_secs(2));
    }
}

#[tokio::main]
async fn serve_from_env() -> Result<()> {
    let metrics = record_metrics()?;
    serve(Client::builder().env().build_lazy()?, Bank::from_env()?, metrics).await
}

/// Answers requests and runs the sweep, until SIGTERM or Ctrl-C.
pub(crate) async fn serve(client: Client, bank: Bank, metrics: PrometheusHandle) -> Result<()> {
    let wallets = Wallets::new(client.clone(), bank);
    let mut sigterm = signal(SignalKind::terminate())?;

    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3001".to_owned());
    let listener = TcpListener::bind(&address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}; set LISTEN"))?;
    tracing::info!("listening on {}", listener.local_addr()?);
    let (stop, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, routes(wallets.clone(), metrics))
        .with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());
    let sweeps = tokio::spawn(sweep_each_minute(Recovery { wallets }));

    tokio::select! {
        _ = sigterm.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    // The retries that have begun go on, and `shutdown` waits for them. tairlock warns that they
    // lack the sweep's lock, which is harmless here, because each payment has a lock of its own.
    sweeps.abort();
    drop(stop);
    _ = timeout(Duration::from_secs(10), server).await;
    let is_clean = client.shutdown(Duration::from_secs(15)).await;
    ensure!(is_clean, "some payments are left to the next sweep");
    Ok(())
}

/// Without a recorder, the counter of overdue payments reaches no alert.
///
/// Call this before the first client is built, which describes its metrics to the recorder.
pub(crate) fn record_metrics() -> Result<PrometheusHandle> {
    let buckets = [0.01, 0.1, 1.0, 10.0];
    let metrics = PrometheusBuilder::new().set_buckets(&buckets)?.install_recorder()?;
    let upkeep = metrics.clone();
    // The recorder would otherwise keep each sample until somebody scrapes it.
    tokio::spawn(async move {
        loop {
            sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    Ok(metrics)
}

async fn sweep_each_minute(recovery: Recovery) {
    loop {
        if let Err(error) = recovery.sweep().await {
            tracing::warn!("the sweep has failed: {error:#}");
        }
        sleep(Duration::from_secs(60)).await;
    }
}
