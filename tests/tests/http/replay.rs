//! Tests of requests with an `Idempotency-Key`, on both frameworks.

use std::{sync::Arc, time::Duration};

use tairlock::Client;
use tairlock_tower::{Idempotency, OnIncomplete, RejectionHandler, RequestOutcome};
use tokio::task::JoinHandle;

use crate::{
    fixtures::Probe,
    http_client::{Connection, Response, SendResult, post, request, try_post},
    services::{FRAMEWORKS, Framework, LINKS, Service},
    with_timeout,
};

/// Runs `test` with a service of each framework.
async fn for_each_framework(
    configure: impl Fn(Idempotency) -> Idempotency,
    test: impl AsyncFn(Framework, &Arc<Probe>, &Service),
) {
    for framework in FRAMEWORKS {
        let locks = Client::in_memory();
        let idempotency = configure(Idempotency::new(locks.clone()));
        let probe = Probe::with(locks, idempotency, RejectionHandler::default());
        let service = framework.serve(&probe).await;
        with_timeout(test(framework, &probe, &service)).await;
    }
}

async fn once(service: &Service, key: &str, body: &str) -> Response {
    post(service.addr, "/once", &[("idempotency-key", key)], body).await
}

async fn try_once(service: &Service, key: &str, body: &str) -> SendResult {
    try_post(service.addr, "/once", &[("idempotency-key", key)], body).await
}

