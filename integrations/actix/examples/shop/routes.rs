//! The shop's routes.

use actix_web::{
    HttpResponse, ResponseError, get,
    http::{StatusCode, header},
    post, put,
    web::{Data, Json, Path, ServiceConfig, scope},
};
use example_shop::{CheckoutError, Order, Receipt, Shop};
use serde::Deserialize;
use serde_json::json;
use tairlock::distributed_lock;
use tairlock_actix::{Idempotency, IdempotencyMiddleware, LockRejection};

pub(crate) fn routes(shop: Shop, idempotency: Idempotency) -> impl FnOnce(&mut ServiceConfig) {
    move |app| {
        // This shop has no accounts. One that has them sets `.scope(…)`.
        let once = IdempotencyMiddleware::new(idempotency).global_scope();
        app.app_data(Data::new(shop))
            .service(fill)
            .service(stock)
            .service(report)
            .service(ready)
            .service(metrics)
            .service(scope("/orders").wrap(once).service(checkout));
    }
}

/// Checks out an order, one request at a time on all instances. The second one finds the order paid.
///
/// A checkout that has begun runs to its end, even if the customer disconnects.
#[post("/{id}/checkout")]
#[distributed_lock(key = "order:{id}", using = shop.locks, wait = 10, on_cancel = finish)]
async fn checkout(
    shop: Data<Shop>,
    id: Path<u64>,
    order: Json<Order>,
) -> Result<(Json<Receipt>, StatusCode), AppError> {
    let receipt = shop.check_out(*id, order.into_inner()).await?;
    // `on_cancel = finish` needs a result that is `Send`, which `HttpResponse` is not.
    Ok((Json(receipt), StatusCode::CREATED))
}

#[derive(Deserialize)]
struct Fill {
    left: u32,
}

#[put("/stock/{sku}")]
async fn fill(
    shop: Data<Shop>,
    sku: Path<String>,
    fill: Json<Fill>,
) -> Result<HttpResponse, LockRejection> {
    let left = shop.fill(&sku, fill.left).await?;
    Ok(HttpResponse::Ok().json(json!({ "left": left })))
}

#[get("/stock/{sku}")]
async fn stock(shop: Data<Shop>, sku: Path<String>) -> Result<HttpResponse, LockRejection> {
    Ok(HttpResponse::Ok().json(json!({ "left": shop.left(&sku).await? })))
}

#[get("/report")]
async fn report(shop: Data<Shop>) -> Result<HttpResponse, LockRejection> {
    Ok(HttpResponse::Ok().json(shop.last_report().await?))
}

#[get("/ready")]
async fn ready(shop: Data<Shop>) -> HttpResponse {
    HttpResponse::new(if shop.is_ready().await {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    })
}

#[get("/metrics")]
async fn metrics(shop: Data<Shop>) -> HttpResponse {
    HttpResponse::Ok().content_type("text/plain; version=0.0.4").body(shop.metrics())
}

/// The error of a checkout, as a response.
#[derive(Debug)]
struct AppError(CheckoutError);

impl<E: Into<CheckoutError>> From<E> for AppError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl std::fmt::Display for AppError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            CheckoutError::Lock(error) => error.fmt(f),
            CheckoutError::AlreadyPaid => f.write_str("paid already"),
            CheckoutError::SoldOut => f.write_str("sold out"),
            CheckoutError::Declined => f.write_str("declined"),
            CheckoutError::NoReply => f.write_str("pending; repeat this order"),
        }
    }
}

impl ResponseError for AppError {
    fn status_code(&self) -> StatusCode {
        match &self.0 {
            CheckoutError::Lock(error) => LockRejection::from(error.clone()).status_code(),
            CheckoutError::AlreadyPaid | CheckoutError::SoldOut => StatusCode::CONFLICT,
            CheckoutError::Declined => StatusCode::PAYMENT_REQUIRED,
            CheckoutError::NoReply => StatusCode::BAD_GATEWAY,
        }
    }

    fn error_response(&self) -> HttpResponse {
        match &self.0 {
            // A checkout is safe to retry at any step, so the error must not block its `Idempotency-Key`.
            CheckoutError::Lock(error) => {
                LockRejection::from(error.clone()).not_executed().error_response()
            }
            // With `Retry-After`, the idempotency middleware executes the retry.
            CheckoutError::NoReply => HttpResponse::build(self.status_code())
                .insert_header((header::RETRY_AFTER, "5"))
                .json(json!({ "error": self.to_string() })),
            _ => HttpResponse::build(self.status_code()).json(json!({ "error": self.to_string() })),
        }
    }
}
