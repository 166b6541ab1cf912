//! The loss of any lock of a request ends its handler, whichever layer has taken that lock.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use actix_web::{App, body::MessageBody, dev::ServiceRequest, middleware, test, web};
use axum::{Router, body::Body, http::Request, middleware::Next, routing::get};
use tairlock::{Client, KeyBuilder, LossReason, testing::TestStore};
use tairlock_actix::TairlockMiddleware;
use tairlock_axum::TairlockLayer;
use tairlock_tower::{InvalidLockKey, LockKey, RequestHead};
use tower::ServiceExt as _;

struct Key<const N: u8>;

impl<const N: u8> LockKey for Key<N> {
    fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        Ok(Self)
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().value(&N)
    }
}

/// Has a reference to `running` until it is dropped.
async fn work(running: Weak<()>) -> &'static str {
    let _running = running.upgrade();
    pending().await
}

/// A middleware takes the lock 0, and the handler takes 1 and 2, under a second layer if `is_nested`.
async fn on_axum(client: Client, is_nested: bool, running: Weak<()>) -> u16 {
    use tairlock_axum::Locked;
    let mut route = get(move |_: Locked<Key<1>>, _: Locked<Key<2>>| work(running));
    if is_nested {
        route = route.layer(TairlockLayer::new(client.clone()));
    }
    let outer = |_: Locked<Key<0>>, request: Request<Body>, next: Next| next.run(request);
    let app = Router::new().route("/", route).layer(axum::middleware::from_fn(outer));
    let response = app.layer(TairlockLayer::new(client)).oneshot(Request::new(Body::empty()));
    response.await.unwrap().status().as_u16()
}

async fn on_actix(client: Client, is_nested: bool, running: Weak<()>) -> u16 {
    use tairlock_actix::Locked;
    async fn outer(
        _: Locked<Key<0>>,
        request: ServiceRequest,
        next: middleware::Next<impl MessageBody>,
    ) -> actix_web::Result<actix_web::dev::ServiceResponse<impl MessageBody>> {
        next.call(request).await
    }
    let inner = middleware::Condition::new(is_nested, TairlockMiddleware::new(client.clone()));
    let handler = move |_: Locked<Key<1>>, _: Locked<Key<2>>| work(running.clone());
    let route = web::resource("/").to(handler).wrap(inner).wrap(middleware::from_fn(outer));
    let app = App::new().wrap(TairlockMiddleware::new(client)).service(route);
    let app = test::init_service(app).await;
    let response = test::try_call_service(&app, test::TestRequest::get().to_request()).await;
    response.map_or_else(|it| it.error_response().status(), |it| it.status()).as_u16()
}

#[actix_web::test]
async fn handler_ends_with_any_of_its_locks_with_or_without_its_client() {
    for case in 0..24 {
        let [is_actix, is_nested, hangs_up] = [1, 2, 4].map(|bit| case & bit != 0);
        let (store, running, lost) = (TestStore::new(), Arc::new(()), case / 8);
        let (client, of_handler) = (store.client(), Arc::downgrade(&running));
        let request = match is_actix {
            true => actix_web::rt::spawn(on_actix(client, is_nested, of_handler)),
            false => actix_web::rt::spawn(on_axum(client, is_nested, of_handler)),
        };
        store.advance(Duration::from_secs(1)).await;
        if hangs_up {
            request.abort();
            store.advance(Duration::from_secs(1)).await;
        }
        assert_eq!(Arc::strong_count(&running), 2, "case {case}");
        store.lose(lost.to_string(), LossReason::Expired);
        store.advance(Duration::from_millis(1)).await;
        assert_eq!(Arc::strong_count(&running), 1, "case {case}");
        assert_eq!(request.await.ok(), (!hangs_up).then_some(503), "case {case}");
        store.advance(Duration::from_secs(3)).await;
        store.assert_all_released();
    }
}