fn spawn_once(service: &Service, key: &'static str) -> JoinHandle<Response> {
    let addr = service.addr;
    tokio::spawn(async move { post(addr, "/once", &[("idempotency-key", key)], "ok").await })
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_request_executes_once_and_is_replayed() {
    for_each_framework(
        |idempotency| idempotency,
        async |framework, probe, service| {
            let first = once(service, "\"a\"", "ok").await;
            assert_eq!((first.status, first.body.as_str()), (201, "thing 1: ok"), "{framework:?}");
            assert_eq!(first.header("idempotency-replayed"), None);
            for key in ["\"a\"", "a"] {
                let again = once(service, key, "ok").await;
                assert_eq!((again.status, &again.body), (201, &first.body), "{framework:?}");
                assert_eq!(again.header("idempotency-replayed"), Some("true"));
                for stored in ["location", "content-type"] {
                    let is_sent = first.header(stored).is_some();
                    assert!(is_sent || framework == Framework::Actix, "{stored}");
                    assert_eq!(
                        again.header(stored),
                        first.header(stored),
                        "{framework:?} {stored}"
                    );
                }
                for response in [&first, &again] {
                    assert_eq!(response.header_values("link"), LINKS, "{framework:?}");
                }
                assert_eq!(again.header("x-message-id"), Some("7"), "{framework:?}");
                assert_eq!([&first, &again].map(|it| it.header("set-cookie")), [Some("a=b"), None]);
            }
            assert_eq!(probe.completed(), 1);

            // Without the header, or with another key, it is another request.
            assert_eq!(once(service, "b", "ok").await.body, "thing 2: ok");
            assert_eq!(post(service.addr, "/once", &[], "ok").await.body, "thing 3: ok");

            // The same key for a different request: another body, path or query.
            let other =
                [("/once", "other"), ("/other", "ok"), ("/once?x", "ok"), ("/nested/once", "ok")];
            for (path, body) in other {
                let headers = [("idempotency-key", "a")];
                let rejected = post(service.addr, path, &headers, body).await;
                assert_eq!(rejected.status, 422, "{framework:?} {path}");
                assert!(rejected.body.contains("#idempotency-key-reused"), "{}", rejected.body);
            }
            // A header that is there and no key is rejected, never passed on.
            for key in ["a, b", "a\"b"] {
                let invalid = once(service, key, "ok").await;
                assert_eq!(invalid.status, 400, "{framework:?} {key}: {}", invalid.body);
                // Middlewares outside of actix's see the rejection.
                let outer = invalid.header("x-outer");
                assert!(outer.is_some() || framework == Framework::Axum);
            }
            let twice = [("idempotency-key", "a"), ("idempotency-key", "b")];
            assert_eq!(post(service.addr, "/once", &twice, "ok").await.status, 400);
            assert_eq!(probe.completed(), 3);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_duplicate_waits_for_first_response() {
    for_each_framework(
        |idempotency| idempotency.wait(Duration::from_secs(50)),
        async |framework, probe, service| {
            probe.close_gate();
            let first = spawn_once(service, "a");
            probe.started().await;
            let others: Vec<_> = (0..20).map(|_| spawn_once(service, "a")).collect();
            probe.open_gate();
            let first = first.await.expect("no panic");
            for other in others {
                let other = other.await.expect("no panic");
                assert_eq!((other.status, &other.body), (201, &first.body), "{framework:?}");
                assert_eq!(other.header("idempotency-replayed"), Some("true"));
            }
            assert_eq!(probe.completed(), 1);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_gets_in_flight_after_its_wait() {
    for_each_framework(
        |idempotency| idempotency.wait(Duration::from_millis(50)),
        async |framework, probe, service| {
            probe.close_gate();
            let first = spawn_once(service, "a");
            probe.started().await;
            let early = once(service, "a", "ok").await;
            let retry_after = early.header("retry-after");
            assert_eq!((early.status, retry_after), (409, Some("1")), "{framework:?}");
            assert!(early.body.contains("#in-flight"), "{}", early.body);
            // A different request with the key is recognised without a wait.
            assert_eq!(once(service, "a", "other").await.status, 422);
            probe.open_gate();
            assert_eq!(first.await.expect("no panic").status, 201);
            assert_eq!(once(service, "a", "ok").await.body, "thing 1: ok");
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_states_the_outcome_of_a_server_error() {
    for (outcome, second, completed) in [
        (RequestOutcome::Completed, 500, 1),
        (RequestOutcome::NotExecuted, 500, 2),
        (RequestOutcome::Unknown, 409, 1),
    ] {
        for_each_framework(
            |idempotency| idempotency.outcome(move |_| outcome),
            async |framework, probe, service| {
                assert_eq!(once(service, "a", "fail").await.status, 500);
                let again = once(service, "a", "fail").await;
                assert_eq!(again.status, second, "{framework:?} {outcome:?}");
                assert_eq!(probe.completed(), completed, "{framework:?} {outcome:?}");
            },
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_bodies_are_rejected_or_not_stored() {
    for_each_framework(
        |idempotency| idempotency.request_limit(10).response_limit(1000),
        async |framework, probe, service| {
            let rejected = once(service, "a", "01234567890").await;
            assert_eq!(rejected.status, 413, "{framework:?}: {}", rejected.body);
            assert_eq!(probe.completed(), 0);
            let long = once(service, "b", "long").await;
            let body = "0123456789".repeat(300);
            assert_eq!((long.status, long.body), (200, body), "{framework:?}");
            let again = once(service, "b", "long").await;
            assert_eq!(again.status, 409);
            assert!(again.body.contains("#not-kept"), "{}", again.body);
            assert_eq!(probe.completed(), 1);
        },
    )
    .await;
    // A streamed body is stored if it is small enough.
    for_each_framework(
        |idempotency| idempotency,
        async |framework, probe, service| {
            for _ in 0..2 {
                assert_eq!(once(service, "b", "long").await.body.len(), 3000, "{framework:?}");
            }
            assert_eq!(probe.completed(), 1);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_text_is_a_key() {
    for_each_framework(
        |idempotency| idempotency,
        async |framework, probe, service| {
            for key in ["invoice 17", "größe.pdf"].repeat(2) {
                assert_eq!(once(service, key, "ok").await.status, 201, "{framework:?} {key}");
            }
            assert_eq!(probe.completed(), 2);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_that_axum_accepts_is_accepted_with_a_key() {
    for_each_framework(
        |idempotency| idempotency,
        async |framework, _, service| {
            let upload = once(service, "a", &"x".repeat(2 << 20)).await;
            assert_eq!(upload.status, 201, "{framework:?}");
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_of_exactly_the_largest_size_are_stored() {
    // The first response is a stream, and the second one has a known length.
    for (body, length) in [("long", 3000), ("ok", "thing 1: ok".len())] {
        for (limit, is_stored) in [(length, true), (length - 1, false)] {
            for_each_framework(
                |idempotency| idempotency.request_limit(body.len()).response_limit(limit),
                async |framework, probe, service| {
                    let first = once(service, "a", body).await;
                    assert_eq!(first.body.len(), length, "{framework:?}");
                    let again = once(service, "a", body).await;
                    let expected = if is_stored { first.body.as_str() } else { "not-kept" };
                    assert_eq!(again.kind_or_body(), expected, "{framework:?} {body} {limit}");
                    assert_eq!(probe.completed(), 1);
                },
            )
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_completes_after_its_client_disconnects() {
    for_each_framework(
        |idempotency| idempotency.wait(Duration::from_secs(50)),
        async |framework, probe, service| {
            probe.close_gate();
            let mut connection = Connection::open_resetting(service.addr).await;
            {
                let once = request("POST", "/once", &[("idempotency-key", "a")], "ok");
                let mut sent = std::pin::pin!(connection.send(once));
                tokio::select! {
                    sent = &mut sent => panic!("a response too early: {sent:?}"),
                    () = probe.started() => {}
                }
            }
            connection.disconnect().await;
            let retry = spawn_once(service, "a");
            probe.open_gate();
            let retry = retry.await.expect("no panic");
            assert_eq!(retry.body, "thing 1: ok", "{framework:?}");
            assert_eq!(retry.header("idempotency-replayed"), Some("true"));
            assert_eq!(probe.completed(), 1);
            probe.idempotency.close().await;
            assert_eq!(once(service, "a", "ok").await.body, "thing 1: ok", "on record");
            let closed = once(service, "b", "ok").await;
            assert_eq!((closed.status, closed.header("retry-after")), (503, Some("1")));
            assert_eq!(probe.completed(), 1);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_request_is_rejected_or_rerun() {
    for_each_framework(
        |idempotency| idempotency,
        async |framework, probe, service| {
            assert!(try_once(service, "a", "panic").await.is_err(), "the connection breaks");
            let again = once(service, "a", "panic").await;
            assert_eq!((again.status, again.header("retry-after")), (409, None), "{framework:?}");
            assert!(again.body.contains("#unfinished"), "{}", again.body);
            assert_eq!(probe.completed(), 1);
        },
    )
    .await;
    for_each_framework(
        |idempotency| idempotency.on_incomplete(OnIncomplete::Rerun),
        async |framework, probe, service| {
            for nth in 1..=2 {
                assert!(try_once(service, "a", "panic").await.is_err(), "{framework:?}");
                assert_eq!(probe.completed(), nth);
            }
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_different_scopes_are_independent() {
    for_each_framework(
        |idempotency| idempotency,
        async |framework, _, service| {
            let once_as = async |account| {
                let headers = [("idempotency-key", "a"), ("x-account", account)];
                post(service.addr, "/once", &headers, "ok").await.body
            };
            assert_eq!(once_as("ada").await, "thing 1: ok", "{framework:?}");
            assert_eq!(once_as("bob").await, "thing 2: ok", "{framework:?}");
            assert_eq!(once_as("ada").await, "thing 1: ok", "{framework:?}");
            for account in ["unknown", ""] {
                let refused = once_as(account).await;
                assert!(refused.contains("#idempotency-scope-missing"), "{framework:?}: {refused}");
            }
        },
    )
    .await;
}

#[actix_web::test]
async fn sensitive_header_is_neither_stored_nor_replayed() {
    use actix_web::{App, HttpResponse, http::header, test, web};
    use tower::ServiceExt as _;
    let idempotency = || Idempotency::new(Client::in_memory());
    let on_axum = axum::routing::post(async || {
        let mut token = axum::http::HeaderValue::from_static("s3cret");
        token.set_sensitive(true);
        [("x-token", token)]
    });
    let layer = tairlock_tower::IdempotencyLayer::new(idempotency()).global_scope();
    let on_axum = axum::Router::new().route("/", on_axum).layer(layer);
    let on_actix = web::post().to(async || {
        let mut token = header::HeaderValue::from_static("s3cret");
        token.set_sensitive(true);
        HttpResponse::Ok().insert_header(("x-token", token)).finish()
    });
    let middleware = tairlock_actix::IdempotencyMiddleware::new(idempotency()).global_scope();
    let on_actix = test::init_service(App::new().route("/", on_actix).wrap(middleware)).await;
    for is_first in [true, false] {
        let request = axum::http::Request::post("/").header("idempotency-key", "k");
        let response = on_axum.clone().oneshot(request.body(axum::body::Body::empty()).unwrap());
        assert_eq!(response.await.unwrap().headers().contains_key("x-token"), is_first);
        let request = test::TestRequest::post().insert_header(("idempotency-key", "k"));
        let response = test::call_service(&on_actix, request.to_request()).await;
        assert_eq!(response.headers().contains_key("x-token"), is_first);
    }
}
