//! Tests of trailers: the layers pass those of a request on, and read a gRPC status in those of a response.

use std::{convert::Infallible, future::ready};

use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, request::Parts},
    routing::post,
};
use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use tairlock::Client;
use tairlock_axum::{Idempotency, IdempotencyLayer, LockLayer};
use tower::ServiceExt as _;

const DIGEST: HeaderName = HeaderName::from_static("digest");

async fn body_and_digest(request: Request) -> String {
    let body = request.into_body().collect().await.expect("it is complete");
    let digest = body.trailers().and_then(|trailers| trailers.get(DIGEST)).cloned();
    format!("{:?} {digest:?}", body.to_bytes())
}

#[tokio::test]
async fn request_trailers_reach_handler_below_layers() {
    let locks = Client::in_memory();
    let once = IdempotencyLayer::new(Idempotency::new(locks.clone())).global_scope();
    let lock = LockLayer::new(locks, |_: &Parts| Some("a"));
    let app: Router = Router::new()
        .route("/once", post(body_and_digest).layer(once))
        .route("/locked", post(body_and_digest).layer(lock));
    for path in ["/once", "/locked"] {
        let trailers = HeaderMap::from_iter([(DIGEST, HeaderValue::from_static("7f"))]);
        let body = Full::from("paid").with_trailers(ready(Some(Ok(trailers))));
        let request = Request::post(path).header("idempotency-key", "a").body(Body::new(body));
        let response = app.clone().oneshot(request.expect("a request")).await.expect("infallible");
        let body = response.into_body().collect().await.expect("it is complete");
        assert_eq!(body.to_bytes(), r#"b"paid" Some("7f")"#, "{path}");
    }
}

#[tokio::test]
async fn grpc_error_in_trailers_is_not_replayed() {
    for (code, second) in [("0", 200), ("3", 200), ("14", 409), ("5", 409)] {
        let respond = async move || {
            let status = (HeaderName::from_static("grpc-status"), HeaderValue::from_static(code));
            // The status counts although other trailers come before it.
            let trailers = [(DIGEST, HeaderValue::from_static("7f")), status]
                .map(|trailer| Frame::trailers(HeaderMap::from_iter([trailer])));
            let frames = [Frame::data(Bytes::from("message"))].into_iter().chain(trailers);
            Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>))))
        };
        let once = IdempotencyLayer::new(Idempotency::new(Client::in_memory())).global_scope();
        let app: Router = Router::new().route("/", post(respond).layer(once));
        for status in [200, second] {
            let request = Request::post("/").header("idempotency-key", "a").body(Body::empty());
            let response =
                app.clone().oneshot(request.expect("a request")).await.expect("infallible");
            assert_eq!(response.status(), status, "{code}");
            let body = response.into_body().collect().await.expect("it is complete");
            assert!(status == 409 || body.trailers().expect("trailers")["grpc-status"] == code);
        }
    }
}
