//! The deprecated functions of the integrations do what their successors do.
#![allow(deprecated)]

use actix_web::{FromRequest as _, test::TestRequest};
use axum::{
    body::Body,
    extract::FromRequestParts as _,
    http::{Request, Response},
    routing::post,
};
use tairlock::{Client, testing::TestStore};
use tairlock_tower::{Answers, Asked as _, BadKey, InvalidLockKey, LockLayer, Rejection, Until};
use tower::{Layer as _, ServiceExt as _};

use crate::{
    fixtures::Report,
    retry_statuses::{probe, send},
    services::FRAMEWORKS,
};

#[actix_web::test]
async fn extractors_return_their_lock_or_their_rejection() {
    let client = Client::in_memory();
    let (mut parts, ()) = Request::new(()).into_parts();
    let request = TestRequest::default().app_data(client.clone()).to_http_request();
    let locked = tairlock_axum::Locked::<Report>::from_request_parts(&mut parts, &client);
    locked.await.expect("it is free").into_held().release().await.expect("it was held");
    let locked = tairlock_actix::Locked::<Report>::extract(&request);
    locked.await.expect("it is free").into_held().release().await.expect("it was held");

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
    let service = layer.layer(post(async || "report"));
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
