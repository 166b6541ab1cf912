//! The handlers of `docs/guide/handlers.md` and `docs/guide/idempotency.md`, on axum, in the
//! ordinary events. Their HTTP client repeats each request until it succeeds.

use std::time::Duration;

use anyhow::ensure;
use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::{Next, from_extractor, from_fn},
    response::{IntoResponse as _, Response, Result},
    routing::{MethodRouter, post},
};
use tairlock::{Client, KeyBuilder, Lock, distributed_lock, key, run_once, testing::with_default};
use tairlock_axum::{
    Idempotency, IdempotencyLayer, InvalidLockKey, LockKey, LockLayer, LockRejection, Locked,
    RequestHead, RequestOutcome, TairlockLayer, idempotency::ExecutionMark,
};
use tower::ServiceExt as _;

use super::{
    ordinary::{DOUBTS, Fleet, HUNG_CONNECT, Harm, Instance, LOST_REPLIES, meet_events, outside},
    pass,
    printed::{assert_attributes_printed, assert_printed},
    refusal::is_refusal,
};
use crate::secs;

const HANDLERS: &str = "docs/guide/handlers.md";
const IDEMPOTENCY: &str = "docs/guide/idempotency.md";

async fn request(routes: Router, order: u64, job: u64) -> anyhow::Result<()> {
    let request = Request::post(format!("/orders/{order}")).header("idempotency-key", job);
    let response = routes.oneshot(request.extension(job).body(Body::empty())?).await?;
    ensure!(response.status().is_success(), "{}", response.status());
    Ok(())
}

/// Layers move the handler to another task, where the stand-ins must still know its instance.
fn route(client: &Client, handler: MethodRouter<Client>) -> Router {
    let routes = Router::new().route("/orders/{id}", handler).with_state(client.clone());
    let client = client.clone();
    routes
        .layer(from_fn(move |request, next: Next| with_default(client.clone(), next.run(request))))
}

async fn write(Extension(job): Extension<u64>) -> StatusCode {
    outside::send(job).await.map_or(StatusCode::BAD_GATEWAY, |()| StatusCode::OK)
}

/// "A lock is not a transaction": the retry of a request that was cut off repeats its effect.
fn meet_events_with_holders(holders: usize, routes: fn(Client) -> Router) {
    meet_events(&[(LOST_REPLIES, Harm::Repeated, 1)], async |fleet| {
        outside::expect_at_once(holders);
        outside::time_out_as_told(HANDLERS, "give its requests timeouts");
        fleet.serve(async |client, job| request(routes(client), 7, job).await).await;
    });
}

#[distributed_lock(key = "lock:order:{id}", using = client)]
async fn edit(
    State(client): State<Client>,
    Path(id): Path<u64>,
    job: Extension<u64>,
) -> Result<StatusCode, LockRejection> {
    Ok(write(job).await)
}

#[test]
fn annotated_handler_meets_the_ordinary_events() {
    meet_events_with_holders(1, |client| route(&client, post(edit)));
    assert_attributes_printed(HANDLERS, "edit");
}

struct Order(u64);

impl LockKey for Order {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        request.parse_param("id").map(Self)
    }

    fn key(&self) -> KeyBuilder {
        key!("lock:order:{self.0}")
    }

    fn options(lock: Lock) -> Lock {
        lock.wait(Duration::from_secs(1))
    }
}

#[test]
fn extractor_in_a_middleware_meets_the_ordinary_events() {
    meet_events_with_holders(1, |client| {
        let routes = route(&client, post(write)).route_layer(from_extractor::<Locked<Order>>());
        routes.layer(TairlockLayer::new(client))
    });
}

#[test]
fn layer_with_permits_meets_the_ordinary_events() {
    meet_events_with_holders(3, |client| {
        let routes = route(&client, post(write));
        let limit = LockLayer::new(client, |_request| Some("lock:reports")).permits(3);
        routes.layer(limit)
    });
}

