//! Tests that handlers run one at a time, and that their lock is released however they end.

use std::time::Instant;

use tairlock::Client;

use crate::{
    fixtures::Probe,
    http_client::{post, try_post},
    services::FRAMEWORKS,
    start_server, with_timeout,
};

#[tokio::test(flavor = "multi_thread")]
async fn handlers_of_one_key_run_one_at_a_time() {
    let server = start_server();
    let probe = Probe::new(Client::connect(server.url()).await.expect("a client"));
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        for &path in framework.lock_paths() {
            let before = probe.completed();
            let addr = service.addr;
            let requests: Vec<_> = (0..64)
                .map(|_| tokio::spawn(async move { post(addr, path, &[], "").await }))
                .collect();
            for response in requests {
                let response = with_timeout(response).await.expect("no panic");
                assert_eq!((response.status, response.body.as_str()), (200, "item 1"));
            }
            assert_eq!(probe.completed() - before, 64, "{framework:?} {path}");
        }
        assert_eq!(probe.peak(), 1, "{framework:?}");
    }
    // Other items have other locks, so the peak can exceed one.
    probe.close_gate();
    let service = FRAMEWORKS[0].serve(&probe).await;
    let addr = service.addr;
    let [first, second] = ["/attribute/1", "/extractor/2"]
        .map(|path| tokio::spawn(async move { post(addr, path, &[], "").await }));
    with_timeout(async {
        while probe.peak() < 2 {
            probe.started().await;
        }
    })
    .await;
    probe.open_gate();
    assert_eq!(with_timeout(first).await.expect("no panic").status, 200);
    assert_eq!(with_timeout(second).await.expect("no panic").status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_free_when_the_response_arrives() {
    let server = start_server();
    let probe = Probe::new(Client::connect(server.url()).await.expect("a client"));
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        for &path in framework.lock_paths() {
            for _ in 0..50 {
                let response = with_timeout(post(service.addr, path, &[], "")).await;
                assert_eq!(response.status, 200);
                let is_unlocked = probe.is_unlocked("item:1").await;
                assert!(is_unlocked, "{framework:?} {path}: a response, and the lock is held");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn panicking_handler_releases_the_lock() {
    let probe = Probe::new(Client::in_memory());
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        for path in ["/panic/1", "/panic-extractor/1"] {
            probe.close_gate();
            let addr = service.addr;
            let request = tokio::spawn(async move { try_post(addr, path, &[], "").await.is_err() });
            with_timeout(probe.started()).await;
            assert!(!probe.is_unlocked("item:1").await, "{framework:?} {path}");
            probe.open_gate();
            assert!(with_timeout(request).await.expect("no panic here"), "the connection breaks");
            let began = Instant::now();
            with_timeout(probe.wait_unlocked("item:1")).await;
            // The ttl is 10 s, so this was the release.
            assert!(began.elapsed().as_secs() < 5, "{framework:?} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_with_lost_lease_is_dropped_with_503() {
    let server = start_server();
    let probe = Probe::new(Client::connect(server.url()).await.expect("a client"));
    probe.close_gate();
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        for &path in framework.lock_paths() {
            let addr = service.addr;
            let request = tokio::spawn(async move { post(addr, path, &[], "").await });
            with_timeout(probe.started()).await;
            // The next renewal notices it.
            let deleted: i64 =
                redis::cmd("DEL").arg("item:1").query(&mut server.cli()).expect("a reply");
            assert_eq!(deleted, 1);
            with_timeout(probe.ended()).await;
            let response = with_timeout(request).await.expect("no panic");
            let retry_after = response.header("retry-after");
            assert_eq!((response.status, retry_after), (503, None), "{framework:?} {path}");
            assert!(response.body.contains("#lost"), "{}", response.body);
        }
    }
    assert_eq!(probe.completed(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn extractor_and_attribute_lock_the_same_key() {
    let probe = Probe::new(Client::in_memory());
    for framework in FRAMEWORKS {
        let service = framework.serve(&probe).await;
        for (word, key) in [
            ("a%2Fb", "word:a/b"),
            ("a%25b", "word:a%25b"),
            ("a%2Bb", "word:a+b"),
            ("a+b", "word:a+b"),
            ("a%20b", "word:a b"),
            ("%C3%A9", "word:é"),
            ("a%3Ab", "word:a%3Ab"),
            ("a:b", "word:a%3Ab"),
        ] {
            for path in ["word", "word-extractor"] {
                let path = format!("/{path}/{word}");
                let response = with_timeout(post(service.addr, &path, &[], "")).await;
                assert_eq!(response.body, key, "{framework:?} {path}");
            }
        }
    }
}
