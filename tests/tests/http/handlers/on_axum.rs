//! The annotated handlers of axum from `docs/guide/handlers.md` and `docs/guide/idempotency.md`.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Body,
    extract::{FromRef, Path, Query, Request, State},
    middleware::map_request,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use axum::{debug_handler, http::HeaderMap};
use tairlock::{Client, KeyBuilder, distributed_lock, optimistic_retry, run_once};
use tairlock_axum::{
    Idempotency, IdempotencyLayer, InvalidLockKey, LockKey, LockRejection, Locked, Permit,
    RequestHead, TairlockLayer,
    mode::{Read, Write},
};
use tokio::{net::TcpListener, task::spawn_blocking};

use super::{
    Account, Order, Page, Printer, Reports, Transfer, check_busy_then_served, check_handlers,
    check_payments, check_work_beyond_handler,
};
use crate::{
    fixtures::Probe,
    http_client::{get as send_get, post as send_post},
    rejections::of_kind,
    with_timeout,
};

#[derive(Clone, FromRef)]
struct Shop {
    locks: Client,
    printer: Printer,
}

impl Shop {
    async fn pause(&self) {
        tokio::task::yield_now().await;
    }
}

fn tenant(headers: &HeaderMap) -> &str {
    headers.get("x-tenant").and_then(|tenant| tenant.to_str().ok()).unwrap_or("nobody")
}

/// The key is made of the path; the client comes from the state. `lease` shows the lease.
#[distributed_lock(key = "order:{id}", using = shop.locks, ttl = 5, lease = lease)]
#[debug_handler(state = Shop)]
async fn settle(State(shop): State<Shop>, Path(id): Path<u64>) -> Result<String, LockRejection> {
    shop.pause().await;
    Ok(format!("order {id}, held: {}", lease.is_held()))
}

/// The key is made of the JSON body.
#[distributed_lock(key = "account:{transfer.from}", using = locks)]
async fn transfer(
    State(locks): State<Client>,
    Json(transfer): Json<Transfer>,
) -> Result<String, LockRejection> {
    Ok(format!("{} from {}", transfer.amount, transfer.from))
}

/// The key can be any expression, here of a header and the query.
#[distributed_lock(key = format!("tenant:{}:{}", tenant(&headers), page.name), using = locks)]
async fn publish(
    State(locks): State<Client>,
    headers: HeaderMap,
    Query(page): Query<Page>,
) -> Result<String, LockRejection> {
    Ok(format!("{} of {}", page.name, tenant(&headers)))
}

/// The error type is the service's own.
#[distributed_lock(key = "order:{id}", using = shop.locks, wait = 0)]
async fn cancel(State(shop): State<Shop>, Path(id): Path<u64>) -> Result<String, AppError> {
    Ok(format!("order {id} is cancelled"))
}

struct AppError(tairlock::Error);

impl From<tairlock::Error> for AppError {
    fn from(error: tairlock::Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for AppError {
    fn into_response(self) -> Response {
        LockRejection::from(self.0).into_response()
    }
}

/// `stock` is read before the body runs, and written if no other client has changed it.
#[optimistic_retry(key = "stock:{sku}", default = 0, using = shop.locks)]
#[debug_handler(state = Shop)]
async fn restock(
    State(shop): State<Shop>,
    Path(sku): Path<String>,
    #[value] stock: &mut u64,
    more: String,
) -> Result<String, LockRejection> {
    *stock += more.parse::<u64>().unwrap_or(0);
    Ok(stock.to_string())
}

async fn weigh(order: Locked<Order>) -> String {
    format!("order {}", order.0)
}

struct Article(u64);

impl LockKey for Article {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        request.parse_param("id").map(Self)
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("article:").value(&self.0)
    }
}

/// Any number of requests read an article at the same time.
async fn show(article: Locked<Article, Read>) -> String {
    format!("article {}", article.0)
}

/// A request that changes it runs alone.
async fn change(article: Locked<Article, Write>) -> String {
    format!("article {} is changed", article.0)
}

/// The attribute locks the same key in the same way.
#[distributed_lock(key = "article:{id}", mode = read, using = locks)]
async fn print(State(locks): State<Client>, Path(id): Path<u64>) -> Result<String, LockRejection> {
    Ok(format!("article {id}"))
}

/// Three reports are made at a time, on all machines together. Other requests get 429.
async fn report(_permit: Permit<Reports>) -> &'static str {
    "a report"
}

/// The lock moves into the closure, and lasts as long as the blocking work.
async fn invoice(State(printer): State<Printer>, order: Locked<Order>) -> String {
    let print = move || {
        let order = order;
        printer.print(order.0)
    };
    spawn_blocking(print).await.expect("no panic") // on actix: web::block(print)
}

async fn export(State(printer): State<Printer>, _permit: Permit<Reports>) -> Body {
    Body::from_stream(printer.pages())
}

async fn authenticate(mut request: Request) -> Request {
    let name = request.headers()["x-account"].to_str().expect("text").to_owned();
    request.extensions_mut().insert(Account(name));
    request
}

async fn pay(Extension(account): Extension<Account>) -> String {
    format!("paid by {}", account.0)
}

