//! Tests of clients that disconnect in the middle of a request.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use tairlock::{Client, Error};

use crate::{
    fixtures::Probe,
    http_client::{Connection, request},
    services::Framework,
    with_timeout,
};

/// Paths, and whether the connection is reset rather than closed.
const PATHS: [(&str, bool); 4] =
    [("/attribute/1", false), ("/attribute/1", true), ("/extractor/1", false), ("/run/1", true)];

async fn open(addr: SocketAddr, resetting: bool) -> Connection {
    if resetting { Connection::open_resetting(addr).await } else { Connection::open(addr).await }
}

/// Sends a request, and disconnects as soon as its handler has started.
///
/// The connection is dropped before the response's future: hyper shuts a connection down in good order
/// if no response is expected any more, and to a server that is not the same as a reset.
async fn disconnect_in_handler(probe: &Probe, connection: Connection, path: &'static str) {
    disconnect_during(probe, connection, request("POST", path, &[], "")).await;
}

/// As [`disconnect_in_handler`], with any request.
pub(crate) async fn disconnect_during(
    probe: &Probe,
    connection: Connection,
    request: Request<Full<Bytes>>,
) {
    let mut connection = connection;
    let abort_handle = connection.abort_handle();
    let response = connection.send(request);
    let mut response = std::pin::pin!(response);
    tokio::select! {
        response = &mut response => panic!("a response before the gate was opened: {response:?}"),
        () = with_timeout(probe.started()) => {}
    }
    abort_handle.abort();
    with_timeout(response).await.expect_err("the connection is closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_drops_handler_on_disconnect() {
    let probe = Probe::new(Client::in_memory());
    let service = Framework::Axum.serve(&probe).await;
    for (path, resetting) in PATHS {
        probe.close_gate();
        let began = Instant::now();
        let connection = open(service.addr, resetting).await;
        disconnect_in_handler(&probe, connection, path).await;
        with_timeout(probe.ended()).await;
        with_timeout(probe.wait_unlocked("item:1")).await;
        // The ttl is 10 s, so this was the release.
        assert!(began.elapsed() < Duration::from_secs(10), "{path}: {:?}", began.elapsed());
        assert_eq!(probe.completed(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_waiter_leaves_the_queue_on_disconnect() {
    let probe = Probe::new(Client::in_memory());
    let service = Framework::Axum.serve(&probe).await;
    let guard = probe.locks.lock("item:1").acquire().await.expect("it is free");
    // The request has reached the handler, and waits for the lock.
    disconnect_in_handler(&probe, Connection::open(service.addr).await, "/queued/1").await;
    with_timeout(probe.ended()).await;
    assert!(guard.release().await.expect("in memory").was_held());
    with_timeout(probe.wait_unlocked("item:1")).await;
    assert_eq!(probe.completed(), 0, "the lock was not granted to it");
}

#[tokio::test(flavor = "multi_thread")]
async fn actix_completes_handler_after_close() {
    let probe = Probe::new(Client::in_memory());
    let service = Framework::Actix.serve(&probe).await;
    for (nth, path) in ["/attribute/1", "/extractor/1", "/run/1"].into_iter().enumerate() {
        probe.close_gate();
        disconnect_in_handler(&probe, Connection::open(service.addr).await, path).await;
        // A second later nothing has changed.
        let second = Duration::from_secs(1);
        match probe.locks.lock("item:1").wait(second).acquire().await {
            Err(Error::TimedOut { .. }) => {}
            other => panic!("{path}: {other:?}"),
        }
        assert_eq!(probe.completed(), nth, "{path}");
        probe.open_gate();
        with_timeout(probe.ended()).await;
        with_timeout(probe.wait_unlocked("item:1")).await;
        assert_eq!(probe.completed(), nth + 1, "{path}: it completed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn actix_drops_handler_on_reset() {
    let probe = Probe::new(Client::in_memory());
    let service = Framework::Actix.serve(&probe).await;
    for path in ["/attribute/1", "/extractor/1", "/run/1"] {
        probe.close_gate();
        let began = Instant::now();
        let connection = Connection::open_resetting(service.addr).await;
        disconnect_in_handler(&probe, connection, path).await;
        with_timeout(probe.ended()).await;
        with_timeout(probe.wait_unlocked("item:1")).await;
        assert!(began.elapsed() < Duration::from_secs(10), "{path}: {:?}", began.elapsed());
        assert_eq!(probe.completed(), 0);
    }
}
