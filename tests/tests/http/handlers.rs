//! Tests of annotated handlers with every kind of argument, as `docs/guide/handlers.md` shows them.

mod actix_main;
mod busy_retry;
mod nested_routes;
mod on_actix;
mod on_axum;

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, stream};
use serde::Deserialize;
use tairlock::{Client, Error, KeyBuilder, Lock};
use tairlock_tower::{InvalidLockKey, LockKey, PermitKey, RequestHead};
use tokio::runtime::Handle;

use crate::{
    disconnect::disconnect_during,
    fixtures::Probe,
    http_client::{Connection, JSON, Response, get, post, request},
    with_timeout,
};

#[derive(Deserialize)]
struct Transfer {
    from: String,
    amount: u32,
}

#[derive(Deserialize)]
struct Page {
    name: String,
}

/// The order that a request names: one type for both frameworks.
struct Order(u64);

impl LockKey for Order {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        request.parse_param("id").map(Self)
    }

    /// The same key as that of `#[distributed_lock(key = "order:{id}")]`.
    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("order:").value(&self.0)
    }

    fn options(lock: Lock) -> Lock {
        lock.ttl(Duration::from_secs(5)).wait(Duration::from_secs(1))
    }
}

struct Reports;

impl LockKey for Reports {
    fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        Ok(Self)
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("reports")
    }
}

impl PermitKey for Reports {
    fn permits(&self) -> u32 {
        3
    }
}

/// The account that a layer has authenticated.
#[derive(Clone)]
struct Account(String);

/// Work that outlives the future of its handler.
#[derive(Clone)]
struct Printer(Arc<Probe>);

impl Printer {
    fn print(&self, id: u64) -> String {
        Handle::current().block_on(self.0.run_handler());
        format!("order {id} is printed")
    }

    fn pages(&self) -> impl Stream<Item = Result<Bytes, Infallible>> + use<> {
        let probe = Arc::clone(&self.0);
        stream::once(async move {
            probe.run_handler().await;
            Ok(Bytes::from("a page"))
        })
    }
}

/// Asserts that blocking work keeps its lock after its handler is dropped, and a stream its permit.
async fn check_work_beyond_handler(addr: SocketAddr, probe: &Probe) {
    let (short, long) = (Duration::from_millis(300), Duration::from_secs(9));
    probe.close_gate();
    let connection = Connection::open_resetting(addr).await;
    disconnect_during(probe, connection, request("POST", "/orders/9/invoice", &[], "")).await;
    let waited = probe.locks.lock("order:9").wait(short).acquire().await;
    // Before the assertion: a runtime does not end while a blocking task waits.
    probe.open_gate();
    assert!(matches!(waited, Err(Error::TimedOut { .. })), "{waited:?}");
    probe.wait_unlocked("order:9").await;

    probe.close_gate();
    let all = probe.locks.semaphore("reports", 3);
    let look = async {
        probe.started().await;
        let waited = all.clone().wait(short).acquire_many(3).await;
        assert!(matches!(waited, Err(Error::TimedOut { .. })), "{waited:?}");
        probe.open_gate();
    };
    let (export, ()) = tokio::join!(with_timeout(get(addr, "/export")), with_timeout(look));
    assert_eq!(export.body, "a page");
    let free = all.wait(long).acquire_many(3).await.expect("the permit is given back");
    assert!(free.release().await.expect("in memory").was_held());
}

/// Asserts that an idempotent request is rejected while `key` is held, and is served when it is sent again.
async fn check_busy_then_served(
    addr: SocketAddr,
    locks: &Client,
    key: &str,
    path: &str,
    expected: &str,
) {
    let send = async || with_timeout(post(addr, path, &[("idempotency-key", path)], "")).await;
    let guard = locks.lock(key).acquire().await.expect("it is free");
    let rejected = send().await;
    assert_eq!((rejected.kind_or_body(), rejected.header("retry-after")), ("busy", Some("1")));
    assert!(guard.release().await.expect("in memory").was_held());
    assert_eq!(send().await.body, expected);
}

/// Asserts that each account has its own keys. The account is the header `x-account`.
async fn check_payments(addr: SocketAddr) {
    for (account, replayed) in [("ada", None), ("bob", None), ("ada", Some("true"))] {
        let headers = [("idempotency-key", "a"), ("x-account", account)];
        let paid = with_timeout(post(addr, "/payments", &headers, "")).await;
        let expected = (format!("paid by {account}"), replayed);
        assert_eq!((paid.body.clone(), paid.header("idempotency-replayed")), expected);
    }
    let keyless = with_timeout(post(addr, "/payments", &[("x-account", "ada")], "")).await;
    assert_eq!(keyless.kind_or_body(), "idempotency-key-missing");
}

/// Asserts that each handler responds, and that it holds the lock of its key meanwhile.
async fn check_handlers(addr: SocketAddr, locks: &Client) {
    let transfer = r#"{"from":"ada","amount":7}"#;
    let send = async |path: &str, headers: &[(&str, &str)], body: &str| -> Response {
        with_timeout(post(addr, path, headers, body)).await
    };
    for (key, path, headers, body, expected) in [
        ("order:7", "/orders/7/settle", &[][..], "", "order 7, held: true"),
        ("account:ada", "/transfers", &[JSON][..], transfer, "7 from ada"),
        ("tenant:acme:home", "/pages?name=home", &[("x-tenant", "acme")][..], "", "home of acme"),
    ] {
        let response = send(path, headers, body).await;
        assert_eq!((response.status, response.body.as_str()), (200, expected), "{path}");
        // The handler waits for the lock of this key; a handler of another key does not.
        let guard = locks.lock(key).acquire().await.expect("it is free");
        let waiting = send(path, headers, body);
        let mut waiting = std::pin::pin!(waiting);
        let other_key = send("/orders/8/settle", &[], "");
        tokio::select! {
            response = &mut waiting => panic!("{path} responded without its lock: {response:?}"),
            response = other_key => assert_eq!(response.status, 200),
        }
        assert!(guard.release().await.expect("in memory").was_held());
        assert_eq!(waiting.await.body, expected);
    }
    check_restock(addr, locks).await;
}

/// Asserts that concurrent updates are each counted once.
async fn check_restock(addr: SocketAddr, locks: &Client) {
    let stock = locks.versioned::<u64>("stock:tea");
    let text = [("content-type", "text/plain")];
    let add = async |more| with_timeout(post(addr, "/stock/tea", &text, more)).await.body;
    let (first, second, third) = tokio::join!(add("2"), add("2"), add("2"));
    let mut bodies = [first, second, third];
    bodies.sort();
    assert_eq!(bodies, ["2", "4", "6"]);
    assert_eq!(add("1").await, "7");
    assert_eq!(stock.read().await.expect("in memory").expect("it exists").value, 7);
}