fn payments(locks: Client) -> Router<Shop> {
    let idempotency = Idempotency::new(locks).required(true);
    let once = IdempotencyLayer::new(idempotency)
        .scope(|request| Some(request.extensions.get::<Account>()?.0.clone()));
    // The last layer is the outermost: it authenticates, and inserts the `Account`.
    Router::new().route("/payments", post(pay)).layer(once).layer(map_request(authenticate))
}

#[run_once(
    key = "payment:{order}",
    keep = "24h",
    on_error = retry,
    using = locks,
    wait = 0,
    on_cancel = finish
)]
async fn charge(locks: Client, order: u64) -> Result<String, tairlock::Error> {
    Ok(format!("receipt {order}"))
}

/// `charge` has `#[run_once]`, and is the only effect. Its record guards the payment, so the request may run again.
async fn pay_order(
    State(locks): State<Client>,
    Path(order): Path<u64>,
) -> Result<String, LockRejection> {
    charge(locks, order).await.map_err(|error| LockRejection::from(error).not_executed())
}

/// On actix, the return type is `actix_web::Result<String>`.
#[distributed_lock(key = "order:{id}", using = locks, wait = 0, or_else = |error| Err(LockRejection::from(error).into()))]
async fn ship(State(locks): State<Client>, Path(id): Path<u64>) -> axum::response::Result<String> {
    Ok(format!("order {id} is shipped"))
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_found_its_lock_busy_is_executed_later() {
    let locks = Client::in_memory();
    let app = Router::new().route("/pay/{id}", post(pay_order)).route("/ship/{id}", post(ship));
    let app = app.layer(IdempotencyLayer::new(Idempotency::new(locks.clone())).global_scope());
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr = listener.local_addr().expect("an address");
    tokio::spawn(axum::serve(listener, app.with_state(locks.clone())).into_future());
    check_busy_then_served(addr, &locks, "payment:7", "/pay/7", "receipt 7").await;
    check_busy_then_served(addr, &locks, "order:7", "/ship/7", "order 7 is shipped").await;
}

#[optimistic_retry]
async fn count(runs: &mut u32, kind: &str) -> Result<(), LockRejection> {
    *runs += 1;
    if *runs == 1 { Err(of_kind(kind).into()) } else { Ok(()) }
}

#[tokio::test]
async fn conflict_in_a_rejection_is_retried() {
    for (kind, expected) in [("conflict", 2), ("busy", 1), ("in-flight", 1)] {
        let mut runs = 0;
        assert_eq!((count(&mut runs, kind).await.is_ok(), runs), (expected == 2, expected));
    }
}

/// The attribute below `debug_handler` is the same.
#[debug_handler(state = Shop)]
#[distributed_lock(key = "order:{id}", using = shop.locks)]
async fn settle_below(
    State(shop): State<Shop>,
    Path(id): Path<u64>,
) -> Result<String, LockRejection> {
    shop.pause().await;
    Ok(format!("order {id}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_runs_annotated_handlers() {
    let locks = Client::in_memory();
    let probe = Probe::new(locks.clone());
    let app = payments(locks.clone())
        .route("/orders/{id}/invoice", post(invoice))
        .route("/export", get(export))
        .route("/orders/{id}/settle", post(settle))
        .route("/orders/{id}/settle-below", post(settle_below))
        .route("/orders/{id}/cancel", post(cancel))
        .route("/orders/{id}/weigh", post(weigh))
        .route("/articles/{id}", get(show).post(change))
        .route("/articles/{id}/print", get(print))
        .route("/reports", get(report))
        .route("/transfers", post(transfer))
        .route("/pages", post(publish))
        .route("/stock/{sku}", post(restock))
        .layer(TairlockLayer::new(locks.clone()))
        .with_state(Shop { locks: locks.clone(), printer: Printer(Arc::clone(&probe)) });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr = listener.local_addr().expect("an address");
    tokio::spawn(async move { axum::serve(listener, app).await });

    check_handlers(addr, &locks).await;
    check_payments(addr).await;
    check_work_beyond_handler(addr, &probe).await;
    for path in ["/orders/7/settle-below", "/orders/7/weigh"] {
        assert_eq!(with_timeout(send_post(addr, path, &[], "")).await.body, "order 7");
    }
    let _reader = locks.rw_lock("article:7").read().await.expect("it is free");
    for (path, body) in
        [("/articles/7", "article 7"), ("/articles/7/print", "article 7"), ("/reports", "a report")]
    {
        assert_eq!(with_timeout(send_get(addr, path)).await.body, body);
    }
    assert_eq!(
        with_timeout(send_post(addr, "/articles/8", &[], "")).await.body,
        "article 8 is changed"
    );
    assert_eq!(with_timeout(send_post(addr, "/orders/7/cancel", &[], "")).await.status, 200);
    let _guard = locks.lock("order:7").acquire().await.expect("it is free");
    let rejected = with_timeout(send_post(addr, "/orders/7/cancel", &[], "")).await;
    assert_eq!((rejected.status, rejected.kind_or_body()), (423, "busy"));
}
