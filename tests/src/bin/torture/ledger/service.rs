//! One instance of the payment service, written as the manual recommends.

use std::{
    path::PathBuf,
    process,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use axum::{
    Extension, Router,
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::map_request_with_state,
    response::{IntoResponse, Response},
    routing::post,
};
use serde::{Deserialize, Serialize};
use tairlock::{Client, Confirm, Error, run_once};
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection, RequestOutcome};
use tairlock_tests::HANG_TIMEOUT;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
};

use super::{
    books::{book, book_blocking, never_failing},
    log::{Entry, KEY_PREFIX, Log, Route},
    pause,
};

pub(super) const TTL: Duration = Duration::from_secs(2);
/// The time that a message to or from the bank takes.
const BANK_DELAY: Duration = Duration::from_millis(25);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(super) url: String,
    pub(super) log: PathBuf,
    /// Whether the service removes the records of some payments that it has made.
    pub(super) is_planted: bool,
}

struct Service {
    client: Client,
    blocking: tairlock_sync::Client,
    log: Log,
    attempts: AtomicU64,
    is_planted: bool,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the bank has declined, and charged nothing")]
    Declined,
    #[error("the debit or the reservation has failed")]
    Midway,
    #[error(transparent)]
    Library(#[from] Error),
}

/// Serves requests until SIGTERM, and then shuts down gracefully.
#[expect(clippy::print_stdout, reason = "the fleet reads the address")]
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn serve(Settings { url, log, is_planted }: Settings) {
    let (confirm, patience) = (Confirm::replicas(1), Duration::from_secs(10));
    let client = Client::builder().url(&url).confirm(confirm).connect_timeout(patience);
    let blocking =
        tairlock_sync::Client::builder().url(&url).confirm(confirm).connect_timeout(patience);
    let service: &Service = Box::leak(Box::new(Service {
        client: client.build().await.expect("a client"),
        blocking: blocking.build().expect("a client"),
        log: Log::open(&log),
        attempts: AtomicU64::new(0),
        is_planted,
    }));
    let layer = IdempotencyLayer::new(Idempotency::new(service.client.clone()).ttl(TTL));
    let app = Router::new()
        .route("/once/{payment}", post(by_attribute))
        .route("/layer/{payment}", post(under_layer).layer(layer))
        .route_layer(map_request_with_state(service, log_request))
        .with_state(service);
    let [mut stops_server, mut stops_clients] =
        [(); 2].map(|()| signal(SignalKind::terminate()).expect("a signal handler"));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    println!("{}", listener.local_addr().expect("an address"));
    let server = axum::serve(listener, app)
        .with_graceful_shutdown(async move { _ = stops_server.recv().await });
    // The clients shut down while requests are still in progress. The audit judges what they leave behind.
    let shutdown = async {
        stops_clients.recv().await;
        let blocking = spawn_blocking(|| service.blocking.shutdown(HANG_TIMEOUT / 2));
        service.client.shutdown(HANG_TIMEOUT / 2).await;
        blocking.await.expect("no panic");
    };
    tokio::join!(server.into_future(), shutdown).0.expect("the server ends");
}

async fn log_request(
    State(service): State<&'static Service>,
    Path(payment): Path<u64>,
    request: Request,
) -> Request {
    service.log.append(&Entry::Received { payment, process: process::id() });
    request
}

async fn under_layer(
    State(service): State<&'static Service>,
    Path(payment): Path<u64>,
) -> Result<String, Failure> {
    service.call_bank(payment).await
}

async fn by_attribute(
    State(service): State<&'static Service>,
    Path(payment): Path<u64>,
) -> Result<String, Failure> {
    let receipt = match Route::of(payment) {
        Route::Cancellable => service.pay(payment).await,
        Route::Finishing => service.pay_to_the_end(payment).await,
        Route::Blocking => {
            spawn_blocking(move || service.pay_blocking(payment)).await.expect("no panic")
        }
        Route::Layer => unreachable!("the layer has its own path"),
    }?;
    if service.is_planted && payment % 100 == 1 {
        service.client.once::<String>(key(payment)).forget().await?;
    }
    Ok(receipt)
}

fn key(payment: u64) -> String {
    format!("{KEY_PREFIX}{payment}")
}

impl Service {
    #[run_once(key = key(payment), ttl = TTL, using = self.client)]
    async fn pay(&self, payment: u64) -> Result<String, Failure> {
        self.call_bank(payment).await
    }

