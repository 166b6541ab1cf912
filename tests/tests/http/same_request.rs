//! Tests of what makes two requests with one key the same request, and of the headers that the layer reads and stores.

use std::collections::BTreeMap;

use tairlock::{Client, Codec, Expiry};
use tairlock_tower::{
    __private::{Admission, Fingerprint},
    Idempotency, RejectionHandler,
};

use crate::{fixtures::Probe, http_client::post, services::FRAMEWORKS, with_timeout};

fn upload(boundary: &str, text: &str) -> (String, String) {
    let part = format!("Content-Disposition: form-data; name=\"file\"\r\n\r\n{text}");
    let body = format!("--{boundary}\r\n{part}\r\n--{boundary}--\r\n");
    (format!("multipart/form-data; boundary={boundary}"), body)
}

#[tokio::test(flavor = "multi_thread")]
async fn multipart_boundary_does_not_count() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        let send = async |path, boundary, text, authorization| {
            let (kind, body) = upload(boundary, text);
            let headers = [
                ("idempotency-key", "a"),
                ("content-type", &kind),
                ("authorization", authorization),
            ];
            with_timeout(post(service.addr, path, &headers, &body)).await.kind_or_body().to_owned()
        };
        for path in ["/once", "/unscoped"] {
            let first = send(path, "one", "text", "ada").await;
            assert_eq!(send(path, "another", "text", "ada").await, first, "{framework:?}");
            assert_eq!(send(path, "one", "other", "ada").await, "idempotency-key-reused");
            let stranger = send(path, "another", "text", "bob").await;
            assert_eq!(stranger, if path == "/once" { &first } else { "other-authorization" });
            if path == "/once" {
                assert_eq!(send("/other", "one", "text", "ada").await, "idempotency-key-reused");
            }
        }
        assert_eq!(probe.starts(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_value_of_a_repeated_authorization_counts() {
    for framework in FRAMEWORKS {
        let service = framework.serve(&Probe::new(Client::in_memory())).await;
        for (one, two, expected) in [
            ("ada", "bob", "thing 1: ok"),
            ("ada", "bob", "thing 1: ok"),
            ("eve", "bob", "other-authorization"),
            ("ada", "eve", "other-authorization"),
        ] {
            let headers =
                [("idempotency-key", "a"), ("authorization", one), ("authorization", two)];
            let response = with_timeout(post(service.addr, "/unscoped", &headers, "ok")).await;
            assert_eq!(response.kind_or_body(), expected, "{framework:?} {one} {two}");
        }
    }
}

/// Release 0.1.3 hashes the bytes alone, and its records have no `content`.
#[tokio::test(flavor = "multi_thread")]
async fn releases_agree_on_identical_bytes() {
    let (kind, body) = upload("one", "text");
    let bytes_alone = || Fingerprint::new("POST", "/global", None, body.as_bytes());
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        let headers = [("idempotency-key", "a"), ("content-type", &*kind)];
        let first = with_timeout(post(service.addr, "/global", &headers, &body)).await;
        let admitted = probe.idempotency.admit("idempotency:a".into(), bytes_alone()).await;
        assert!(matches!(admitted, Ok(Admission::Replay(_))), "{admitted:?}");

        let record = probe.locks.versioned_with("idempotency:a", Codec::BYTES).expire(Expiry::Keep);
        let stored = String::from_utf8(record.read().await.unwrap().unwrap().value).unwrap();
        let (head, rest) =
            stored.split_once(r#","content":{"form":"multipart","fingerprint":""#).unwrap();
        record.overwrite(&format!("{head}{}", &rest[64 + 2..]).into_bytes()).await.unwrap();
        let again = with_timeout(post(service.addr, "/global", &headers, &body)).await;
        assert_eq!((again.body, probe.starts()), (first.body, 1), "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_fingerprint_replaces_the_body() {
    for framework in FRAMEWORKS {
        let locks = Client::in_memory();
        let idempotency = Idempotency::new(locks.clone()).fingerprint(|request, body| {
            assert_eq!(request.uri.path(), "/nested/once");
            let fields: BTreeMap<String, u32> = serde_json::from_slice(body).ok()?;
            Some(format!("{fields:?} {:?}", request.headers.get("x-currency")).into_bytes())
        });
        let own = Probe::with(locks.clone(), idempotency, RejectionHandler::default());
        let (service, plain) =
            (framework.serve(&own).await, framework.serve(&Probe::new(locks)).await);
        let (first, reused) = (r#"thing 1: {"a":1,"b":2}"#, "idempotency-key-reused");
        for (to, key, query, currency, body, expected) in [
            (&service, "a", "", "EUR", r#"{"a":1,"b":2}"#, first),
            (&service, "a", "", "EUR", r#"{"b":2, "a":1}"#, first),
            (&service, "a", "", "EUR", r#"{"a":1,"b":3}"#, reused),
            (&service, "a", "", "USD", r#"{"a":1,"b":2}"#, reused),
            (&service, "a", "?x", "EUR", r#"{"a":1,"b":2}"#, reused),
            (&plain, "a", "", "EUR", r#"{"a":1,"b":2}"#, first),
            (&service, "b", "", "EUR", "text", "thing 2: text"),
            (&service, "b", "", "EUR", "other text", reused),
        ] {
            let (path, headers) = (
                format!("/nested/once{query}"),
                [("idempotency-key", key), ("x-currency", currency)],
            );
            let response = with_timeout(post(to.addr, &path, &headers, body)).await;
            assert_eq!(response.kind_or_body(), expected, "{framework:?} {currency} {body}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_is_read_from_the_chosen_header_and_a_further_header_is_stored() {
    for framework in FRAMEWORKS {
        let locks = Client::in_memory();
        let idempotency = Idempotency::new(locks.clone()).required(true);
        let idempotency = idempotency.key_header("X-Idempotency-Key").store_header("Set-Cookie");
        let probe = Probe::with(locks, idempotency, RejectionHandler::default());
        let service = framework.serve(&probe).await;
        let send =
            async |name| with_timeout(post(service.addr, "/once", &[(name, "a")], "ok")).await;
        assert_eq!(send("idempotency-key").await.kind_or_body(), "idempotency-key-missing");
        send("x-idempotency-key").await;
        let replay = send("x-idempotency-key").await;
        let headers =
            ["idempotency-replayed", "location", "set-cookie"].map(|name| replay.header(name));
        assert_eq!(headers, [Some("true"), Some("/things/1"), Some("a=b")], "{framework:?}");
    }
}
