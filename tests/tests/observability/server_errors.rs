//! Tests of the event that names the cause of a response with status 500.

use std::{convert::Infallible, io, time::Duration};

use actix_web::{App, HttpResponse, test, web};
use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    response::Response,
    routing::{MethodRouter, post},
};
use bytes::Bytes;
use futures_util::stream;
use tairlock::{
    BackendErrorKind, Client, KeyBuilder, Lock, distributed_lock,
    testing::{Fault, TestStore},
};
use tairlock_actix::TairlockMiddleware;
use tairlock_axum::TairlockLayer;
use tairlock_tower::{Idempotency, InvalidLockKey, LockKey, LockLayer, PermitKey, RequestHead};
use tower::{Layer as _, ServiceExt as _, service_fn};
use tracing::Level;

use crate::recorder;

/// Each request is sent with both keys, so that an event for each key would show.
const KEYS: [&str; 2] = ["secret-1", "secret-2"];

const OTHER_NUMBER: &str = "is in use as a semaphore";

/// Asserts that the lock `name` has one event for each of these causes, and that none shows a key.
#[track_caller]
fn assert_logged(name: Option<&str>, causes: &[&str]) {
    let events: Vec<_> = {
        let store = recorder::store();
        let all = store.with_message("a request failed with a server error").into_iter();
        all.filter(|it| it.fields.get("name").map(String::as_str) == name).cloned().collect()
    };
    assert_eq!(events.len(), causes.len(), "{name:?}: {events:?}");
    for (event, cause) in events.iter().zip(causes) {
        assert_eq!((event.target, event.level), ("tairlock", Level::ERROR));
        assert!(event.fields["error"].contains(cause), "{event:?}");
        assert!(!format!("{event:?}").contains("secret"), "{event:?}");
    }
}

/// Returns a store in which both keys are semaphores of 3 permits, and a permit of each.
async fn store_in_use() -> (TestStore, Vec<tairlock::LockGuard>) {
    recorder::listen();
    let store = TestStore::new();
    let mut permits = Vec::new();
    for key in KEYS {
        permits.push(store.machine("old").semaphore(key, 3).acquire().await.expect("a permit"));
    }
    (store, permits)
}

fn request(key: &str) -> Request {
    Request::post("/").header("idempotency-key", key).body(Body::empty()).expect("a request")
}

async fn assert_axum_answers(store: &TestStore, route: MethodRouter<Client>, status: u16) {
    let app = Router::new().route("/", route).layer(TairlockLayer::new(store.client()));
    let app = app.with_state(store.client());
    for key in KEYS {
        assert_eq!(store.run(app.clone().oneshot(request(key))).await.unwrap().status(), status);
    }
}

async fn assert_actix_fails(configure: impl FnOnce(&mut web::ServiceConfig)) {
    let app = test::init_service(App::new().configure(configure)).await;
    for key in KEYS {
        let request = test::TestRequest::post().insert_header(("idempotency-key", key));
        assert_eq!(test::call_service(&app, request.to_request()).await.status(), 500);
    }
}

/// Defines a semaphore of 5 permits under the key that a request names.
macro_rules! limit {
    ($name:ident, $options:expr) => {
        struct $name(String);

        impl LockKey for $name {
            fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
                request.parse_header("idempotency-key").map(Self)
            }

            fn key(&self) -> KeyBuilder {
                KeyBuilder::new().value(&self.0)
            }

            fn options(lock: Lock) -> Lock {
                $options(lock)
            }
        }

        impl PermitKey for $name {
            fn permits(&self) -> u32 {
                5
            }
        }
    };
}

#[tokio::test]
async fn layer_logs_each_kind_of_server_error_once() {
    let (store, _permits) = store_in_use().await;
    let route = |permits| {
        let layer = LockLayer::new(store.client(), |request| {
            request.headers.get("idempotency-key").cloned()
        });
        post(async || ()).layer(layer.permits(permits).options(|lock| lock.name("failing-layer")))
    };
    assert_axum_answers(&store, route(5), 500).await;
    assert_axum_answers(&store, route(0), 500).await;
    for (kind, status) in [
        (BackendErrorKind::OutOfMemory, 503),
        (BackendErrorKind::Permission, 500),
        (BackendErrorKind::WrongType, 500),
    ] {
        store.inject(Fault::refused(kind).always());
        assert_axum_answers(&store, route(3), status).await;
        store.heal();
    }
    let refused = "cannot acquire";
    let causes = [OTHER_NUMBER, "cannot have 0 permits", refused, refused, refused];
    assert_logged(Some("failing-layer"), &causes);
}

