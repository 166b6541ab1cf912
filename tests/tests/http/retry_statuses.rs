//! Tests of the options `retry_statuses` and `replay_server_errors`.

use std::{sync::Arc, time::Duration};

use tairlock::Client;
use tairlock_tower::{Idempotency, OnIncomplete, Problem, RejectionHandler, RequestOutcome};

use crate::{
    fixtures::Probe,
    http_client::post,
    rejections::of_kind,
    services::{FRAMEWORKS, Service},
    with_timeout,
};

pub(crate) fn probe(options: impl FnOnce(Idempotency) -> Idempotency) -> Arc<Probe> {
    let locks = Client::in_memory();
    let idempotency = options(Idempotency::new(locks.clone()).wait(Duration::ZERO));
    Probe::with(locks, idempotency, RejectionHandler::default())
}

/// Returns the status, the kind, and `Retry-After` or the mark of a replay.
pub(crate) async fn send(service: &Service, path: &str, body: &str) -> String {
    let key = format!("\"{path} {body}\"");
    let response = with_timeout(post(service.addr, path, &[("idempotency-key", &key)], body)).await;
    if response.header("content-type") == Some("application/problem+json") {
        assert!(response.body.ends_with(&format!(":{}}}", response.status)), "{response:?}");
    }
    let after = response.header("retry-after").map(|after| format!("after {after}"));
    let replayed = response.header("idempotency-replayed").map(|_| "replayed".to_owned());
    let words = [
        Some(response.status.to_string()),
        Some(response.kind_or_body().to_owned()),
        after,
        replayed,
    ];
    words.into_iter().flatten().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn status_tells_whether_to_retry() {
    let (busy, unfinished) = ("503 busy after 1", "422 unfinished");
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.retry_statuses(true));
        let service = framework.serve(&probe).await;
        let _guard = probe.locks.lock("item:1").acquire().await.expect("it is free");
        for (path, body, expected) in [
            ("/guarded/no-wait/1", "", [busy, busy]),
            ("/guarded/short-wait/1", "", ["503 timed-out after 1"; 2]),
            ("/once", "book, nothing done", [busy, busy]),
            ("/once", "book", ["422 busy", unfinished]),
            ("/once", "lost", ["422 lost", unfinished]),
            ("/once", "lost, nothing done", ["503 lost after 1"; 2]),
            ("/once", "conflict", ["422 conflict", unfinished]),
            ("/once", "unavailable", ["422 unavailable", unfinished]),
            ("/once", "absent", ["404 absent", unfinished]),
            ("/once", "fail", ["500", unfinished]),
            ("/once", "refuse", ["401", "401"]),
            ("/no-wait/1", "", ["423 busy after 1"; 2]),
        ] {
            let seen = [send(&service, path, body).await, send(&service, path, body).await];
            assert_eq!(seen, expected, "{framework:?} {path} {body}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_in_flight_and_one_that_may_run_again_invite_a_retry() {
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.retry_statuses(true).on_incomplete(OnIncomplete::Rerun));
        let service = framework.serve(&probe).await;
        probe.close_gate();
        let retry = async {
            probe.started().await;
            let response = send(&service, "/once", "lost").await;
            probe.open_gate();
            response
        };
        let (first, retry) = tokio::join!(send(&service, "/once", "lost"), with_timeout(retry));
        assert_eq!([first, retry], ["503 lost after 1", "503 in-flight after 1"], "{framework:?}");
        assert_eq!(send(&service, "/once", "absent").await, "404 absent", "{framework:?}");
    }
}

/// A retry would only get the stored response again.
#[tokio::test(flavor = "multi_thread")]
async fn rejection_that_counts_as_completed_keeps_its_status() {
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.retry_statuses(true).outcome(|_| RequestOutcome::Completed));
        let service = framework.serve(&probe).await;
        for expected in ["409 conflict", "409 conflict replayed"] {
            assert_eq!(send(&service, "/once", "conflict").await, expected, "{framework:?}");
        }
    }
}

#[test]
fn own_rejections_keep_a_chosen_status_and_a_chosen_body() {
    let idempotency = Idempotency::new(Client::in_memory()).retry_statuses(true);
    for (kind, status, has_retry_after) in [
        ("not-kept", 422, false),
        ("answer-broken", 422, false),
        ("lost", 422, false),
        ("overtaken", 503, true),
        ("closed", 503, true),
        ("misconfigured", 500, false),
        ("too-long", 413, false),
    ] {
        let response = idempotency.own_rejections(true).respond(&of_kind(kind));
        let seen = (response.status().as_u16(), response.headers().contains_key("retry-after"));
        assert_eq!(seen, (status, has_retry_after), "{kind}");
    }
    assert_eq!(idempotency.own_rejections(false).respond(&of_kind("lost")).status(), 503);
    for (chosen, expected) in [(409_u16, 422), (418, 418)] {
        let handler = RejectionHandler::new(move |rejection| {
            let mut response =
                Problem::from_rejection(rejection).response().map(|_| "sorry".into());
            *response.status_mut() = chosen.try_into().expect("a status");
            response
        });
        let handler = idempotency.clone().rejection_handler(handler).own_rejections(true);
        let response = handler.respond(&of_kind("unfinished"));
        assert_eq!((response.status().as_u16(), &response.body()[..]), (expected, &b"sorry"[..]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_handlers_own_server_error_is_replayed() {
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.replay_server_errors(true));
        let service = framework.serve(&probe).await;
        for (body, expected) in [
            ("fail", ["500", "500 replayed"]),
            ("later", ["503 after 1", "503 after 1"]),
            ("lost", ["503 lost", "409 unfinished"]),
        ] {
            let seen = [send(&service, "/once", body).await, send(&service, "/once", body).await];
            assert_eq!(seen, expected, "{framework:?} {body}");
        }
        assert_eq!(probe.starts(), 4);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_outcome_function_decides_about_a_server_error() {
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.replay_server_errors(true).outcome(|_| RequestOutcome::Unknown));
        let service = framework.serve(&probe).await;
        let seen = [send(&service, "/once", "fail").await, send(&service, "/once", "fail").await];
        assert_eq!(seen, ["500", "409 unfinished"], "{framework:?}");
    }
}
