//! Tests of unfinished requests: what leaves one, and how code finds, settles or repeats it.

use std::{sync::Arc, time::Duration};

use actix_web::{
    App,
    rt::System,
    test::{TestRequest, init_service, try_call_service},
    web,
};
use axum::{Router, body::Body, http::Request};
use futures_util::future::LocalBoxFuture;
use tairlock::{Client, Codec, Error, testing::TestStore};
use tairlock_tests::LONG_TIMEOUT;
use tairlock_tower::{
    Idempotency, OnIncomplete, RejectionHandler, RequestOutcome,
    idempotency::{RequestRun, RequestStatus, StoredResponse},
};
use tower::ServiceExt as _;

use crate::{
    fixtures::Probe,
    http_client::post,
    retry_statuses::{probe, send},
    services::{FRAMEWORKS, Framework},
    with_timeout,
};

async fn unknown(probe: &Probe, scope: Option<&str>, key: &str) -> RequestRun {
    match probe.idempotency.status(scope, key).await.expect("in memory") {
        RequestStatus::Unknown { run, .. } => run,
        other => panic!("{other:?}"),
    }
}

fn receipt() -> StoredResponse {
    let mut response = StoredResponse::new(201, "receipt".into());
    response.push("location", b"/things/7");
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_examined_run_is_settled() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let (service, idempotency) = (framework.serve(&probe).await, &probe.idempotency);
        let headers = [("idempotency-key", "\"a:1\""), ("x-account", "ada:eu")];
        let send = async |body| with_timeout(post(service.addr, "/once", &headers, body)).await;
        let status = async || idempotency.status(Some("ada:eu"), "a:1").await.expect("in memory");
        assert_eq!(status().await, RequestStatus::Missing);
        probe.close_gate();
        let look = async {
            probe.started().await;
            let running = status().await;
            probe.open_gate();
            running
        };
        assert_eq!(tokio::join!(send("fail"), with_timeout(look)).1, RequestStatus::Running);

        // The lock of a retry does not hide the outcome.
        let retry = probe.locks.lock("idempotency:ada%3Aeu:a%3A1:lock").acquire().await;
        let first = unknown(&probe, Some("ada:eu"), "\"a:1\"").await;
        assert!(retry.expect("it is free").release().await.expect("in memory").was_held());
        assert!(idempotency.forget_run(&first).await.unwrap());
        assert_eq!((send("fail").await.status, probe.starts()), (500, 2), "{framework:?}");
        assert!(!idempotency.forget_run(&first).await.unwrap());
        assert!(!idempotency.resolve_run(&first, receipt()).await.unwrap());
        assert_eq!(send("fail").await.kind_or_body(), "unfinished");

        let second = unknown(&probe, Some("ada:eu"), "a:1").await;
        assert_ne!(second, first);
        assert_eq!(second, unknown(&probe, Some("ada:eu"), "a:1").await);
        let mut framed = receipt();
        framed.push("Content-Length", b"1");
        for wrong in [StoredResponse::new(99, "".into()), framed] {
            let refused = idempotency.resolve_run(&second, wrong).await;
            assert!(matches!(refused, Err(Error::Encode { .. })), "{refused:?}");
        }
        assert!(idempotency.resolve_run(&second, receipt()).await.unwrap());
        assert!(!idempotency.forget_run(&second).await.unwrap());
        assert!(
            matches!(status().await, RequestStatus::Done { response, .. } if response == Some(receipt()))
        );
        let replay = send("fail").await;
        assert_eq!(
            (replay.status, &*replay.body, replay.header("location")),
            (201, "receipt", Some("/things/7"))
        );
        assert_eq!((send("other").await.status, probe.starts()), (422, 2));
    }
}

/// Ends the runtime of a request while its handler runs, and returns what `call` then yields.
fn outlive_runtime(probe: &Probe, mut call: LocalBoxFuture<'_, u16>) -> u16 {
    System::new().block_on(async {
        tokio::select! {
            status = &mut call => panic!("{status} before the handler has ended"),
            () = with_timeout(probe.started()) => {}
        }
    });
    System::new().block_on(with_timeout(call))
}

