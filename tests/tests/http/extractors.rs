//! Tests of extractors: what their keys are read from, closures, and two in one handler.

use actix_web::{FromRequest as _, HttpMessage as _, ResponseError as _, test::TestRequest};
use axum::{Router, body::Body, http::Request, routing::put};
use http_body_util::BodyExt as _;
use tairlock::{Client, KeyBuilder};
use tairlock_tower::{InvalidLockKey, LockKey, Rejection, RequestHead};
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

/// A nested router of axum hides the beginning of the path from its handlers.
#[actix_web::test]
async fn key_is_read_from_the_same_parts_in_both_frameworks() {
    let uri = "/shop/cart?id=1";
    let expected = "PUT /shop/cart?id=1 acme 7";
    let cart = put(async |head: tairlock_axum::Locked<Head>| head.lease().key().to_string());
    let app = Router::new().nest("/shop", Router::new().route("/cart", cart));
    let request = Request::put(uri).header("x-tenant", "acme").extension(7_u32).body(Body::empty());
    let response = app.with_state(Client::in_memory()).oneshot(request.unwrap()).await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), expected);

    let request = TestRequest::put().uri(uri).insert_header(("x-tenant", "acme"));
    let request = request.app_data(Client::in_memory()).to_http_request();
    request.extensions_mut().insert(7_u32);
    let head = tairlock_actix::Locked::<Head>::extract(&request).await.expect("it is free");
    assert_eq!(head.lease().key().to_string(), expected);
}

#[actix_web::test]
async fn repeated_header_names_no_lock() {
    let app = Router::new().route("/", put(async |_: tairlock_axum::Locked<Head>| ()));
    let request = Request::put("/").header("x-tenant", "a").header("x-tenant", "b");
    let request = request.body(Body::empty()).unwrap();
    let response = app.with_state(Client::in_memory()).oneshot(request).await.unwrap();
    assert_eq!(response.status(), 400);

    let request = TestRequest::put().append_header(("x-tenant", "a"));
    let request = request.append_header(("x-tenant", "b")).app_data(Client::in_memory());
    let extracted = tairlock_actix::Locked::<Head>::extract(&request.to_http_request()).await;
    assert_eq!(extracted.err().expect("no key").status_code(), 400);
}

#[actix_web::test]
async fn extractor_without_a_client_is_a_server_error() {
    let request = TestRequest::put().insert_header(("x-tenant", "acme")).to_http_request();
    let rejected =
        tairlock_actix::Locked::<Head>::extract(&request).await.err().expect("no client");
    assert!(matches!(rejected.rejection(), Rejection::ClientMissing), "{rejected:?}");
    assert_eq!(rejected.status_code(), 500);
}

/// On actix the closure is `|_item| async move { … }`, which drops its argument at once. On axum it is `async |_item|`.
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
