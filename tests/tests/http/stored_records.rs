//! Tests of what idempotent requests store, as literal bytes: records of the releases af42542 and 1832ad9 keep their
//! meaning, and those releases read what is written today.

use std::time::Duration;

use tairlock::{Client, Codec, Versioned, testing::TestStore};
use tairlock_tower::{Idempotency, OnIncomplete, RejectionHandler};

use crate::{
    fixtures::Probe,
    http_client::{Response, post},
    services::{FRAMEWORKS, Service},
    start_server, with_timeout,
};

/// The fingerprints of `POST /unscoped` and `POST /once` with the body `ok`, in every release.
const UNSCOPED: &str = "a594a5acecee803f808f8e4d15e22e1575106147219854f6a2745ab38311b2b0";
const SCOPED: &str = "1dc8bc90122381f5775cbbee014b24ca9f2a2636addd9a2c5e6efaa4b61f8423";

/// The ends of records, in both releases. Only 1832ad9 has trailers.
const BEGUN: &str = "\"state\":\"begun\"}\n";
const NOT_KEPT: &str = "\"state\":\"not-kept\"}\n";
const DONE: &str = "\"state\":\"done\",\"status\":201,\"headers\":[[\"location\",\"/old\"]]}\nold";
const WITH_TRAILERS: &str = "\"state\":\"done\",\"status\":201,\"trailers\":[[\"a\",\"b\"]]}\nold";

