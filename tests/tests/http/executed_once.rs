//! Tests that an idempotent request runs once, and that work which never ran blocks no key.

use std::{sync::Arc, time::Duration};

use axum::{Router, body::Body};
use futures_util::{FutureExt as _, future::join_all};
use http_body_util::BodyExt as _;
use tairlock::Client;
use tairlock_axum::IdempotencyLayer;
use tairlock_tests::Proxy;
use tairlock_tower::{Idempotency, OnIncomplete, RejectionHandler};
use tower::ServiceExt as _;

use crate::{
    fixtures::Probe,
    http_client::{Connection, Response, post, request},
    services::{FRAMEWORKS, Framework, Service},
    start_server, with_timeout,
};

const KEY: [(&str, &str); 1] = [("idempotency-key", "a")];

async fn serve(framework: Framework) -> (Arc<Probe>, Service) {
    let probe = Probe::new(Client::in_memory());
    let service = framework.serve(&probe).await;
    (probe, service)
}

async fn send(service: &Service, path: &str, body: &str) -> Response {
    with_timeout(post(service.addr, path, &KEY, body)).await
}

/// The handler charges a card, and then meets an error of a lock or a value.
#[tokio::test(flavor = "multi_thread")]
async fn rejection_after_the_handler_began_is_not_run_again() {
    for framework in FRAMEWORKS {
        for (path, body, status) in [
            ("/once", "book", 423),
            ("/once", "book at once", 423),
            ("/once", "book, own error", 423),
            ("/guarded/delegating/1", "", 423),
            ("/once", "absent", 404),
            ("/once", "conflict", 409),
            ("/once", "exhausted", 409),
            ("/once", "unavailable", 503),
        ] {
            let case = format!("{framework:?} {path} {body}");
            let (probe, service) = serve(framework).await;
            let _busy = probe.locks.lock("item:1").acquire().await.expect("it is free");
            let first = send(&service, path, body).await;
            assert_eq!((first.status, first.header("retry-after")), (status, None), "{case}");
            assert_eq!(send(&service, path, body).await.kind_or_body(), "unfinished", "{case}");
            assert_eq!(probe.starts(), 1, "{case}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_before_the_handler_blocks_no_key() {
    for framework in FRAMEWORKS {
        let layered = (framework == Framework::Axum).then_some("/guarded/layered/1");
        for path in ["/guarded/short-wait/1", "/guarded/no-wait/1"].into_iter().chain(layered) {
            let (probe, service) = serve(framework).await;
            let busy = probe.locks.lock("item:1").acquire().await.expect("it is free");
            let first = send(&service, path, "").await;
            let invitation = (first.status, first.header("retry-after"));
            assert_eq!(invitation, (423, Some("1")), "{framework:?} {path}");
            assert!(busy.release().await.expect("in memory").was_held());
            for _ in 0..2 {
                assert_eq!(send(&service, path, "").await.body, "item 1", "{framework:?} {path}");
            }
            assert_eq!(probe.starts(), 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_states_that_it_did_nothing() {
    for framework in FRAMEWORKS {
        let (probe, service) = serve(framework).await;
        let _busy = probe.locks.lock("item:1").acquire().await.expect("it is free");
        for _ in 0..2 {
            let busy = send(&service, "/once", "book, nothing done").await;
            assert_eq!((busy.kind_or_body(), busy.header("retry-after")), ("busy", Some("1")));
        }
        assert_eq!(probe.starts(), 2, "{framework:?}");
    }
}

/// The server goes away while the handler runs, and is back after the response. Returns the statuses of the request
/// and of its repetition, and how often the handler ran.
async fn repeat_after_outage(framework: Framework, body: &str) -> (u16, u16, usize) {
    let server = start_server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let locks = Client::connect(proxy.url()).await.expect("a client");
    let idempotency = Idempotency::new(locks.clone()).wait(Duration::from_secs(50));
    let probe = Probe::with(locks, idempotency, RejectionHandler::default());
    let service = framework.serve(&probe).await;
    probe.close_gate();
    let outage = async {
        probe.started().await;
        proxy.refuse(true);
        proxy.cut();
        probe.open_gate();
    };
    let (first, ()) = tokio::join!(send(&service, "/once", body), with_timeout(outage));
    proxy.heal();
    let again = send(&service, "/once", body).await;
    with_timeout(probe.idempotency.close()).await;
    (first.status, again.status, probe.starts())
}

#[tokio::test(flavor = "multi_thread")]
async fn record_is_written_when_the_server_is_back() {
    let cases = [("later", (503, 503, 2)), ("ok", (201, 201, 1)), ("unavailable", (503, 409, 1))];
    let each = FRAMEWORKS.into_iter().flat_map(|framework| cases.map(|case| (framework, case)));
    join_all(each.map(async |(framework, (body, expected))| {
        assert_eq!(repeat_after_outage(framework, body).await, expected, "{framework:?} {body}");
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_stream_is_sent_and_holds_nothing() {
    for framework in FRAMEWORKS {
        let (probe, service) = serve(framework).await;
        let mut connection = Connection::open(service.addr).await;
        let sent = connection.send_for_head(request("POST", "/once", &KEY, "endless"));
        let mut response = with_timeout(sent).await;
        let frame = with_timeout(response.body_mut().frame()).await.expect("no end");
        assert_eq!(frame.expect("no error").into_data().expect("data"), "event", "{framework:?}");
        assert_eq!(send(&service, "/once", "endless").await.kind_or_body(), "not-kept");
        with_timeout(probe.idempotency.close()).await;
        assert!(probe.is_unlocked("idempotency:guest:a:lock").await);
        assert_eq!(probe.starts(), 1);
    }
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the time is paused")]
async fn slow_body_is_stored_if_it_has_a_length_or_ends_within_the_stream_wait() {
    for (has_length, wait, again) in [(true, 1, 200), (false, 1, 409), (false, 3, 200)] {
        let respond = async move || {
            let end = tokio::time::sleep(Duration::from_secs(2)).map(|()| None);
            let body = Body::new(Body::from("receipt").with_trailers(end));
            if has_length { body } else { Body::from_stream(body.into_data_stream()) }
        };
        let idempotency = Idempotency::new(Client::in_memory());
        let layer = IdempotencyLayer::new(idempotency.stream_wait(Duration::from_secs(wait)))
            .global_scope();
        let app = Router::new().fallback(respond).layer(layer);
        for status in [200, again] {
            let response = app.clone().oneshot(request("POST", "/", &KEY, "")).await.unwrap();
            assert_eq!(response.status(), status, "{has_length}, {wait} s");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_status_states_the_outcome() {
    for framework in FRAMEWORKS {
        // INVALID_ARGUMENT is replayed, UNAVAILABLE is unknown, and UNAUTHENTICATED did nothing.
        for (code, expected) in
            [("3", (200, Some("3"), 1)), ("14", (409, None, 1)), ("16", (200, Some("16"), 2))]
        {
            let (probe, service) = serve(framework).await;
            assert_eq!(send(&service, "/once", code).await.header("grpc-status"), Some(code));
            let again = send(&service, "/once", code).await;
            let found = (again.status, again.header("grpc-status"), probe.starts());
            assert_eq!(found, expected, "{framework:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_authorization_is_refused_where_it_is_compared() {
    let refused = concat!(
        r#"{"type":"https://github.com/tairlock/tairlock/blob/main/docs/guide/handlers.md#other-authorization","#,
        r#""title":"The Idempotency-Key was used with another Authorization.","status":422}"#
    );
    for framework in FRAMEWORKS {
        for (path, body, [own, other]) in [
            ("/unscoped", "ok", ["thing 1: ok", refused]),
            // Its own caller may run an incomplete request again; another one may not.
            ("/unscoped", "fail", ["", refused]),
            ("/global", "ok", ["thing 1: ok"; 2]),
            ("/once", "ok", ["thing 1: ok"; 2]),
        ] {
            for callers in [[Some("alice"), Some("bob"), None], [None, Some("bob"), Some("")]] {
                let locks = Client::in_memory();
                let idempotency =
                    Idempotency::new(locks.clone()).on_incomplete(OnIncomplete::Rerun);
                let probe = Probe::with(locks, idempotency, RejectionHandler::default());
                let service = framework.serve(&probe).await;
                let send_as = async |caller: Option<&str>| {
                    let mut headers = KEY.to_vec();
                    headers.extend(caller.map(|caller| ("authorization", caller)));
                    with_timeout(post(service.addr, path, &headers, body)).await.body
                };
                let case = format!("{framework:?} {path} {body} {callers:?}");
                assert_eq!(send_as(callers[0]).await, own, "{case}");
                assert_eq!(send_as(callers[1]).await, other, "{case}");
                assert_eq!(send_as(callers[2]).await, other, "{case}");
                assert_eq!(probe.starts(), 1, "{case}");
                assert_eq!(send_as(callers[0]).await, own, "{case}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reentrant_handler_shares_the_outer_layers_lock() {
    let (_, service) = serve(Framework::Axum).await;
    assert_eq!(with_timeout(post(service.addr, "/reentrant", &[], "")).await.status, 200);
    assert_eq!(send(&service, "/reentrant", "").await.status, 200);
}