/// A lock loses its name to an invalid option.
#[tokio::test]
async fn invalid_option_is_logged_under_the_name_of_its_type() {
    limit!(InvalidLayer, |lock: Lock| lock.ttl(Duration::ZERO));
    limit!(InvalidPermit, |lock: Lock| lock.ttl(Duration::ZERO));
    let (store, _permits) = store_in_use().await;
    let service = service_fn(async |_: Request| Ok::<_, Infallible>(Response::new(Body::empty())));
    let service = LockLayer::for_key::<InvalidLayer>(store.client()).layer(service);
    for key in KEYS {
        assert_eq!(service.clone().oneshot(request(key)).await.unwrap().status(), 500);
    }
    assert_logged(Some("InvalidLayer"), &["`ttl` is out of range"]);

    let route = post(async |_: tairlock_axum::Permit<InvalidPermit>| ());
    assert_axum_answers(&store, route, 500).await;
    assert_logged(Some("InvalidPermit"), &["`ttl` is out of range"]);
}

#[actix_web::test]
async fn extractors_log_another_number_of_permits_once() {
    limit!(OnAxum, |lock| lock);
    limit!(OnActix, |lock: Lock| lock.name("failing-on-actix"));
    let (store, _permits) = store_in_use().await;
    assert_axum_answers(&store, post(async |_: tairlock_axum::Permit<OnAxum>| ()), 500).await;
    assert_logged(Some("OnAxum"), &[OTHER_NUMBER]);

    let route = web::to(async |_: tairlock_actix::Permit<OnActix>| "");
    let route = route.wrap(TairlockMiddleware::new(store.client()));
    assert_actix_fails(|app| _ = app.route("/", route)).await;
    assert_logged(Some("failing-on-actix"), &[OTHER_NUMBER]);
}

#[actix_web::test]
async fn idempotent_requests_log_their_server_errors_once() {
    recorder::listen();
    let store = TestStore::new();
    let idempotency = Idempotency::new(store.client());
    let broken = async || {
        HttpResponse::Ok().streaming(stream::iter([Err::<Bytes, _>(io::Error::other("broken"))]))
    };
    let on_actix = async || {
        let middleware =
            tairlock_actix::IdempotencyMiddleware::new(idempotency.clone()).global_scope();
        assert_actix_fails(|app| _ = app.service(web::resource("/").to(broken).wrap(middleware)))
            .await;
    };
    store.inject(Fault::refused(BackendErrorKind::Permission).always());
    store.run(on_actix()).await;
    store.heal();
    store.inject(Fault::refused(BackendErrorKind::WrongType).always());
    let layer = tairlock_axum::IdempotencyLayer::new(idempotency.clone()).global_scope();
    assert_axum_answers(&store, post(async || ()).layer(layer), 500).await;
    store.heal();
    on_actix().await;
    assert_logged(Some("idempotency"), &["cannot read", "cannot read", "ended early"]);
}

#[actix_web::test]
async fn rejections_that_know_no_lock_are_logged_without_a_name() {
    #[distributed_lock(key = "secret-1", permits = 5, using = client)]
    async fn on_axum(State(client): State<Client>) -> Result<(), tairlock_axum::LockRejection> {
        Ok(())
    }
    #[distributed_lock(key = "secret-1", permits = permits, using = client)]
    async fn limited(client: &Client, permits: u32) -> Result<(), tairlock::Error> {
        Ok(())
    }
    async fn on_actix(client: web::Data<Client>) -> Result<String, tairlock_actix::LockRejection> {
        Ok(limited(&client, 0).await.map(|()| String::new())?)
    }
    limit!(WithoutLayer, |lock| lock);
    let (store, _permits) = store_in_use().await;
    assert_axum_answers(&store, post(on_axum), 500).await;
    let client = web::Data::new(store.client());
    assert_actix_fails(|app| _ = app.app_data(client).route("/", web::to(on_actix))).await;
    let route = web::to(async |_: tairlock_actix::Permit<WithoutLayer>| "");
    assert_actix_fails(|app| _ = app.route("/", route)).await;
    assert_logged(
        None,
        &[OTHER_NUMBER, "cannot have 0 permits", "`.wrap(TairlockMiddleware::new(client))`"],
    );
}
