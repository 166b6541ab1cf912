//! A connection times out, and the error lacks one of its two remedies: the scheme, or more time.
//! To the client, a port without TLS and a distant server look alike.

use std::{net::TcpListener, time::Duration};

use tairlock::Error;

const TIMEOUT: Duration = Duration::from_millis(100);

#[track_caller]
fn assert_both_remedies<T>(url: &str, result: Result<T, Error>) {
    let text = result.map(drop).expect_err("no connection").to_string();
    for remedy in ["does not answer `rediss://`", "`connect_timeout`"] {
        assert_eq!(text.matches(remedy).count(), 1, "{url}: {text}");
    }
}

#[tokio::test]
async fn timeout_of_a_start_names_the_scheme_and_the_setting() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("an address");
    for (scheme, end) in [("rediss-sentinel", "#main"), ("rediss-cluster", ""), ("rediss", "")] {
        let url = format!("{scheme}://{address}{end}");
        let builder = tairlock::Client::builder().url(&url).connect_timeout(TIMEOUT);
        assert_both_remedies(&url, builder.build().await);
        let builder = tairlock_sync::Client::builder().url(&url).connect_timeout(TIMEOUT);
        assert_both_remedies(&url, builder.build());
    }
}

#[tokio::test]
async fn timeout_of_a_lazy_client_names_the_scheme_and_the_setting() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("rediss://{}", silent.local_addr().expect("an address"));
    let builder = tairlock::Client::builder().url(&url).connect_timeout(TIMEOUT);
    let client = builder.build_lazy().expect("a client");
    assert_both_remedies(&url, client.inspect("k").await);
    let builder = tairlock_sync::Client::builder().url(&url).connect_timeout(TIMEOUT);
    let client = builder.build_lazy().expect("a client");
    assert_both_remedies(&url, client.inspect("k"));

    // The call ends before any attempt to fetch the slot map does.
    let url = url.replace("rediss", "rediss-cluster");
    let builder = tairlock::Client::builder().url(&url).connect_timeout(TIMEOUT * 100);
    let client = builder.response_timeout(TIMEOUT).build_lazy().expect("a client");
    let error = client.inspect("k").await.expect_err("no slot map");
    assert!(error.to_string().contains("returned its slot map within"), "{error}");
    assert_both_remedies::<()>(&url, Err(error));
}