    #[run_once(key = key(payment), ttl = TTL, on_cancel = finish, using = self.client)]
    async fn pay_to_the_end(&'static self, payment: u64) -> Result<String, Failure> {
        self.call_bank(payment).await
    }

    #[run_once(key = key(payment), ttl = TTL, using = self.blocking)]
    fn pay_blocking(&self, payment: u64) -> Result<String, Failure> {
        pause(BANK_DELAY);
        let attempt = self.authorise()?;
        book_blocking(&self.blocking, payment, attempt).map_err(|_| self.failed_midway(payment))?;
        let receipt = self.charge(payment, attempt);
        pause(self.reply_delay(payment));
        Ok(receipt)
    }

    #[expect(clippy::disallowed_methods, reason = "the bank takes time")]
    async fn call_bank(&self, payment: u64) -> Result<String, Failure> {
        let mut call = BankCall { log: &self.log, unfinished: Some(payment) };
        let charged = async {
            tokio::time::sleep(BANK_DELAY).await;
            let attempt = self.authorise()?;
            // Under the layer, the handler itself says what an error means.
            if Route::of(payment) != Route::Layer {
                book(&self.client, payment, attempt)
                    .await
                    .map_err(|_| self.failed_midway(payment))?;
            }
            let receipt = self.charge(payment, attempt);
            tokio::time::sleep(self.reply_delay(payment)).await;
            Ok(receipt)
        };
        let charged = charged.await;
        call.unfinished.take();
        charged
    }

    fn failed_midway(&self, payment: u64) -> Failure {
        self.log.append(&Entry::FailedMidway { payment });
        Failure::Midway
    }

    /// Returns the time until the bank replies, which leaves the customer time to disconnect if that is due.
    fn reply_delay(&self, payment: u64) -> Duration {
        let Some(cue) = self.log.cue_to_disconnect(payment) else { return BANK_DELAY };
        std::fs::write(cue, "").expect("a file");
        BANK_DELAY * 20
    }

    /// Returns the number of this attempt. The bank declines every tenth one, so that records are undone too.
    fn authorise(&self) -> Result<u64, Failure> {
        let attempt = self.attempts.fetch_add(1, Relaxed);
        if self.is_planted {
            // An attempt that fails midway would block the key before the second charge.
            return Ok(never_failing(attempt));
        }
        if attempt % 10 == 9 { Err(Failure::Declined) } else { Ok(attempt) }
    }

    fn charge(&self, payment: u64, attempt: u64) -> String {
        let process = process::id();
        let receipt = format!("{process}-{attempt}");
        self.log.append(&Entry::Charged { payment, process, receipt: receipt.clone() });
        receipt
    }
}

/// Logs a body that is dropped before its end.
struct BankCall<'a> {
    log: &'a Log,
    unfinished: Option<u64>,
}

impl Drop for BankCall<'_> {
    fn drop(&mut self) {
        if let Some(payment) = self.unfinished {
            self.log.append(&Entry::Interrupted { payment });
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Declined => {
                (StatusCode::PAYMENT_REQUIRED, Extension(RequestOutcome::NotExecuted))
                    .into_response()
            }
            Self::Midway => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Self::Library(Error::OutcomeUnknown { .. }) => {
                (StatusCode::CONFLICT, "unfinished").into_response()
            }
            Self::Library(error) => LockRejection::from(error).into_response(),
        }
    }
}
