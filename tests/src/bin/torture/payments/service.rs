//! One instance of the payment service, written as the manual recommends.

use std::{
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
use tairlock::{Error, run_once};
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection, OnIncomplete, RequestOutcome};
use tairlock_tests::HANG_TIMEOUT;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
};

use super::{
    books::Books,
    log::{Entry, KEY_PREFIX, Log, Route},
    pause,
    settings::{Mishaps, Settings, Times},
};

struct Service {
    /// With a stated form, its clients switch `confirm_writes` off, so that a debit
    /// is confirmed only because of its run.
    books: Books,
    bare_books: Books,
    log: Log,
    attempts: AtomicU64,
    times: Times,
    ttl: Duration,
    wait: Duration,
    mishaps: Mishaps,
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
pub(crate) async fn serve(settings: Settings) {
    let Settings { times, mishaps, .. } = settings;
    let service: &Service = Box::leak(Box::new(Service {
        books: Books::open(&settings, false),
        bare_books: Books::open(&settings, true),
        log: Log::open(&settings.log),
        attempts: AtomicU64::new(0),
        times,
        ttl: times.ttl.unwrap_or(Duration::from_secs(10)),
        wait: times.wait.unwrap_or(Duration::from_secs(3)),
        mishaps,
    }));
    let mut requests = Idempotency::new(service.books.client.clone());
    requests = times.ttl.into_iter().fold(requests, Idempotency::ttl);
    if service.reruns() {
        requests = requests.on_incomplete(OnIncomplete::Rerun);
    }
    let layer = IdempotencyLayer::new(times.wait.into_iter().fold(requests, Idempotency::wait))
        .global_scope();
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
        let blocking = spawn_blocking(|| service.books.blocking.shutdown(HANG_TIMEOUT / 2));
        service.books.client.shutdown(HANG_TIMEOUT / 2).await;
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
        Route::Cancellable | Route::Finishing if service.times.ttl.is_none() => {
            service.pay_plainly(payment).await
        }
        Route::Blocking if service.times.ttl.is_none() => {
            spawn_blocking(move || service.pay_plainly_blocking(payment)).await.expect("no panic")
        }
        Route::Cancellable => service.pay(payment).await,
        Route::Finishing => service.pay_to_the_end(payment).await,
        Route::Blocking => {
            spawn_blocking(move || service.pay_blocking(payment)).await.expect("no panic")
        }
        Route::BareUpdate => Ok(service.bare_books.debit(payment).await.map(|()| String::new())?),
        Route::BlockingBareUpdate => {
            let debit = spawn_blocking(move || service.bare_books.debit_blocking(payment));
            Ok(debit.await.expect("no panic").map(|()| String::new())?)
        }
        Route::Layer => unreachable!("the layer has its own path"),
    }?;
    if service.mishaps == Mishaps::ForgottenRecords && payment % 100 == 1 {
        service.books.client.once::<String>(key(payment)).forget().await?;
    }
    Ok(receipt)
}

fn key(payment: u64) -> String {
    format!("{KEY_PREFIX}{payment}")
}

impl Service {
    #[run_once(
        key = key(payment),
        keep = "24h",
        on_error = retry,
        ttl = self.ttl,
        wait = self.wait,
        rerun_unknown = self.reruns(),
        using = self.books.client,
        on_cancel = drop
    )]
    async fn pay(&self, payment: u64) -> Result<String, Failure> {
        self.call_bank(payment).await
    }

    #[run_once(
        key = key(payment),
        keep = "24h",
        on_error = retry,
        ttl = self.ttl,
        wait = self.wait,
        rerun_unknown = self.reruns(),
        on_cancel = finish,
        using = self.books.client
    )]
    async fn pay_to_the_end(&'static self, payment: u64) -> Result<String, Failure> {
        self.call_bank(payment).await
    }

    #[run_once(
        key = key(payment),
        keep = "24h",
        on_error = retry,
        ttl = self.ttl,
        wait = self.wait,
        rerun_unknown = self.reruns(),
        using = self.books.blocking
    )]
    fn pay_blocking(&self, payment: u64) -> Result<String, Failure> {
        self.call_bank_blocking(payment)
    }

    #[run_once(key = key(payment), keep = "24h", on_error = retry, using = self.books.client, on_cancel = drop)]
    async fn pay_plainly(&self, payment: u64) -> Result<String, Failure> {
        self.call_bank(payment).await
    }

    #[run_once(key = key(payment), keep = "24h", on_error = retry, using = self.books.blocking)]
    fn pay_plainly_blocking(&self, payment: u64) -> Result<String, Failure> {
        self.call_bank_blocking(payment)
    }

    fn call_bank_blocking(&self, payment: u64) -> Result<String, Failure> {
        pause(self.times.bank_delay);
        let attempt = self.authorise()?;
        if self.mishaps == Mishaps::FailingBodies {
            self.books.book_blocking(payment, attempt).map_err(|_| self.failed_midway(payment))?;
        } else if !self.reruns() {
            self.books.debit_blocking(payment)?;
        }
        let receipt = self.charge(payment, attempt);
        pause(self.reply_delay(payment));
        Ok(receipt)
    }

    #[expect(clippy::disallowed_methods, reason = "the bank takes time")]
    async fn call_bank(&self, payment: u64) -> Result<String, Failure> {
        let mut call = BankCall { log: &self.log, unfinished: Some(payment) };
        let charged = async {
            tokio::time::sleep(self.times.bank_delay).await;
            let attempt = self.authorise()?;
            if self.mishaps != Mishaps::FailingBodies {
                if !self.reruns() {
                    self.books.debit(payment).await?;
                }
            } else if Route::of(payment) != Route::Layer {
                // Under the layer, the handler itself would have to say what this error means.
                self.books.book(payment, attempt).await.map_err(|_| self.failed_midway(payment))?;
            }
            let receipt = self.charge(payment, attempt);
            tokio::time::sleep(self.reply_delay(payment)).await;
            Ok(receipt)
        };
        let charged = charged.await;
        call.unfinished.take();
        charged
    }

    fn reruns(&self) -> bool {
        self.mishaps == Mishaps::Duplicates
    }

    fn failed_midway(&self, payment: u64) -> Failure {
        self.log.append(&Entry::FailedMidway { payment });
        Failure::Midway
    }

    /// Returns the time until the bank replies, which leaves the customer time to disconnect if that is due.
    fn reply_delay(&self, payment: u64) -> Duration {
        if matches!(self.mishaps, Mishaps::None | Mishaps::Duplicates) {
            return Duration::ZERO;
        }
        let Some(cue) = self.log.cue_to_disconnect(payment) else { return self.times.bank_delay };
        std::fs::write(cue, "").expect("a file");
        self.times.bank_delay * 20
    }

    /// Returns the number of this attempt. The bank declines every tenth one, so that records are undone too.
    fn authorise(&self) -> Result<u64, Failure> {
        let attempt = self.attempts.fetch_add(1, Relaxed);
        let declines = self.mishaps == Mishaps::FailingBodies && attempt % 10 == 9;
        if declines { Err(Failure::Declined) } else { Ok(attempt) }
    }

    fn charge(&self, payment: u64, attempt: u64) -> String {
        let process = process::id();
        // A large result is written again only after a pause, so a release could overtake it.
        let width = if self.reruns() && attempt % 2 == 1 { 20_000 } else { 0 };
        let receipt = format!("{process}-{attempt:0width$}");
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
