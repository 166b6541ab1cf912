//! Tests of [`IdempotencyLayer`] around services that no web framework has.

use std::{
    convert::Infallible,
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use tairlock::Client;
use tower::{ServiceBuilder, ServiceExt as _, service_fn, timeout::TimeoutLayer};

use super::{Idempotency, IdempotencyLayer, OnIncomplete};

type Body = Full<Bytes>;

fn pay() -> Request<Body> {
    Request::post("/pay").header("idempotency-key", "a").body(Body::default()).unwrap()
}

#[tokio::test]
async fn time_limit_below_the_layer_leaves_request_incomplete() {
    for (on_incomplete, charges) in [(OnIncomplete::Reject, 1), (OnIncomplete::Rerun, 2)] {
        let charged = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&charged);
        let idempotency = Idempotency::new(Client::in_memory()).on_incomplete(on_incomplete);
        let service = ServiceBuilder::new()
            .layer(IdempotencyLayer::new(idempotency).global_scope())
            .layer(TimeoutLayer::new(Duration::from_millis(10)))
            .service(service_fn(move |_: Request<Body>| {
                count.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<Result<Response<Body>, Infallible>>()
            }));
        service.clone().oneshot(pay()).await.expect_err("the time limit");
        let again = service.oneshot(pay()).await;
        assert_eq!(again.ok().map(|again| again.status().as_u16()), (charges == 1).then_some(409));
        assert_eq!(charged.load(Ordering::SeqCst), charges, "{on_incomplete:?}");
    }
}

#[tokio::test]
async fn trailers_are_sent_and_replayed() {
    let idempotency = Idempotency::new(Client::in_memory());
    let service = ServiceBuilder::new()
        .layer(IdempotencyLayer::new(idempotency).global_scope())
        .service(service_fn(async |_: Request<Body>| {
            let fields = [("grpc-status", "0"), ("link", "a"), ("link", "b")];
            let trailers = HeaderMap::from_iter(fields.map(|(name, value)| {
                (http::HeaderName::from_static(name), HeaderValue::from_static(value))
            }));
            let body = Body::from("x").with_trailers(ready(Some(Ok(trailers))));
            Ok::<_, Infallible>(Response::new(body))
        }));
    for _ in 0..2 {
        let response = service.clone().oneshot(pay()).await.unwrap();
        let collected = response.into_body().collect().await.unwrap();
        assert_eq!(collected.trailers().unwrap()["grpc-status"], "0");
        assert_eq!(Vec::from_iter(collected.trailers().unwrap().get_all("link")), ["a", "b"]);
        assert_eq!(collected.to_bytes(), "x");
    }
}

#[tokio::test]
async fn layer_that_is_applied_twice_executes_once() {
    let idempotency = Idempotency::new(Client::in_memory());
    let layer = IdempotencyLayer::new(idempotency).global_scope();
    let service = ServiceBuilder::new().layer(layer.clone()).layer(layer).service(service_fn(
        async |_: Request<Body>| Ok::<_, Infallible>(Response::new(Body::from("paid"))),
    ));
    for replayed in [false, true] {
        let response = service.clone().oneshot(pay()).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers().contains_key("idempotency-replayed"), replayed);
    }
}
