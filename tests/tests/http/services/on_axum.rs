//! The service on axum.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    extract::{FromRef, Path, State},
    http::{StatusCode, request::Parts},
    response::{AppendHeaders, IntoResponse, Response},
    routing::{get, post},
};
use tairlock::{Client, KeyBuilder, distributed_lock};
use tairlock_axum::{
    IdempotencyLayer, LockLayer, LockRejection, Locked, Permit, Problem, TairlockLayer,
    idempotency::ExecutionMark,
    mode::{Read, Write},
};
use tokio::net::TcpListener;

use super::{LINKS, Service, endless, streamed};
use crate::{
    fixtures::{Item, ItemNoWait, Page, Probe, Report, Slug, book, book_by_value, debit_and_book},
    rejections,
};

#[derive(Clone)]
struct AppState(Arc<Probe>);

impl FromRef<AppState> for Client {
    fn from_ref(state: &AppState) -> Self {
        state.0.locks.clone()
    }
}

pub(super) async fn serve(probe: Arc<Probe>) -> Service {
    let account = |parts: &Parts| {
        let account =
            parts.headers.get("x-account").map_or(Ok("guest"), |account| account.to_str());
        Some(account.ok()?.to_owned()).filter(|account| account != "unknown")
    };
    let idempotency = IdempotencyLayer::new(probe.idempotency.clone()).scope(account);
    let unscoped = IdempotencyLayer::new(probe.idempotency.clone()).compare_authorization();
    let by_id = LockLayer::new(probe.locks.clone(), |request: &Parts| {
        let id = request.uri.path().strip_prefix("/layered/")?;
        Some(KeyBuilder::new().literal("item:").value(id))
    });
    let by_id = by_id.options(|lock| lock.wait(Duration::from_secs(50)));
    let by_page = LockLayer::new(probe.locks.clone(), |request: &Parts| {
        let id = request.uri.path().strip_prefix("/layered-page/")?;
        Some(KeyBuilder::new().literal("page:").value(id))
    });
    let by_page = by_page.options(|lock| lock.wait(Duration::ZERO));
    let (reading, writing) = (by_page.clone().mode(Read), by_page.mode(Write));
    let limited = LockLayer::for_key::<Report>(probe.locks.clone()).permits(Report::PERMITS);
    let item = LockLayer::new(probe.locks.clone(), |_: &Parts| Some("item:1"));
    let item = item.options(|lock| lock.wait(Duration::ZERO));
    let closure = |State(state): State<AppState>, _item: Locked<Item>, _upload: String| async move {
        state.0.run_handler().await;
    };
    let guarded = Router::new()
        .route("/closure/{id}", post(closure))
        .route("/short-wait/{id}", post(short_wait))
        .route("/no-wait/{id}", post(no_wait))
        .route("/layered/{id}", post(layered).layer(item.clone()))
        .route("/delegating/{id}", post(delegating))
        .layer(idempotency.clone());
    let global = unscoped.clone().global_scope();
    let nested = Router::new().route("/once", post(idempotent)).layer(idempotency.clone());
    let app = Router::new()
        .route("/attribute/{id}", post(attribute))
        .route("/extractor/{id}", post(extractor))
        .route("/no-wait/{id}", post(no_wait))
        .route("/short-wait/{id}", post(short_wait))
        .route("/word/{word}", post(lock_word))
        .route("/word-extractor/{word}", post(extract_word))
        .route("/panic/{id}", post(panic_under_attribute))
        .route("/panic-extractor/{id}", post(panic_under_extractor))
        .route("/run/{id}", post(run))
        .route("/layered/{id}", post(layered).layer(by_id))
        .route("/page/{id}", get(read_page).post(write_page))
        .route("/layered-page/{id}", get(unlocked).layer(reading))
        .route("/layered-page/{id}", post(unlocked).layer(writing))
        .route("/report", post(report))
        .route("/export", post(async |_: Permit<Report>| Body::from_stream(endless())))
        .route(
            "/layered-export",
            post(async || Body::from_stream(endless())).layer(limited.clone()),
        )
        .route("/attribute-report", post(attribute_report))
        .route("/layered-report", post(unlocked).layer(limited))
        .route("/queued/{id}", post(queued))
        .route("/reject/{kind}", get(reject))
        .route(
            "/reentrant",
            post(reentrant).layer::<_, Infallible>(idempotency.clone()).layer(item),
        )
        .route("/once", post(idempotent).layer(idempotency.clone()))
        .route("/other", post(idempotent).layer(idempotency))
        .route("/unscoped", post(idempotent).layer(unscoped))
        .route("/global", post(idempotent).layer(global))
        .route("/closure/{id}", post(closure))
        .route("/two/{id}", post(two_locks))
        .nest("/guarded", guarded)
        .nest("/nested", nested)
        .layer(TairlockLayer::new(probe.locks.clone()))
        .layer(Extension(probe.rejection_handler.clone()))
        .with_state(AppState(probe));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr = listener.local_addr().expect("an address");
    let task = tokio::spawn(async move { axum::serve(listener, app).await });
    Service { addr, stop: Some(Box::new(move || task.abort())) }
}