#[test]
fn request_whose_runtime_ends_gets_503_and_stays_unfinished() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        probe.close_gate();
        let idempotency = probe.idempotency.clone();
        let shared = Arc::clone(&probe);
        let handler = move || {
            let probe = Arc::clone(&shared);
            async move { probe.run_handler().await.to_string() }
        };
        let call = async {
            if framework == Framework::Axum {
                let layer = tairlock_axum::IdempotencyLayer::new(idempotency).global_scope();
                let request = Request::post("/").header("idempotency-key", "k").body(Body::empty());
                let app = Router::new().fallback(handler).layer(layer);
                return app.oneshot(request.unwrap()).await.unwrap().status().as_u16();
            }
            let middleware = tairlock_actix::IdempotencyMiddleware::new(idempotency).global_scope();
            let app = App::new().default_service(web::to(handler)).wrap(middleware);
            let request = TestRequest::post().insert_header(("idempotency-key", "k")).to_request();
            let failed = try_call_service(&init_service(app).await, request).await;
            failed.expect_err("no response").error_response().status().as_u16()
        };
        assert_eq!(outlive_runtime(&probe, Box::pin(call)), 503, "{framework:?}");
        let status = System::new().block_on(probe.idempotency.status(None, "k")).unwrap();
        let is_begun = matches!(status, RequestStatus::Running | RequestStatus::Unknown { .. });
        assert!(is_begun, "{framework:?}: {status:?}");
    }
}

