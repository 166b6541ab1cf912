//! Tests that both frameworks respond alike to a rejected request, as the documentation says.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use tairlock::{
    BackendError, BackendErrorKind, Client, ConfigError, Error, Key, LockKind, LossReason,
    Operation,
};
use tairlock_tower::{Idempotency, InvalidLockKey, Problem, Rejection, RejectionHandler};

use crate::{
    fixtures::Probe,
    http_client::{Response, get, post},
    services::FRAMEWORKS,
    start_server, with_timeout,
};

/// Every kind of problem, with its status and its `Retry-After`.
const PROBLEMS: &[(&str, u16, Option<&str>)] = &[
    ("busy", 423, Some("1")),
    ("timed-out", 423, Some("1")),
    ("too-many-requests", 429, Some("1")),
    ("not-replicated", 503, Some("2")),
    ("other-kind", 500, None),
    ("lost", 503, None),
    ("maybe-committed", 503, None),
    ("conflict", 409, None),
    ("exhausted", 409, Some("1")),
    ("absent", 404, None),
    ("bad-key", 400, None),
    ("closed", 503, Some("1")),
    ("unavailable", 503, Some("2")),
    ("misconfigured", 500, None),
    ("idempotency-key-missing", 400, None),
    ("idempotency-key-invalid", 400, None),
    ("idempotency-scope-missing", 403, None),
    ("idempotency-key-reused", 422, None),
    ("in-flight", 409, Some("1")),
    ("unfinished", 409, None),
    ("not-kept", 409, None),
    ("overtaken", 503, None),
    ("too-long", 413, None),
    ("body-broken", 400, None),
    ("answer-broken", 500, None),
];

/// Creates a rejection of this kind. Its text contains what no client may see.
pub(crate) fn of_kind(kind: &str) -> Rejection {
    let key = || Key::new("secret-key").expect("a key");
    let name = || "secret-key".to_owned();
    let fault = |kind| BackendError::new(kind, "secret-server:6379 is gone");
    let backend = |kind| Error::Backend {
        key: Some(key()),
        operation: Operation::Acquire,
        error: fault(kind),
    };
    let waited = Duration::from_secs(3);
    let timed_out = |kind| Error::TimedOut { key: key(), kind, waited, never_expires: false };
    match kind {
        "busy" => Error::Busy { key: key(), kind: LockKind::Exclusive }.into(),
        "timed-out" => timed_out(LockKind::ReadWrite).into(),
        "too-many-requests" => timed_out(LockKind::Semaphore { permits: 3 }).into(),
        "other-kind" => {
            Error::OtherKind { key: key(), wanted: LockKind::Exclusive, found: LockKind::ReadWrite }
                .into()
        }
        "not-replicated" => Error::NotReplicated {
            key: key(),
            acked: 0,
            required: 1,
            cause: tairlock::Shortfall::Replicas,
        }
        .into(),
        "lost" => Error::Lost { key: key(), reason: LossReason::Expired, cause: None }.into(),
        "maybe-committed" => {
            Error::MaybeCommitted { key: key(), error: fault(BackendErrorKind::Timeout) }.into()
        }
        "conflict" => Error::Conflict { key: key(), expected: Some(1), found: Some(2) }.into(),
        "exhausted" => Error::Exhausted { key: Some(key()), attempts: 64, elapsed: waited }.into(),
        "absent" => Error::NotFound { key: key() }.into(),
        "bad-key" => InvalidLockKey::new("it contains secret-key").into(),
        "key-too-long" => Error::from(ConfigError::KeyTooLong { len: 9999, max: 9 }).into(),
        "closed" => Error::Closed.into(),
        "unavailable" => backend(BackendErrorKind::Unreachable).into(),
        "out-of-memory" => backend(BackendErrorKind::OutOfMemory).into(),
        "misconfigured" => backend(BackendErrorKind::Permission).into(),
        "no-quorum" => {
            Error::NoQuorum { key: key(), error: fault(BackendErrorKind::NoQuorum) }.into()
        }
        "would-deadlock" => Error::WouldDeadlock { key: key() }.into(),
        "stale-fence" => Error::StaleFence { key: key(), fence: 1, newest: 2 }.into(),
        "no-default-client" => Error::NoDefaultClient.into(),
        "layer-missing" => Rejection::LayerMissing,
        "idempotency-key-missing" => Rejection::IdempotencyKeyMissing,
        "idempotency-key-invalid" => Rejection::IdempotencyKeyInvalid("secret-key"),
        "idempotency-scope-missing" => Rejection::IdempotencyScopeMissing,
        "idempotency-key-reused" => Rejection::IdempotencyKeyReused { key: name() },
        "in-flight" => Rejection::InFlight { key: name() },
        "unfinished" => Rejection::Incomplete { key: name() },
        "not-kept" => Rejection::ResponseNotStored { key: name() },
        "overtaken" => Rejection::Overtaken { key: name() },
        "too-long" => Rejection::RequestBodyTooLarge { limit: 7 },
        "body-broken" => Rejection::RequestBodyError,
        "answer-broken" => Rejection::ResponseBodyError,
        other => panic!("{other} is no kind of rejection"),
    }
}