#[distributed_lock(key = "item:{id}", using = state.0.locks, wait = 50)]
async fn attribute(
    State(state): State<AppState>,
    Path(id): Path<u64>,
) -> Result<String, LockRejection> {
    state.0.run_handler().await;
    Ok(format!("item {id}"))
}

async fn extractor(State(state): State<AppState>, item: Locked<Item>) -> String {
    state.0.run_handler().await;
    format!("item {}", item.0)
}

async fn no_wait(State(state): State<AppState>, item: Locked<ItemNoWait>) -> String {
    state.0.run_handler().await;
    format!("item {}", item.0.0)
}

#[distributed_lock(key = "item:{id}", using = state.0.locks, wait = "20ms")]
async fn short_wait(
    State(state): State<AppState>,
    Path(id): Path<u64>,
) -> Result<String, LockRejection> {
    state.0.run_handler().await;
    Ok(format!("item {id}"))
}

#[distributed_lock(key = "word:{word}", using = state.0.locks, lease = lease)]
async fn lock_word(
    State(state): State<AppState>,
    Path(word): Path<String>,
) -> Result<String, LockRejection> {
    Ok(lease.key().to_string())
}

async fn extract_word(word: Locked<Slug>) -> String {
    word.lease().key().to_string()
}

#[distributed_lock(key = "item:{id}", using = state.0.locks)]
async fn panic_under_attribute(
    State(state): State<AppState>,
    Path(id): Path<u64>,
) -> Result<String, LockRejection> {
    state.0.run_handler().await;
    panic!("item {id}, as the test expects");
}

async fn panic_under_extractor(State(state): State<AppState>, item: Locked<Item>) -> String {
    state.0.run_handler().await;
    panic!("item {}, as the test expects", item.0);
}

async fn run(State(state): State<AppState>, item: Locked<Item>) -> Result<String, LockRejection> {
    let id = item.0;
    let work = async {
        state.0.run_handler().await;
        Ok(format!("item {id}"))
    };
    item.into_lock().run(work).await
}

async fn layered(State(state): State<AppState>, Path(id): Path<u64>) -> String {
    state.0.run_handler().await;
    format!("item {id}")
}

async fn read_page(State(state): State<AppState>, _page: Locked<Page, Read>) {
    state.0.run_handler().await;
}

async fn write_page(State(state): State<AppState>, _page: Locked<Page, Write>) {
    state.0.run_handler().await;
}

async fn report(State(state): State<AppState>, _permit: Permit<Report>) {
    state.0.run_handler().await;
}

#[distributed_lock(key = "report", permits = Report::PERMITS, using = state.0.locks, wait = 0)]
async fn attribute_report(State(state): State<AppState>) -> Result<(), LockRejection> {
    state.0.run_handler().await;
    Ok(())
}

