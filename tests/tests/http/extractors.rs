//! Tests of extractors: what their keys are read from, closures, and two in one handler.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use actix_web::{
    App, FromRequest as _, HttpMessage as _, ResponseError as _,
    test::{self, TestRequest},
    web,
};
use axum::{
    Router,
    body::Body,
    http::Request,
    middleware::{Next, from_fn},
    routing::put,
};
use http_body_util::BodyExt as _;
use tairlock::{Client, KeyBuilder, testing::TestStore};
use tairlock_actix::TairlockMiddleware;
use tairlock_axum::TairlockLayer;
use tairlock_tower::{InvalidLockKey, LockKey, Rejection, RequestHead, RequestOutcome};
use tokio::sync::mpsc::unbounded_channel;
use tower::ServiceExt as _;

use crate::{fixtures::Probe, http_client::post, services::FRAMEWORKS, start_server, with_timeout};

/// A key that consists of each part of a request.
struct Head(String);

impl LockKey for Head {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        let tenant: String = request.parse_header("x-tenant")?;
        let user: u32 = request.extension().unwrap_or_default();
        let query = request.query().unwrap_or_default();
        Ok(Self(format!("{} {}?{query} {tenant} {user}", request.method(), request.path())))
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().value(&self.0)
    }
}

async fn key_on_actix(head: tairlock_actix::Locked<Head>) -> String {
    head.lease().key().to_string()
}

/// A nested router of axum hides the beginning of the path from its handlers.
#[actix_web::test]
async fn key_is_read_from_the_same_parts_in_both_frameworks() {
    let uri = "/shop/cart?id=1";
    let expected = "PUT /shop/cart?id=1 acme 7";
    let cart = put(async |head: tairlock_axum::Locked<Head>| head.lease().key().to_string());
    let app = Router::new().nest("/shop", Router::new().route("/cart", cart));
    let request = Request::put(uri).header("x-tenant", "acme").extension(7_u32).body(Body::empty());
    let response =
        app.layer(TairlockLayer::new(Client::in_memory())).oneshot(request.unwrap()).await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), expected);

    let request = TestRequest::put().uri(uri).insert_header(("x-tenant", "acme"));
    let request = request.to_request();
    request.extensions_mut().insert(7_u32);
    let app = test::init_service(
        App::new()
            .default_service(web::to(key_on_actix))
            .wrap(TairlockMiddleware::new(Client::in_memory())),
    )
    .await;
    assert_eq!(test::call_and_read_body(&app, request).await, expected);
}

#[actix_web::test]
async fn repeated_header_names_no_lock() {
    let app = Router::new().route("/", put(async |_: tairlock_axum::Locked<Head>| ()));
    let request = Request::put("/").header("x-tenant", "a").header("x-tenant", "b");
    let request = request.body(Body::empty()).unwrap();
    let response =
        app.layer(TairlockLayer::new(Client::in_memory())).oneshot(request).await.unwrap();
    assert_eq!(response.status(), 400);

    let request = TestRequest::put().append_header(("x-tenant", "a"));
    let request = request.append_header(("x-tenant", "b")).to_request();
    let app = App::new().default_service(web::to(key_on_actix));
    let app = test::init_service(app.wrap(TairlockMiddleware::new(Client::in_memory()))).await;
    assert_eq!(test::call_service(&app, request).await.status(), 400);
}

#[actix_web::test]
async fn extractor_without_its_layer_is_a_server_error() {
    let app = Router::new().route("/", put(async |_: tairlock_axum::Locked<Head>| ()));
    let request = Request::put("/").header("x-tenant", "acme").body(Body::empty()).unwrap();
    let response = app.with_state(Client::in_memory()).oneshot(request).await.unwrap();
    assert!(matches!(response.extensions().get(), Some(Rejection::LayerMissing)));
    assert_eq!(response.status(), 500);

    let request = TestRequest::put().insert_header(("x-tenant", "acme"));
    let request = request.app_data(Client::in_memory()).to_http_request();
    let rejected =
        tairlock_actix::Locked::<Head>::extract(&request).await.err().expect("no middleware");
    assert!(matches!(rejected.rejection(), Rejection::LayerMissing), "{rejected:?}");
    assert_eq!(rejected.status_code(), 500);
}

