//! The locks of a request whose handler is cut off, or meets a busy lock, on the clock of the test kit.

#![allow(clippy::disallowed_methods, reason = "sleeps are on a virtual clock")]

use std::time::Duration;

use actix_web::{App, error::ErrorGatewayTimeout, test, web};
use axum::{
    Router,
    body::Body,
    extract::{FromRequestParts, Path, Request},
    http::{StatusCode, request::Parts},
    middleware::{Next, from_fn},
    response::IntoResponse as _,
    routing::post,
};
use tairlock::{
    Error, KeyBuilder, default_client, distributed_lock, run_once,
    testing::{DefaultGuard, TestStore, set_default},
};
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection, Locked, TairlockLayer};
use tairlock_tower::{InvalidLockKey, LockKey, RequestHead};
use tokio::{
    task::LocalSet,
    time::{Instant, sleep, timeout},
};
use tower::ServiceExt as _;

const SECOND: Duration = Duration::from_secs(1);

struct Account;

impl LockKey for Account {
    fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        Ok(Self)
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("account")
    }
}

/// An extractor that awaits a query.
struct Session;

impl<S: Sync> FromRequestParts<S> for Session {
    type Rejection = ();

    async fn from_request_parts(_: &mut Parts, _: &S) -> Result<Self, ()> {
        sleep(SECOND / 500).await;
        Ok(Self)
    }
}

fn setup() -> (TestStore, DefaultGuard) {
    let store = TestStore::with_tokio_time();
    let default = set_default(store.client());
    (store, default)
}

async fn send(app: &Router, path: &str) -> u16 {
    let request = Request::post(path).header("idempotency-key", path).body(Body::empty());
    app.clone().oneshot(request.unwrap()).await.unwrap().status().as_u16()
}

fn idempotent(app: Router) -> Router {
    let client = default_client().unwrap();
    let layer = IdempotencyLayer::new(Idempotency::new(client.clone())).global_scope();
    app.layer(layer).layer(TairlockLayer::new(client))
}

async fn seconds_until_free(store: &TestStore) -> u64 {
    let began = Instant::now();
    drop(store.machine("rival").lock("account").wait(SECOND * 1_000).acquire().await.unwrap());
    began.elapsed().as_secs()
}

async fn under_guard() -> &'static str {
    let _guard = default_client().unwrap().lock("account").acquire().await.unwrap();
    std::future::pending().await
}

#[distributed_lock(key = "account")]
async fn charge() -> Result<(), Error> {
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn busy_lock_delays_an_idempotent_request_and_does_not_block_it() {
    #[distributed_lock(key = "account")]
    async fn direct(Path(_id): Path<u8>) -> Result<(), LockRejection> {
        Ok(())
    }
    #[distributed_lock(key = "account")]
    async fn after_query(_session: Session, Path(_id): Path<u8>) -> Result<(), LockRejection> {
        Ok(())
    }
    let (store, _default) = setup();
    let client = default_client().unwrap();
    let (kept, set) = (client.lock("account"), client.lock_all(["a", "account"]));
    let hasty = kept.clone().wait(SECOND);
    let run = client.once::<()>("account").keep(SECOND).on_error(tairlock::OnError::Retry);
    let ended = |result: Result<(), Error>| result.map_err(LockRejection::from);
    let app = idempotent(
        Router::new()
            .route("/direct/{id}", post(direct))
            .route("/extractor", post(async |_: Session, _: Locked<Account>| ()))
            .route("/query/{id}", post(after_query))
            .route("/call", post(async move || ended(charge().await)))
            .route("/kept", post(async move || ended(kept.acquire().await.map(drop))))
            .route("/set", post(async move || ended(set.acquire().await.map(drop))))
            .route("/run", post(async move || ended(run.run(async |_| Ok(())).await)))
            .route("/hasty", post(async move || ended(hasty.acquire().await.map(drop)))),
    );
    for (path, first, seconds, retry) in [
        ("/direct/1", 423, 3, 200),
        ("/extractor", 423, 3, 200),
        ("/query/1", 200, 10, 200),
        ("/call", 200, 10, 200),
        ("/kept", 200, 10, 200),
        ("/set", 200, 10, 200),
        ("/run", 200, 10, 200),
        ("/hasty", 423, 1, 409),
    ] {
        let (busy, began) = (store.hold("account"), Instant::now());
        let invoice = async {
            sleep(SECOND * 10).await;
            drop(busy);
        };
        let call = async { (send(&app, path).await, began.elapsed().as_secs()) };
        assert_eq!(tokio::join!(call, invoice).0, (first, seconds), "{path}");
        assert_eq!(send(&app, path).await, retry, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn idempotent_handler_works_in_the_scope_of_its_extractor() {
    #[run_once(key = "run", keep = "1h", on_error = retry)]
    async fn slow() -> Result<(), Error> {
        sleep(SECOND * 21).await;
        Ok(())
    }
    let (store, _default) = setup();
    let app = idempotent(Router::new().route(
        "/",
        post(async |_: Locked<Account>| {
            assert!(matches!(charge().await, Err(Error::WouldDeadlock { .. })));
            assert!(timeout(SECOND, slow()).await.is_err());
        }),
    ));
    assert_eq!((send(&app, "/").await, seconds_until_free(&store).await), (200, 20));
}

#[tokio::test(start_paused = true)]
async fn lock_lingers_behind_a_handler_that_axum_drops() {
    let (store, _default) = setup();
    let limit = from_fn(async |request: Request, next: Next| {
        let response = timeout(SECOND, next.run(request)).await;
        response.unwrap_or_else(|_| StatusCode::REQUEST_TIMEOUT.into_response())
    });
    let app = Router::new()
        .route("/slow", post(async |_: Locked<Account>| sleep(SECOND * 9).await))
        .route("/quick", post(async |_: Locked<Account>| ()))
        .layer(limit)
        .route("/guard", post(under_guard))
        .layer(TairlockLayer::new(store.client()));
    assert_eq!((send(&app, "/slow").await, seconds_until_free(&store).await), (408, 2));
    assert_eq!((send(&app, "/quick").await, seconds_until_free(&store).await), (200, 0));
    assert!(timeout(SECOND, send(&app, "/guard")).await.is_err());
    assert_eq!(seconds_until_free(&store).await, 2);
}

#[tokio::test(start_paused = true)]
async fn lock_lingers_behind_a_handler_that_actix_drops() {
    use actix_web::dev::Service as _;
    let (store, _default) = setup();
    let slow = async |_: tairlock_actix::Locked<Account>| std::future::pending::<String>().await;
    let limited = web::resource("/slow").to(slow).wrap_fn(|request, service| {
        let response = timeout(SECOND, service.call(request));
        async { response.await.map_err(ErrorGatewayTimeout)? }
    });
    let app = App::new()
        .service(limited)
        .route("/guard", web::get().to(under_guard))
        .wrap(tairlock_actix::TairlockMiddleware::new(store.client()));
    let calls = async {
        let app = test::init_service(app).await;
        for path in ["/slow", "/guard"] {
            let call =
                test::try_call_service(&app, test::TestRequest::get().uri(path).to_request());
            assert!(!matches!(timeout(SECOND * 2, call).await, Ok(Ok(_))));
            assert_eq!(seconds_until_free(&store).await, 2, "{path}");
        }
    };
    LocalSet::new().run_until(calls).await;
}
