//! The deprecated functions of the integrations do what their successors do.
#![allow(deprecated)]

use actix_web::{
    App,
    test::{TestRequest, call_service, init_service},
    web,
};
use axum::{
    body::Body,
    http::{Request, Response},
    routing::post,
};
use tairlock::{Client, testing::TestStore};
use tairlock_tower::{Answers, Asked as _, BadKey, InvalidLockKey, LockLayer, Rejection, Until};
use tower::{Layer as _, ServiceExt as _};

use crate::{
    fixtures::Report,
    retry_statuses::{probe, send},
    services::{FRAMEWORKS, endless},
};

#[actix_web::test]
async fn extractors_return_their_lock_or_their_rejection() {
    let client = Client::in_memory();
    let handler = async |locked: tairlock_axum::Locked<Report>| {
        locked.into_held().release().await.expect("it was held");
    };
    let service = tairlock_axum::TairlockLayer::new(client.clone()).layer(post(handler));
    let response = service.oneshot(Request::post("/").body(Body::empty()).unwrap()).await;
    assert_eq!(response.unwrap().status(), 200);
    let handler = async |locked: tairlock_actix::Locked<Report>| {
        locked.into_held().release().await.map(|()| "").expect("it was held")
    };
    let app = App::new().wrap(tairlock_actix::TairlockMiddleware::new(client));
    let app = init_service(app.default_service(web::to(handler))).await;
    assert_eq!(call_service(&app, TestRequest::get().to_request()).await.status(), 200);

    let by_axum = tairlock_axum::Refused::from(Rejection::from(BadKey("no id")));
    let by_actix = tairlock_actix::Refused::from(by_axum.refusal().clone());
    let expected = InvalidLockKey::new("no id");
    assert!(matches!(by_actix.refusal(), Rejection::Key(key) if *key == expected));
}

#[tokio::test]
async fn lock_layer_obeys_its_options() {
    let store = TestStore::new();
    let answers = Answers::new(|_| Response::builder().status(418).body("".into()).unwrap());
    let layer = LockLayer::of::<Report>(store.client()).answers(answers).until(Until::Body);
    let service = layer.layer(post(async || Body::from_stream(endless())));
    let call =
        || store.run(service.clone().oneshot(Request::post("/").body(Body::empty()).unwrap()));
    let unread = call().await.unwrap();
    assert_eq!([unread.status(), call().await.unwrap().status()], [200, 418]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_kept_status_is_replayed() {
    let probe = probe(|it| it.keep(|status| status == 401));
    let service = FRAMEWORKS[0].serve(&probe).await;
    for (body, expected) in [("refuse", ["401", "401 replayed"]), ("fail", ["500", "500"])] {
        let seen = [send(&service, "/once", body).await, send(&service, "/once", body).await];
        assert_eq!(seen, expected);
    }
}

#[test]
fn request_is_asked_for_its_parts() {
    let (parts, ()) = Request::post("/pay?id=1").body(()).unwrap().into_parts();
    assert_eq!((parts.path(), parts.query(), parts.param("id")), ("/pay", Some("id=1"), None));
}
