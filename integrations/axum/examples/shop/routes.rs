//! The shop's routes.

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use example_shop::{CheckoutError, Order, Receipt, Report, Shop};
use serde::Deserialize;
use serde_json::json;
use tairlock::distributed_lock;
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection};

pub(crate) fn routes(shop: Shop, idempotency: Idempotency) -> Router {
    // This shop has no accounts. One that has them sets `.scope(…)`.
    let idempotency = IdempotencyLayer::new(idempotency).global_scope();
    Router::new()
        .route("/stock/{sku}", get(left).put(fill))
        .route("/orders/{id}/checkout", post(checkout).layer(idempotency))
        .route("/report", get(report))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .with_state(shop)
}

/// Checks out an order, one request at a time on all instances. The second one finds the order paid.
///
/// A checkout that has begun runs to its end, even if the customer disconnects.
#[distributed_lock(key = "order:{id}", using = shop.locks, wait = 10, on_cancel = finish)]
async fn checkout(
    State(shop): State<Shop>,
    Path(id): Path<u64>,
    Json(order): Json<Order>,
) -> Result<(StatusCode, Json<Receipt>), AppError> {
    let receipt = shop.check_out(id, order).await?;
    Ok((StatusCode::CREATED, Json(receipt)))
}

#[derive(Deserialize)]
struct Fill {
    left: u32,
}

async fn fill(
    State(shop): State<Shop>,
    Path(sku): Path<String>,
    Json(fill): Json<Fill>,
) -> Result<Response, LockRejection> {
    let left = shop.fill(&sku, fill.left).await?;
    Ok(Json(json!({ "left": left })).into_response())
}

async fn left(
    State(shop): State<Shop>,
    Path(sku): Path<String>,
) -> Result<Response, LockRejection> {
    Ok(Json(json!({ "left": shop.left(&sku).await? })).into_response())
}

async fn report(State(shop): State<Shop>) -> Result<Json<Report>, LockRejection> {
    Ok(Json(shop.last_report().await?))
}

async fn ready(State(shop): State<Shop>) -> StatusCode {
    if shop.is_ready().await { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

async fn metrics(State(shop): State<Shop>) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], shop.metrics()).into_response()
}

/// The error of a checkout, as a response.
struct AppError(CheckoutError);

impl<E: Into<CheckoutError>> From<E> for AppError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for AppError {
    fn into_response(self) -> Response {
        let (status, error) = match self.0 {
            // A checkout is safe to retry at any step, so the error must not block its `Idempotency-Key`.
            CheckoutError::Lock(error) => {
                return LockRejection::from(error).not_executed().into_response();
            }
            CheckoutError::AlreadyPaid => (StatusCode::CONFLICT, "paid already"),
            CheckoutError::SoldOut => (StatusCode::CONFLICT, "sold out"),
            CheckoutError::Declined => (StatusCode::PAYMENT_REQUIRED, "declined"),
            // With `Retry-After`, the idempotency layer executes the retry.
            CheckoutError::NoReply => {
                let body = Json(json!({ "error": "pending; repeat this order" }));
                return (StatusCode::BAD_GATEWAY, [(header::RETRY_AFTER, "5")], body)
                    .into_response();
            }
        };
        (status, Json(json!({ "error": error }))).into_response()
    }
}
