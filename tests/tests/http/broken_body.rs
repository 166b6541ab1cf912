//! A handler has done its work, even if the body of its response then fails.

use std::{
    io,
    sync::atomic::{AtomicU32, Ordering},
};

use bytes::Bytes;
use futures_util::{Stream, stream};
use tairlock::Client;
use tairlock_tower::Idempotency;

fn pay(payments: &AtomicU32) -> impl Stream<Item = io::Result<Bytes>> + use<> {
    payments.fetch_add(1, Ordering::SeqCst);
    stream::iter([Err(io::Error::other("the receipt cannot be read"))])
}

#[actix_web::test]
async fn actix_does_not_repeat_the_work() {
    use actix_web::{App, HttpResponse, test, web};

    static PAYMENTS: AtomicU32 = AtomicU32::new(0);
    let idempotency = Idempotency::new(Client::in_memory());
    let app = App::new()
        .default_service(web::to(async || HttpResponse::Ok().streaming(pay(&PAYMENTS))))
        .wrap(tairlock_actix::IdempotencyMiddleware::new(idempotency).global_scope());
    let app = test::init_service(app).await;
    for _ in 0..2 {
        let request = test::TestRequest::post().insert_header(("idempotency-key", "k"));
        assert!(!test::call_service(&app, request.to_request()).await.status().is_success());
    }
    assert_eq!(PAYMENTS.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn axum_does_not_repeat_the_work() {
    use axum::{Router, body::Body, http::Request};
    use tower::ServiceExt as _;

    static PAYMENTS: AtomicU32 = AtomicU32::new(0);
    let app = Router::new().fallback(async || Body::from_stream(pay(&PAYMENTS))).layer(
        tairlock_axum::IdempotencyLayer::new(Idempotency::new(Client::in_memory())).global_scope(),
    );
    for _ in 0..2 {
        let request = Request::post("/").header("idempotency-key", "k").body(Body::empty());
        assert!(!app.clone().oneshot(request.unwrap()).await.unwrap().status().is_success());
    }
    assert_eq!(PAYMENTS.load(Ordering::SeqCst), 1);
}