/// The layer is on the whole router, and must not keep its long polls alive.
#[tokio::test]
async fn request_without_a_lock_is_cancelled_and_has_no_time_limit() {
    let store = TestStore::new();
    let running = Arc::new(());
    let of_handler = Arc::downgrade(&running);
    let work = async |running: Weak<()>| {
        let _running = running.upgrade();
        pending::<()>().await;
    };
    let of_early = of_handler.clone();
    let early = move |head: tairlock_axum::Locked<Head>| {
        drop(head.into_lock());
        work(of_early)
    };
    let app =
        Router::new().route("/poll", put(move || work(of_handler))).route("/early", put(early));
    let app = app.layer(TairlockLayer::new(store.client()));
    let [poll, early] = ["/poll", "/early"].map(|path| {
        let request = Request::put(path).header("x-tenant", "acme").body(Body::empty()).unwrap();
        tokio::spawn(app.clone().oneshot(request))
    });
    store.advance(Duration::from_secs(1)).await;
    store.assert_all_released();
    store.advance(Duration::from_secs(600)).await;
    assert!(!early.is_finished() && !poll.is_finished());
    poll.abort();
    assert!(poll.await.is_err());
    assert_eq!(Arc::strong_count(&running), 2);
}

/// A middleware's task outlives a request that still waits for its lock. Nobody would keep that lock.
#[tokio::test]
async fn handler_of_a_dropped_request_does_not_start_in_another_task() {
    let store = TestStore::new();
    let elsewhere = store.hold("PUT /? acme 0");
    let (spawned, mut tasks) = unbounded_channel();
    let spawn = move |request: Request<Body>, next: Next| {
        spawned.send(tokio::spawn(next.run(request))).expect("the test listens");
        pending::<()>()
    };
    let app = Router::new().route("/", put(async |_: tairlock_axum::Locked<Head>| ()));
    let app = app.layer(from_fn(spawn)).layer(TairlockLayer::new(store.client()));
    let request = Request::put("/").header("x-tenant", "acme").body(Body::empty()).unwrap();
    let task = tokio::select! {
        _ = app.oneshot(request) => panic!("a response"),
        task = tasks.recv() => task.expect("a task"),
    };
    drop(elsewhere);
    let response = store.run(task).await.expect("no panic");
    assert_eq!(response.status(), 503);
    assert_eq!(response.extensions().get(), Some(&RequestOutcome::NotExecuted));
    store.assert_all_released();
}

/// The closure is `|_item| async move { … }`, which drops its argument at once.
#[tokio::test(flavor = "multi_thread")]
async fn closure_that_ignores_its_extractor_excludes() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        probe.close_gate();
        let other = async {
            probe.started().await;
            let other = post(service.addr, "/short-wait/1", &[], "");
            tokio::select! {
                other = other => assert_eq!(other.status, 423, "{framework:?}"),
                () = probe.started() => panic!("{framework:?}: two handlers run at once"),
            }
            probe.open_gate();
        };
        let first = post(service.addr, "/closure/1", &[], "");
        let (first, ()) = tokio::join!(with_timeout(first), with_timeout(other));
        assert_eq!(first.status, 200);
        probe.wait_unlocked("item:1").await;
    }
}

/// A request that held the second lock while it waited for the first would deadlock with one that did the opposite.
#[tokio::test(flavor = "multi_thread")]
async fn two_locks_are_acquired_in_order() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let probe = Probe::new(Client::connect(server.url()).await.expect("a client"));
        let elsewhere = Client::connect(server.url()).await.expect("a client");
        let service = framework.serve(&probe).await;
        let first = elsewhere.lock("item:1").acquire().await.expect("it is free");
        let other = async {
            probe.wait_for_waiter("item:1").await;
            assert!(probe.is_unlocked("page:1").await, "{framework:?}");
            assert!(first.release().await.expect("the server answers").was_held());
        };
        let both = post(service.addr, "/two/1", &[], "");
        let (both, ()) = tokio::join!(with_timeout(both), with_timeout(other));
        assert_eq!(both.status, 200, "{framework:?}");
    }
}
