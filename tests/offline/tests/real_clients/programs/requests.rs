//! Runs a generated body as a handler under the idempotency layer.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use tairlock_tower::{Idempotency, IdempotencyLayer};
use tower::{Layer, ServiceExt, service_fn};

use super::run::{Failed, Outcome};

/// Sends the request with the key `id`. `handler` returns its outcome, and whether it has called
/// the bank.
///
/// The service has an error type of its own, so its 409 does not show an error of the library.
pub(super) async fn send(
    idempotency: Idempotency,
    id: u32,
    handler: impl Fn() -> BoxFuture<'static, (Outcome, bool)> + Clone + Send + 'static,
) -> Outcome {
    let service = service_fn(move |_: Request<Full<Bytes>>| {
        let handled = handler();
        async move {
            let (status, body) = match handled.await {
                (Ok(result), _) => (StatusCode::OK, result.to_string()),
                (Err(_), true) => (StatusCode::BAD_GATEWAY, String::new()),
                (Err(_), false) => (StatusCode::CONFLICT, String::new()),
            };
            let response = Response::builder().status(status).body(Full::<Bytes>::from(body));
            Ok::<_, Infallible>(response.unwrap())
        }
    });
    let request = Request::post("/").header("idempotency-key", id).body(Full::<Bytes>::default());
    let service = IdempotencyLayer::new(idempotency).global_scope().layer(service);
    let Ok(response) = service.oneshot(request.unwrap()).await;
    if response.status() != StatusCode::OK {
        return Err(Failed);
    }
    let body = response.into_body().collect().await.unwrap().to_bytes();
    Ok(serde_json::from_slice(&body).unwrap())
}