/// Sends each job as a request with a key, and enters the requests that stay unfinished.
async fn send_with_keys(
    fleet: &Fleet,
    handler: MethodRouter<Client>,
    options: fn(Idempotency) -> Idempotency,
) {
    outside::time_out_as_told(HANDLERS, "give its requests timeouts");
    let send = async |client: Client, job| {
        let idempotency = options(Idempotency::new(client.clone()).required(true));
        let once = IdempotencyLayer::new(idempotency).scope(|_| Some("checkout/ada".to_owned()));
        request(route(&client, handler.clone()).layer(once), job, job).await
    };
    fleet.deliver_all(send).await;
    let mut requests = Idempotency::new(fleet.store.client()).unknown_requests();
    while let Some(page) = requests.next_page().await.unwrap() {
        let jobs = page.into_iter().map(|request| request.key().parse::<u64>().unwrap());
        outside::with_ledger(|ledger| ledger.unknown.extend(jobs));
    }
}

async fn send_invoice(Path(order): Path<u64>) -> Response {
    match mail_invoice(order).await {
        Ok(()) => StatusCode::OK.into_response(),
        Err(error) if is_refusal(&error) => {
            (StatusCode::BAD_GATEWAY, Extension(RequestOutcome::NotExecuted)).into_response()
        }
        Err(_) => StatusCode::BAD_GATEWAY.into_response(), // The mail may be out.
    }
}

async fn mail_invoice(order: u64) -> anyhow::Result<()> {
    outside::send(order).await
}

#[test]
fn idempotent_request_meets_the_ordinary_events() {
    meet_events(&[(DOUBTS, Harm::Unknown, 1), (HUNG_CONNECT, Harm::Unknown, 1)], async |fleet| {
        fleet.run(send_with_keys(fleet, post(send_invoice), |options| options)).await;
    });
}

#[allow(clippy::collapsible_if, reason = "the page's code also compiles in the edition 2021")]
async fn ship(Path(order): Path<u64>, mark: Option<Extension<ExecutionMark>>) -> Result<String> {
    if mark.is_some_and(|mark| mark.is_rerun()) {
        if let Some(label) = find_label(order).await? {
            return Ok(label);
        }
    }
    buy_label(order).await
}

async fn find_label(order: u64) -> Result<Option<String>, StatusCode> {
    outside::connect().await.map_err(|_| StatusCode::BAD_GATEWAY)?;
    Ok(outside::with_ledger(|ledger| ledger.effects.contains(&order)).then(String::new))
}

async fn buy_label(order: u64) -> Result<String> {
    outside::send(order).await.map_err(|_| StatusCode::BAD_GATEWAY)?;
    Ok(String::new())
}

#[test]
fn request_that_is_rerun_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let options = |options: Idempotency| options.rerun_unknown_after(secs(30));
        fleet.run(send_with_keys(fleet, post(ship), options)).await;
    });
    assert_printed(IDEMPOTENCY, &["ship"]);
}

/// Like the tutorial's payment, this finishes a run that was cut off. Its error must be tairlock's.
#[run_once(
    key = "payment:{order}",
    keep = "7d",
    using = locks,
    rerun_unknown = true,
    on_cancel = finish
)]
async fn charge(locks: Client, order: u64) -> Result<String, tairlock::Error> {
    let key = tairlock::Key::new(b"bank")?;
    if !outside::with_ledger(|ledger| ledger.effects.contains(&order)) {
        outside::send(order).await.map_err(|_| tairlock::Error::NotFound { key })?;
    }
    Ok(String::new())
}

/// `charge` has `#[run_once]`, and is the only effect. Its record guards the payment, so the request may run again.
async fn pay_order(
    State(locks): State<Client>,
    Path(order): Path<u64>,
) -> Result<String, LockRejection> {
    charge(locks, order).await.map_err(|error| LockRejection::from(error).not_executed())
}

#[expect(unused_qualifications, reason = "the page has no import")]
async fn sweep(idempotency: &tairlock_axum::Idempotency) -> anyhow::Result<()> {
    let mut requests = idempotency.unknown_requests().older_than(Duration::from_secs(600));
    while let Some(page) = requests.next_page().await? {
        for request in page {
            if request.scope().is_some_and(|scope| scope.starts_with("checkout/")) {
                request.forget().await?;
            }
        }
    }
    Ok(())
}

#[test]
fn request_around_a_run_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let timer = async |instance: Instance| loop {
            pass(secs(120)).await;
            _ = sweep(&Idempotency::new(instance.client.clone())).await;
        };
        fleet.run_with_loop(send_with_keys(fleet, post(pay_order), |options| options), timer).await;
    });
    assert_printed(IDEMPOTENCY, &["pay_order", "sweep"]);
}