/// The path, the `Idempotency-Key`, and the key of its record in af42542 and in 1832ad9. The account is `ada`.
const KEYS: [(&str, &str, [&str; 2]); 6] = [
    ("/unscoped", "pay-1", ["idempotency:%_:pay-1", "idempotency:pay-1"]),
    ("/unscoped", "\"a:{b}%\"", ["idempotency:%_:a%3A%7Bb%7D%25", "idempotency:a%3A%7Bb%7D%25"]),
    ("/unscoped", r"a\b", [r"idempotency:%_:a\b", r"idempotency:a\b"]),
    ("/unscoped", r#""c\\d""#, [r"idempotency:%_:c\\d", r"idempotency:c\d"]),
    ("/once", "pay-1", ["idempotency:ada:pay-1", "idempotency:ada:pay-1"]),
    ("/once", r#""c\\d""#, [r"idempotency:ada:c\\d", r"idempotency:ada:c\d"]),
];

/// A program cannot write to a key with an empty value, so these records need a client with this prefix.
const FORMER: &str = "idempotency:%_:";

fn raw(client: &Client, key: &str) -> Versioned<String> {
    let text = Codec::new(
        "text",
        |text: &String| Ok(text.clone().into_bytes()),
        |bytes| Ok(String::from_utf8(bytes.to_vec())?),
    );
    client.versioned_with(key, text)
}

async fn store_record(client: &Client, key: &str, path: &str, end: &str) {
    let fingerprint = if path == "/once" { SCOPED } else { UNSCOPED };
    let record = format!("{{\"fingerprint\":\"{fingerprint}\",\"run\":\"0123456789abcdef\",{end}");
    raw(client, key.trim_start_matches(FORMER))
        .overwrite(&record)
        .await
        .expect("the store answers");
}

async fn remove(client: &Client, key: &str) {
    let record = raw(client, key);
    let version = record.read().await.expect("the store answers").expect("a record").version;
    record.remove(version).await.expect("the store answers");
}

/// The record's bytes, with dots for the random digits of `run`.
///
/// Only *begun* has its start and its holder, which those releases ignore. They are cut out.
async fn stored(client: &Client, key: &str) -> Option<String> {
    let mut record = raw(client, key).read().await.expect("the store answers")?.value;
    let start = record.find("\"run\":\"").expect("a run") + 7;
    record.replace_range(start..start + 16, "…");
    if record.contains("\"state\":\"begun\"") {
        let (head, origin) = record.split_once(",\"began\":").expect("a start");
        let (began, holder) = origin.split_once(",\"holder\":\"").expect("a holder");
        assert_eq!((began.len(), holder.split_once('"').expect("its end").1), (13, "}\n"));
        record = format!("{head}}}\n");
    }
    Some(record)
}

async fn send(service: &Service, path: &str, key: &str, body: &str) -> Response {
    let headers = [("idempotency-key", key), ("x-account", "ada"), ("authorization", "Bearer a")];
    with_timeout(post(service.addr, path, &headers, body)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_both_releases_decide() {
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let (earlier, locks) = (store.machine("earlier"), store.client());
        let prefixed = store.machine_with("prefixed", |it| it.prefix(FORMER));
        let idempotency = Idempotency::new(locks.clone()).wait(Duration::ZERO);
        let probe = Probe::with(locks, idempotency, RejectionHandler::default());
        let service = framework.serve(&probe).await;
        for (path, key, records) in KEYS {
            for record in records {
                let case = format!("{framework:?} {record}");
                let writer = if record.starts_with(FORMER) { &prefixed } else { &earlier };
                store_record(writer, record, path, BEGUN).await;
                let guard = earlier.lock(format!("{record}:lock")).acquire().await.expect("free");
                assert_eq!(
                    send(&service, path, key, "ok").await.kind_or_body(),
                    "in-flight",
                    "{case}"
                );
                assert!(guard.release().await.expect("the store answers").was_held());
                for (end, expected) in [
                    (BEGUN, "unfinished"),
                    (NOT_KEPT, "not-kept"),
                    (WITH_TRAILERS, "old"),
                    (DONE, "old"),
                ] {
                    store_record(writer, record, path, end).await;
                    assert_eq!(
                        send(&service, path, key, "ok").await.kind_or_body(),
                        expected,
                        "{case}"
                    );
                    let other = send(&service, path, key, "other").await;
                    assert_eq!(other.kind_or_body(), "idempotency-key-reused", "{case}");
                }
                let replay = send(&service, path, key, "ok").await;
                assert_eq!((replay.status, replay.header("location")), (201, Some("/old")));
                remove(&earlier, record).await;
            }
        }
        assert_eq!(probe.starts(), 0, "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_waits_for_execution_of_af42542() {
    let (former, own) = ("idempotency:%_:a", "idempotency:a");
    for framework in FRAMEWORKS {
        // How the earlier execution ends: with a response, with a refusal, or by a crash.
        for (end, expected) in
            [(Some(DONE), "old"), (None, "thing 1: ok"), (Some(BEGUN), "thing 1: ok")]
        {
            let server = start_server();
            let earlier = Client::connect(server.url()).await.expect("a client");
            let writer = Client::builder().url(server.url()).prefix(FORMER);
            let writer = writer.build().await.expect("a client");
            let locks = Client::connect(server.url()).await.expect("a client");
            let idempotency = Idempotency::new(locks.clone()).on_incomplete(OnIncomplete::Rerun);
            let idempotency = idempotency.wait(Duration::from_secs(50));
            let probe = Probe::with(locks, idempotency, RejectionHandler::default());
            let service = framework.serve(&probe).await;
            store_record(&writer, former, "/unscoped", BEGUN).await;
            let guard = earlier.lock("idempotency:%_:a:lock").acquire().await.expect("it is free");
            let finish = async {
                with_timeout(probe.wait_for_waiter("idempotency:%_:a:lock")).await;
                match end {
                    Some(end) => store_record(&writer, former, "/unscoped", end).await,
                    None => remove(&earlier, former).await,
                }
                assert!(guard.release().await.expect("the store answers").was_held());
            };
            let (response, ()) = tokio::join!(send(&service, "/unscoped", "a", "ok"), finish);
            assert_eq!(response.body, expected, "{framework:?} {end:?}");
            assert_eq!(send(&service, "/unscoped", "a", "ok").await.body, expected);
            assert_eq!(stored(&earlier, own).await.is_some(), end != Some(DONE));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_use_the_keys_of_1832ad9() {
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let probe = Probe::new(store.client());
        let service = framework.serve(&probe).await;
        for (path, key, [former, record]) in KEYS {
            probe.close_gate();
            let look = async {
                probe.started().await;
                store.assert_held(format!("{record}:lock"));
                probe.open_gate();
            };
            let (response, ()) = tokio::join!(send(&service, path, key, "ok"), with_timeout(look));
            assert_eq!(response.status, 201, "{framework:?} {record}");
            assert!(stored(&probe.locks, record).await.is_some(), "{record}");
            assert_eq!(stored(&probe.locks, former).await.is_some(), former == record);
        }
        // The record of the first key is where af42542 kept that of the second.
        let before = probe.starts();
        for key in [r#""e\\\\f""#, r#""e\\f""#] {
            assert_eq!(send(&service, "/once", key, "ok").await.status, 201);
        }
        assert_eq!(probe.starts() - before, 2, "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_written_as_in_1832ad9() {
    let done = "\"state\":\"done\",\"status\":201,\"headers\":[[\"location\",\"/things/1\"]]}\nthing 1: ok";
    for framework in FRAMEWORKS {
        for (limit, key, name, end) in [
            (100, "a", "idempotency:ada:a", done),
            (1, "a", "idempotency:ada:a", NOT_KEPT),
            (1, r"a\b", r"idempotency:ada:a\b", "\"state\":\"not-kept\",\"unescaped\":true}\n"),
        ] {
            let locks = Client::in_memory();
            let idempotency = Idempotency::new(locks.clone()).headers(["location"]);
            let idempotency = idempotency.response_limit(limit);
            let probe = Probe::with(locks, idempotency, RejectionHandler::default());
            let service = framework.serve(&probe).await;
            probe.close_gate();
            let look = async {
                probe.started().await;
                let begun = stored(&probe.locks, name).await;
                probe.open_gate();
                begun
            };
            let (_, begun) = tokio::join!(send(&service, "/once", key, "ok"), with_timeout(look));
            let record = |end| Some(format!("{{\"fingerprint\":\"{SCOPED}\",\"run\":\"…\",{end}"));
            let marked = "\"state\":\"begun\",\"unescaped\":true}\n";
            assert_eq!(begun, record(if key == "a" { BEGUN } else { marked }), "{framework:?}");
            assert_eq!(stored(&probe.locks, name).await, record(end), "{framework:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn digest_of_authorization_keeps_its_meaning() {
    // For `Bearer a`. Computed apart from the library, by the formula in docs/design/idempotent-requests.md.
    let end = "\"state\":\"not-kept\",\"authorization\":\"b30347d979f1b5955141388b8e84a321\"}\n";
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        store_record(&probe.locks, "idempotency:a", "/unscoped", end).await;
        assert_eq!(send(&service, "/unscoped", "a", "ok").await.kind_or_body(), "not-kept");
        let anonymous = post(service.addr, "/unscoped", &[("idempotency-key", "a")], "ok").await;
        assert_eq!(anonymous.kind_or_body(), "other-authorization", "{framework:?}");

        // The field is the only addition to a record of 1832ad9, which ignores it. Its value differs in each record.
        let fingerprint = "366a08f9ff3f9c2055b4560e25b5d4703fcb8c5cecdfe1b5b9f33e5fd5616dae";
        let mut digests = Vec::new();
        for key in ["b", "c"] {
            send(&service, "/unscoped", key, "fail").await;
            let record = stored(&probe.locks, &format!("idempotency:{key}")).await.expect("begun");
            let start = format!(
                "{{\"fingerprint\":\"{fingerprint}\",\"run\":\"…\",\"state\":\"begun\",\"authorization\":\""
            );
            let digest = record.strip_prefix(&start).and_then(|rest| rest.strip_suffix("\"}\n"));
            digests.push(digest.filter(|digest| digest.len() == 32).expect(&record).to_owned());
        }
        assert_ne!(digests[0], digests[1]);
    }
}
