//! Tests of clients that disconnect or stall in the middle of a request.

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use tairlock::{Client, Error, testing::TestStore};
use tairlock_tower::LockKey as _;
use tokio::{io::AsyncWriteExt as _, net::TcpStream, task::yield_now};

use crate::{
    fixtures::{Probe, Report},
    http_client::{Connection, post, request},
    services::{FRAMEWORKS, Framework},
    with_timeout,
};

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
async fn annotated_handler_is_dropped_on_disconnect() {
    for (framework, resetting) in
        [(Framework::Axum, false), (Framework::Axum, true), (Framework::Actix, true)]
    {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        probe.close_gate();
        disconnect_in_handler(&probe, open(service.addr, resetting).await, "/attribute/1").await;
        with_timeout(probe.ended()).await;
        with_timeout(probe.wait_unlocked("item:1")).await;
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

/// Sends the head of a request, and none of its body.
async fn stall_upload(addr: SocketAddr, probe: &Probe) -> TcpStream {
    let mut socket = TcpStream::connect(addr).await.expect("a connection");
    let head = b"POST /closure/1 HTTP/1.1\r\nhost: shop.test\r\ncontent-length: 9\r\n\r\n";
    socket.write_all(head).await.expect("a connection");
    while probe.is_unlocked("item:1").await {
        yield_now().await;
    }
    socket
}

/// The handler finishes after a hang-up, so it must not wait for the rest of its body.
#[tokio::test(flavor = "multi_thread")]
async fn reset_during_an_upload_frees_the_lock() {
    for framework in FRAMEWORKS {
        let probe = Probe::new(Client::in_memory());
        let service = framework.serve(&probe).await;
        let socket = with_timeout(stall_upload(service.addr, &probe)).await;
        socket.set_zero_linger().expect("a socket option");
        drop(socket);
        with_timeout(probe.wait_unlocked("item:1")).await;
        assert_eq!(probe.starts(), 0, "{framework:?}");
    }
}

/// The handler used to go on without its lock, and to answer 200.
#[tokio::test(flavor = "multi_thread")]
async fn handler_is_ended_with_its_lock_after_five_minutes() {
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let probe = Probe::new(store.client());
        let service = framework.serve(&probe).await;
        probe.close_gate();
        for &path in framework.lock_paths()[1..].iter().chain(&["/closure/1"]) {
            let addr = service.addr;
            let response = tokio::spawn(async move { post(addr, path, &[], "").await });
            with_timeout(probe.started()).await;
            store.advance(Duration::from_secs(299)).await;
            assert!(!response.is_finished(), "{framework:?} {path}");
            store.advance(Duration::from_secs(1)).await;
            let response = with_timeout(response).await.expect("no panic");
            assert_eq!((response.status, response.kind_or_body()), (503, "lost"));
            with_timeout(probe.ended()).await;
            // Its last write may still land.
            store.assert_held("item:1");
            store.advance(Duration::from_secs(2)).await;
            store.assert_released("item:1");
        }
        assert_eq!(probe.completed(), 0);
    }
}

/// The handler runs in the task of the idempotency layer, which the owner of its lock cannot end.
#[tokio::test(flavor = "multi_thread")]
async fn idempotent_handler_keeps_its_lock_for_as_long_as_it_runs() {
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let probe = Probe::new(store.client());
        let service = framework.serve(&probe).await;
        probe.close_gate();
        let headers = [("idempotency-key", "a"), ("x-account", "ada")];
        let request = request("POST", "/guarded/closure/1", &headers, "");
        disconnect_during(&probe, open(service.addr, true).await, request).await;
        store.advance(Duration::from_secs(600)).await;
        store.assert_held("item:1");
        probe.open_gate();
        let retry = store.run(post(service.addr, "/guarded/closure/1", &headers, "")).await;
        assert_eq!((retry.status, probe.completed()), (200, 1), "{framework:?}");
        store.run(probe.wait_unlocked("item:1")).await;
    }
}

/// Every stream used to run, because its permit ended with the handler.
#[tokio::test(flavor = "multi_thread")]
async fn limit_counts_streams_until_their_clients_hang_up_or_stop_reading() {
    for (framework, path) in [
        (Framework::Axum, "/export"),
        (Framework::Axum, "/layered-export"),
        (Framework::Actix, "/export"),
    ] {
        let store = TestStore::new();
        let probe = Probe::new(store.client());
        let service = framework.serve(&probe).await;
        let export = async || {
            let mut connection = Connection::open(service.addr).await;
            let head = with_timeout(connection.send_for_head(request("POST", path, &[], ""))).await;
            (head, connection)
        };
        let mut running = Vec::new();
        for _ in 0..6 {
            running.push(export().await);
        }
        running.retain(|(head, _)| head.status() != 429);
        assert_eq!(running.len(), Report::PERMITS as usize, "{framework:?} {path}");

        let (_head, connection) = running.pop().expect("a stream");
        connection.disconnect().await;
        with_timeout(async { while export().await.0.status() != 200 {} }).await;

        // Nobody reads the other streams, which stall once the sockets are full.
        let key = Report::from_request(&request("POST", path, &[], "").into_parts().0);
        let key = key.expect("a key").key().finish();
        with_timeout(async {
            while store.client().inspect(&key).await.expect("in memory").is_some() {
                store.advance(Duration::from_secs(300)).await;
            }
        })
        .await;
        for (head, _connection) in running {
            with_timeout(head.into_body().collect()).await.expect_err("the body is incomplete");
        }
    }
}