/// A handler for the layers, which lock around it.
async fn unlocked(State(state): State<AppState>) {
    state.0.run_handler().await;
}

/// As `attribute`, and counted as running while it waits for the lock.
async fn queued(state: State<AppState>, id: Path<u64>) -> Result<String, LockRejection> {
    let probe = Arc::clone(&state.0.0);
    let _running = probe.start();
    attribute(state, id).await
}

/// Calls another handler after its own side effect.
async fn delegating(state: State<AppState>, id: Path<u64>) -> Result<String, LockRejection> {
    state.0.0.run_handler().await;
    short_wait(state, id).await
}

async fn two_locks(_item: Locked<Item>, _page: Locked<Page>) {}

#[distributed_lock(key = "item:1", using = locks, reentrant = true, wait = 0)]
async fn reentrant(State(locks): State<Client>) -> Result<(), LockRejection> {
    Ok(())
}

async fn reject(State(state): State<AppState>, Path(kind): Path<String>) -> LockRejection {
    LockRejection::new(rejections::of_kind(&kind), state.0.rejection_handler.clone())
}

async fn idempotent(
    State(state): State<AppState>,
    mark: Option<Extension<ExecutionMark>>,
    body: String,
) -> Response {
    if body == "book at once" {
        drop(state.0.start());
        return book_by_value(&state.0.locks).await.map_err(LockRejection::from).into_response();
    }
    let nth = state.0.run_handler().await;
    let headers = [
        ("location", format!("/things/{nth}")),
        ("x-message-id", "7".to_owned()),
        ("set-cookie", "a=b".to_owned()),
    ];
    match body.as_str() {
        "fail" => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        "fail at first" if !mark.is_some_and(|it| it.is_rerun()) => {
            StatusCode::BAD_GATEWAY.into_response()
        }
        "debit, refuse" => {
            _ = debit_and_book(&state.0.locks).await;
            (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")]).into_response()
        }
        "debit, 423" => {
            debit_and_book(&state.0.locks).await.map_err(|_| StatusCode::LOCKED).into_response()
        }
        "debit, nothing done" => {
            let booked = debit_and_book(&state.0.locks).await;
            booked.map_err(|error| LockRejection::from(error).not_executed()).into_response()
        }
        "refuse" => StatusCode::UNAUTHORIZED.into_response(),
        "later" => (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", "1")]).into_response(),
        "lost" => LockRejection::from(rejections::of_kind("lost")).into_response(),
        "book" => book(&state.0.locks).await.map_err(LockRejection::from).into_response(),
        "book, own error" => {
            let booked = book(&state.0.locks).await;
            booked.map_err(|error| Problem::from_error(&error).status).into_response()
        }
        "lost, nothing done" => {
            LockRejection::from(rejections::of_kind("lost")).not_executed().into_response()
        }
        "book, nothing done" => {
            let booked = book(&state.0.locks).await;
            booked.map_err(|error| LockRejection::from(error).not_executed()).into_response()
        }
        "absent" | "conflict" | "exhausted" | "unavailable" => {
            LockRejection::from(rejections::of_kind(&body)).into_response()
        }
        "3" | "14" | "16" => [("grpc-status", body)].into_response(),
        "endless" => Body::from_stream(streamed::endless()).into_response(),
        "panic" => panic!("as the test expects"),
        "long" => Body::from_stream(Chunks(streamed::chunks().into_iter())).into_response(),
        _ => {
            let links = AppendHeaders(LINKS.map(|link| ("link", link)));
            (StatusCode::CREATED, headers, links, format!("thing {nth}: {body}")).into_response()
        }
    }
}

struct Chunks(std::array::IntoIter<&'static str, { streamed::CHUNKS }>);

impl futures_core::Stream for Chunks {
    type Item = Result<&'static str, Infallible>;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Self::Item>> {
        std::task::Poll::Ready(self.0.next().map(Ok))
    }
}