#[tokio::test]
async fn request_is_found_under_the_key_of_release_0_1_0() {
    let store = TestStore::new();
    let probe = Probe::new(store.client());
    let former = store.machine_with("former", |it| it.prefix("idempotency:%_:"));
    let record = former.versioned_with("a", Codec::BYTES);
    let begun = b"{\"fingerprint\":\"f\",\"run\":\"0123456789abcdef\",\"state\":\"begun\"}\n";
    record.overwrite(&begun.to_vec()).await.expect("in memory");
    let run = unknown(&probe, None, "a").await;
    assert_eq!(run.id(), "0123456789abcdef");
    assert!(probe.idempotency.forget_run(&run).await.unwrap());
    assert!(record.read().await.expect("in memory").is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn key_is_taken_literally_if_it_has_a_record() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        for key in ["a", "\" a\""] {
            let headers = [("idempotency-key", key), ("x-account", "ada")];
            with_timeout(post(service.addr, "/once", &headers, "fail")).await;
        }
        let spaced = unknown(&probe, Some("ada"), " a").await;
        assert!(probe.idempotency.forget_run(&spaced).await.unwrap());
        let plain = probe.idempotency.status(Some("ada"), "a").await.unwrap();
        assert!(matches!(plain, RequestStatus::Unknown { .. }), "{framework:?}: {plain:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_requests_are_settled_without_their_keys() {
    let server = crate::start_server();
    let real = Client::builder().url(server.url()).connect_timeout(LONG_TIMEOUT);
    for builder in [real.response_timeout(LONG_TIMEOUT), Client::builder().in_memory()] {
        let locks = builder.prefix("shop:").label("web-1").build().await.expect("a client");
        let probe = Probe::new(locks);
        let service = FRAMEWORKS[0].serve(&probe).await;
        let send = async |path, key, body| {
            let headers = [("idempotency-key", key), ("x-account", "ada:eu")];
            with_timeout(post(service.addr, path, &headers, body)).await.status
        };
        assert_eq!(send("/once", "paid", "ok").await, 201);
        assert_eq!(
            [send("/once", "lock", "fail").await, send("/global", "a:%", "fail").await],
            [500; 2]
        );
        let _own_lock = probe.locks.lock("idempotency:own").acquire().await.expect("it is free");

        let mut old = probe.idempotency.unknown_requests().older_than(Duration::from_secs(3_600));
        assert!(old.next_page().await.unwrap().is_none());
        let mut all = probe.idempotency.unknown_requests().older_than(Duration::ZERO);
        let page =
            tokio::spawn(async move { all.next_page().await }).await.unwrap().unwrap().unwrap();
        assert!(page.unreadable().is_empty(), "{page:?}");
        let mut listed = Vec::from_iter(page);
        listed.sort_by(|left, right| left.key().cmp(right.key()));
        let names: Vec<_> = listed.iter().map(|it| (it.scope(), it.key())).collect();
        assert_eq!(names, [(None, "a:%"), (Some("ada:eu"), "lock")]);
        assert_eq!(listed[0].run().holder(), Some("web-1"));
        assert!(listed[0].age().is_some_and(|age| age < Duration::from_secs(3_600)));
        assert!(listed[0].remaining() > Some(Duration::from_secs(23 * 3_600)));

        assert!(listed[0].forget().await.unwrap() && listed[1].resolve(receipt()).await.unwrap());
        assert_eq!(
            [send("/once", "lock", "fail").await, send("/global", "a:%", "fail").await],
            [201, 500]
        );
        assert!(!listed[0].forget().await.unwrap(), "the retry is another execution");
    }
}

/// A handler whose own error type refused the request after a debit once debited for each retry.
#[tokio::test(flavor = "multi_thread")]
async fn refusal_after_a_commit_is_unknown_unless_it_is_stated() {
    let own_rule = |response: &_| match RequestOutcome::from_response(response) {
        RequestOutcome::Unknown => RequestOutcome::NotExecuted,
        outcome => outcome,
    };
    for framework in FRAMEWORKS {
        let probe = probe(|it| it.outcome(own_rule));
        let service = framework.serve(&probe).await;
        let twice =
            async |body| [send(&service, "/once", body).await, send(&service, "/once", body).await];
        assert_eq!(twice("refuse").await, ["401"; 2], "nothing has committed");
        assert_eq!(twice("debit, refuse").await, ["429", "409 unfinished"], "{framework:?}");
        let _busy = probe.locks.lock("item:1").acquire().await.expect("it is free");
        assert_eq!(twice("debit, nothing done").await, ["423 busy after 1"; 2], "{framework:?}");
        assert_eq!(twice("debit, 423").await, ["423"; 2], "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_runs_again_at_the_age_and_can_tell() {
    for framework in FRAMEWORKS {
        let (store, minute) = (TestStore::new(), Duration::from_secs(60));
        let idempotency = Idempotency::new(store.client()).expire_after(minute);
        let idempotency =
            idempotency.rerun_unknown_after(minute * 10).on_incomplete(OnIncomplete::Rerun);
        let probe = Probe::with(store.client(), idempotency, RejectionHandler::default());
        let service = framework.serve(&probe).await;
        for (minutes, expected) in [
            (0, "502"),
            (9, "409 unfinished"),
            (1, "201 thing 2: fail at first"),
            (0, "201 thing 2: fail at first replayed"),
        ] {
            store.advance(minute * minutes).await;
            assert_eq!(send(&service, "/once", "fail at first").await, expected, "{framework:?}");
        }
    }
}

/// A client that kept retrying once outlasted the record, and its request ran again.
#[tokio::test(flavor = "multi_thread")]
async fn refusal_renews_the_record() {
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let probe = Probe::new(store.client());
        let service = framework.serve(&probe).await;
        for (hours, expected) in
            [(0, "500"), (23, "409 unfinished"), (23, "409 unfinished"), (25, "500")]
        {
            store.advance(Duration::from_secs(hours * 3_600)).await;
            assert_eq!(send(&service, "/once", "fail").await, expected, "{framework:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_shortens_no_record() {
    let store = TestStore::new();
    let day = Duration::from_secs(24 * 3_600);
    let serve = async |lifetime| {
        let idempotency = Idempotency::new(store.client()).expire_after(lifetime);
        let probe = Probe::with(store.client(), idempotency, RejectionHandler::default());
        Framework::Axum.serve(&probe).await
    };
    assert_eq!(send(&serve(7 * day).await, "/once", "fail").await, "500");
    let forgetful = serve(day).await;
    for _ in 0..2 {
        store.advance(2 * day).await;
        assert_eq!(send(&forgetful, "/once", "fail").await, "409 unfinished");
    }
}
