//! A payment API with the options of the guide, for real HTTP clients: `payments axum|actix PORT URL FOLDER`.
//!
//! Only the idempotency layer keeps it from charging twice. Each charge is a line of `FOLDER/charges`.
//! An order with `early` or `late` in its name stops before or after its charge, while `FOLDER/stop` exists.
//! With the variable `RERUN`, a retry executes an unfinished request again.

use std::{env, fs::File, io::Write as _, path::PathBuf, time::Duration};

use anyhow::{Context as _, bail};
use tairlock::{Client, Error, distributed_lock};
use tairlock_tests::{HANG_TIMEOUT, LONG_TIMEOUT};
use tairlock_tower::{Idempotency, OnIncomplete, OnLost};
use tokio::signal::unix::{SignalKind, signal};

const JSON: (&str, &str) = ("content-type", "application/json");

#[derive(Clone)]
struct Bank {
    locks: Client,
    folder: PathBuf,
}

impl Bank {
    /// Returns the status and the body of the response to the form `description=ORDER`.
    async fn serve(&self, form: &str) -> Result<(u16, String), Error> {
        let order = form.trim_start_matches("description=");
        self.charge(order).await?;
        let status = if order.contains("fails") { 500 } else { 201 };
        Ok((status, format!(r#"{{"object":"charge","id":"{order}"}}"#)))
    }

    #[distributed_lock(key = "order:{order}", using = self.locks, wait = 0, ttl = 3, on_lost = finish, or_else = not_acquired)]
    async fn charge(&self, order: &str) -> Result<(), Error> {
        self.stop_if(order, "early").await;
        let file = File::options().create(true).append(true).open(self.folder.join("charges"));
        file.and_then(|mut file| file.write_all(format!("{order}\n").as_bytes())).expect("a file");
        self.stop_if(order, "late").await;
        Ok(())
    }

    async fn stop_if(&self, order: &str, moment: &str) {
        let stop = self.folder.join("stop");
        if order.contains(moment) && stop.exists() {
            File::create(self.folder.join(format!("stopped-{order}"))).expect("a file");
            #[allow(clippy::disallowed_methods)] // a file cannot be awaited
            while stop.exists() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

/// A lease that is lost on a busy machine changes nothing about a charge that has run to its end.
fn not_acquired(error: Error) -> Result<(), Error> {
    if error.is_lost() { Ok(()) } else { Err(error) }
}

fn account(authorization: &[u8]) -> Option<String> {
    Some(str::from_utf8(authorization).ok()?.strip_prefix("Bearer ")?.to_owned())
}

/// Returns a future that resolves on Ctrl-C or SIGTERM.
fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Waits for `requests`, and then for all other work under a lock.
async fn shut_down(client: &Client, requests: impl Future<Output = ()>) {
    _ = tokio::time::timeout(HANG_TIMEOUT, requests).await;
    let is_clean = client.shutdown(HANG_TIMEOUT).await;
    print_line(if is_clean { "everything is released" } else { "some work has not finished" });
}

fn print_line(line: &str) {
    // A closed standard output is no reason to stop.
    _ = writeln!(std::io::stdout(), "{line}");
}

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let [framework, port, url, folder] = &env::args().skip(1).collect::<Vec<_>>()[..] else {
        bail!("usage: payments axum|actix PORT URL FOLDER");
    };
    let builder = Client::builder().url(url).connect_timeout(LONG_TIMEOUT);
    let locks = builder.response_timeout(LONG_TIMEOUT).build().await?;
    let idempotency = Idempotency::new(locks.clone()).required(true).retry_statuses(true);
    let idempotency = idempotency.replay_server_errors(true);
    let mut idempotency = idempotency.ttl(Duration::from_secs(3)).wait(Duration::ZERO);
    if env::var_os("RERUN").is_some() {
        idempotency = idempotency.on_incomplete(OnIncomplete::Rerun).on_lost(OnLost::Finish);
    }
    let bank = Bank { locks, folder: folder.into() };
    let address = ("127.0.0.1", port.parse().context("the port")?);
    match framework.as_str() {
        "axum" => on_axum(bank, idempotency, address).await,
        _ => on_actix(bank, idempotency, address).await,
    }
}

async fn on_axum(bank: Bank, idempotency: Idempotency, address: (&str, u16)) -> anyhow::Result<()> {
    use axum::{Router, http::StatusCode, routing::post};
    use tairlock_axum::{IdempotencyLayer, LockRejection};

    let locks = bank.locks.clone();
    let charge = async move |form: String| match bank.serve(&form).await {
        Ok((status, body)) => Ok((StatusCode::from_u16(status).expect("a status"), [JSON], body)),
        Err(error) => Err(LockRejection::from(error).not_executed()),
    };
    let layer = IdempotencyLayer::new(idempotency.clone())
        .scope(|request| account(request.headers.get("authorization")?.as_bytes()));
    let app = Router::new().route("/v1/charges", post(charge)).layer(layer);
    let (stop_accepting, shutdown) = (shutdown_signal()?, shutdown_signal()?);
    let listener = tokio::net::TcpListener::bind(address).await?;
    print_line("listening");
    let server = axum::serve(listener, app).with_graceful_shutdown(stop_accepting);
    let server = tokio::spawn(server.into_future());
    shutdown.await;
    print_line("stopping");
    let requests = async {
        _ = server.await;
        idempotency.close().await;
    };
    shut_down(&locks, requests).await;
    Ok(())
}

async fn on_actix(
    bank: Bank,
    idempotency: Idempotency,
    address: (&str, u16),
) -> anyhow::Result<()> {
    use actix_web::{App, HttpResponse, HttpServer, http::StatusCode, web};
    use tairlock_actix::{IdempotencyMiddleware, LockRejection};

    async fn charge(bank: web::Data<Bank>, form: String) -> Result<HttpResponse, LockRejection> {
        let served = bank.serve(&form).await;
        let (status, body) = served.map_err(|error| LockRejection::from(error).not_executed())?;
        let status = StatusCode::from_u16(status).expect("a status");
        Ok(HttpResponse::build(status).insert_header(JSON).body(body))
    }

    let (locks, shared) = (bank.locks.clone(), idempotency.clone());
    let app = move || {
        let middleware = IdempotencyMiddleware::new(shared.clone())
            .scope(|request| account(request.headers().get("authorization")?.as_bytes()));
        let app = App::new().app_data(web::Data::new(bank.clone())).wrap(middleware);
        app.route("/v1/charges", web::post().to(charge))
    };
    let shutdown = shutdown_signal()?;
    let server = HttpServer::new(app).workers(1).disable_signals().bind(address)?.run();
    print_line("listening");
    let handle = server.handle();
    actix_web::rt::spawn(async move {
        shutdown.await;
        print_line("stopping");
        shut_down(&locks, idempotency.close()).await;
        handle.stop(true).await;
    });
    Ok(server.await?)
}