fn docs() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/errors.md");
    std::fs::read_to_string(path).expect("docs/reference/errors.md")
}

/// Status, headers (except the date) and body.
fn comparable(response: &Response) -> (u16, Vec<(String, String)>, String) {
    let headers = response.headers.iter().filter(|(name, _)| *name != "date");
    let mut headers: Vec<_> = headers
        .map(|(name, value)| (name.to_string(), value.to_str().expect("text").to_owned()))
        .collect();
    headers.sort();
    (response.status, headers, response.body.clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn frameworks_respond_alike_to_every_rejection() {
    let docs = docs();
    let probe = Probe::new(Client::in_memory());
    let [axum, actix] = [FRAMEWORKS[0].serve(&probe).await, FRAMEWORKS[1].serve(&probe).await];
    for &(kind, status, retry_after) in PROBLEMS {
        let path = format!("/reject/{kind}");
        let response = with_timeout(get(axum.addr, &path)).await;
        let by_actix = with_timeout(get(actix.addr, &path)).await;
        assert_eq!(comparable(&response), comparable(&by_actix), "{kind}");

        assert_eq!(
            (response.status, response.header("retry-after")),
            (status, retry_after),
            "{kind}"
        );
        assert_eq!(response.header("content-type"), Some("application/problem+json"), "{kind}");
        assert_eq!(response.header("cache-control"), Some("no-store"), "{kind}");
        let body: serde_json::Value = serde_json::from_str(&response.body).expect("JSON");
        // Clients branch on this identifier, so it stays as 1832ad9 sent it. af42542 had the same fragments behind
        // `docs/handlers.md`, except for `too-many-requests`, `other-kind` and `idempotency-scope-missing`.
        let uri =
            format!("https://github.com/tairlock/tairlock/blob/main/docs/guide/handlers.md#{kind}");
        assert_eq!(body["type"], uri);
        assert_eq!(body["status"], status);
        assert!(body["title"].as_str().is_some_and(|title| title.len() > 10), "{kind}");
        assert_eq!(body.as_object().expect("an object").len(), 3, "{kind}");
        assert!(!format!("{response:?}").contains("secret"), "{kind} reveals a secret");

        // The reference has the same row.
        let after = retry_after.map_or("–".to_owned(), |after| format!("{after} s"));
        let row = format!("| <a id=\"{kind}\"></a>`{kind}` | {status} | {after} |");
        assert!(docs.contains(&row), "docs/reference/errors.md has no {row}");
    }
}

#[test]
fn problem_groups_similar_errors_under_one_kind() {
    for (error, kind) in [
        ("key-too-long", "bad-key"),
        ("out-of-memory", "unavailable"),
        ("no-default-client", "misconfigured"),
        ("layer-missing", "misconfigured"),
        ("no-quorum", "unavailable"),
        ("would-deadlock", "misconfigured"),
        ("stale-fence", "lost"),
    ] {
        assert_eq!(Problem::from_rejection(&of_kind(error)).kind, kind);
    }
}

/// A reporter that also prints the sources of an error must not repeat the text.
#[test]
fn rejection_as_an_error_has_the_text_for_logs_and_no_source() {
    let by_axum = tairlock_axum::LockRejection::from(of_kind("unavailable"));
    let by_actix = tairlock_actix::LockRejection::from(by_axum.rejection().clone());
    for error in [&by_axum as &dyn std::error::Error, &by_actix] {
        assert_eq!(error.to_string(), of_kind("unavailable").to_string());
        assert!(error.source().is_none(), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn custom_rejection_handler_is_used_everywhere() {
    let handler = RejectionHandler::new(|rejection| {
        let problem = Problem::from_rejection(rejection);
        let text = Bytes::from(format!("sorry: {}", problem.kind));
        let response = hyper::Response::builder().status(418);
        response.header("x-own", "1").header("x-own", "2").body(text).expect("a response")
    });
    let locks = Client::in_memory();
    let idempotency = Idempotency::new(locks.clone());
    let idempotency = idempotency.required(true).rejection_handler(handler.clone());
    let probe = Probe::with(locks, idempotency, handler);
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        let guard = probe.locks.lock("item:1").acquire().await.expect("it is free");
        for (path, body) in [
            ("/no-wait/1", "sorry: busy"),
            ("/no-wait/x", "sorry: bad-key"),
            ("/once", "sorry: idempotency-key-missing"),
        ] {
            let response = with_timeout(post(service.addr, path, &[], "")).await;
            let custom = response.header_values("x-own");
            let expected = (418, vec!["1", "2"], body);
            assert_eq!(
                (response.status, custom, response.body.as_str()),
                expected,
                "{framework:?}"
            );
        }
        drop(guard);
        probe.wait_unlocked("item:1").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_lock_and_dead_server_are_rejected() {
    let mut server = start_server();
    let client = Client::connect(server.url()).await.expect("a client");
    let probe = Probe::new(client);
    let services = [FRAMEWORKS[0].serve(&probe).await, FRAMEWORKS[1].serve(&probe).await];
    for service in &services {
        let guard = probe.locks.lock("item:1").acquire().await.expect("it is free");
        let send = async |path| with_timeout(post(service.addr, path, &[], "")).await;
        let busy = send("/no-wait/1").await;
        assert_eq!((busy.status, busy.header("retry-after")), (423, Some("1")), "{}", busy.body);
        assert!(busy.body.contains("#busy"), "{}", busy.body);
        let timed_out = send("/short-wait/1").await;
        assert_eq!(timed_out.status, 423);
        assert!(timed_out.body.contains("#timed-out"), "{}", timed_out.body);
        assert_eq!(send("/extractor/x").await.status, 400);
        assert!(guard.release().await.expect("the server answers").was_held());
        assert_eq!(send("/no-wait/1").await.body, "item 1");
    }
    server.kill();
    for service in &services {
        for path in ["/no-wait/1", "/short-wait/1"] {
            let down = with_timeout(post(service.addr, path, &[], "")).await;
            assert_eq!((down.status, down.header("retry-after")), (503, Some("2")), "{path}");
            assert!(down.body.contains("#unavailable"), "{}", down.body);
        }
        let headers = [("idempotency-key", "a")];
        let down = with_timeout(post(service.addr, "/once", &headers, "x")).await;
        assert_eq!((down.status, down.header("retry-after")), (503, Some("2")));
    }
}

/// The response blamed the configuration of the service.
#[tokio::test]
async fn repeated_value_and_empty_list_are_bad_requests() {
    let account = Client::in_memory().versioned::<i64>("account").default(0);
    let both = tairlock::Values::new((&account, &account));
    let error = both.update(|_| Ok::<_, Error>(())).await.expect_err("one key twice");
    let problem = Problem::from_error(&error);
    assert_eq!((problem.status.as_u16(), problem.kind), (400, "bad-key"));
    let error = Client::in_memory().lock_all([""; 0]).acquire().await.expect_err("no key");
    assert_eq!(Problem::from_error(&error), problem);
}

#[test]
fn key_that_never_expires_invites_no_retry() {
    let (key, kind) = (Key::new("k").expect("a key"), LockKind::Exclusive);
    let error = Error::TimedOut { key, kind, waited: Duration::ZERO, never_expires: true };
    assert_eq!(Problem::from_error(&error).retry_after, None);
}
