//! The shop as a process: its telemetry, its shutdown and its output.

use std::{
    io::Write as _,
    time::{Duration, Instant},
};

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use tairlock::Client;
use tokio::signal::unix::{SignalKind, signal};
use tracing_appender::non_blocking::WorkerGuard;

/// Logs to standard error without blocking, because the thread that renews locks logs too.
///
/// Keep the guard until the runtime has ended. tairlock warns of the work that this end cuts off.
#[must_use]
pub fn log_in_background() -> Flush {
    let (log, guard) = tracing_appender::non_blocking(std::io::stderr());
    tracing_subscriber::fmt().with_writer(log).init();
    Flush(Some(guard))
}

/// Waits up to 2 s for the last lines. The guard alone can wait forever if nobody reads the log.
#[derive(Debug)]
pub struct Flush(Option<WorkerGuard>);

impl Drop for Flush {
    fn drop(&mut self) {
        let guard = self.0.take();
        let (done, flushed) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || drop((guard, done)));
        _ = flushed.recv_timeout(Duration::from_secs(2));
    }
}

/// Records metrics for Prometheus.
///
/// Call it before the first client is created, because a client describes its metrics then.
///
/// # Errors
/// If another recorder is installed already.
pub fn record_metrics() -> Result<PrometheusHandle, BuildError> {
    let times = Matcher::Suffix("_seconds".into());
    let updates = Matcher::Prefix("tairlock_update_".into());
    let metrics = PrometheusBuilder::new()
        .set_buckets_for_metric(times, &[0.001, 0.005, 0.02, 0.1, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0])?
        .set_buckets_for_metric(updates, &[0.0, 1.0, 2.0, 4.0, 8.0, 16.0, 64.0])?
        .install_recorder()?;
    let upkeep = metrics.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    Ok(metrics)
}

/// Returns a future that resolves on Ctrl-C or SIGTERM.
///
/// # Errors
/// If the system refuses the signal handlers.
pub fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Waits for `requests`, and then for all other work under a lock, for `grace` in total. Then it closes the client.
///
/// A web server knows nothing of that other work: the scheduled job, and checkouts whose customers have disconnected.
pub async fn shut_down(client: &Client, grace: Duration, requests: impl Future<Output = ()>) {
    let began = Instant::now();
    _ = tokio::time::timeout(grace, requests).await;
    print_line(match client.shutdown(grace.saturating_sub(began.elapsed())).await {
        true => "everything is released",
        false => "some work or release has not finished; check `tairlock ls --unknown`",
    });
}

/// Prints a line on standard output.
pub fn print_line(line: &str) {
    // A closed standard output is no reason to stop.
    _ = writeln!(std::io::stdout(), "{line}");
}
