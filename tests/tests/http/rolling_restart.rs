//! Tests of the shops as they are deployed: configured by one variable, probed for readiness, and restarted under load.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use tairlock::OnceStatus;
use tairlock_tests::{
    Server,
    deployment::{Cluster, Sentinels},
};
use tokio::{sync::Semaphore, task::JoinSet};

use crate::{
    example_shops::{JSON, Ledger, ONE_MUG, Statement, checkout_path},
    http_client::{Connection, get, post, request, try_post},
    services::{FRAMEWORKS, Framework},
    start_server, with_timeout,
};

const CUSTOMERS: u32 = 8;

/// Customers who keep buying from two instances.
struct Load {
    shops: Mutex<[SocketAddr; 2]>,
    ledger: Ledger,
    orders: AtomicU64,
    /// One permit for each completed order.
    completed: Semaphore,
    is_over: AtomicBool,
}

impl Load {
    /// Retries at either instance until the order is paid. Every second order has an `Idempotency-Key`.
    async fn buy(&self, order: u64) {
        let (key, path) = (order.to_string(), checkout_path(order));
        let headers = [JSON, ("idempotency-key", &key)];
        let headers = if order.is_multiple_of(2) { &headers[..] } else { &headers[..1] };
        let shop =
            |attempt| self.shops.lock().expect("no panic")[(order as usize / 2 + attempt) % 2];
        // Every fifth customer disconnects in the middle of the first attempt.
        if order.is_multiple_of(5)
            && let Ok(mut connection) = Connection::try_open(shop(1)).await
        {
            tokio::select! {
                _ = connection.send(request("POST", &path, headers, ONE_MUG)) => {}
                () = self.ledger.wait_until_paying(order) => {}
            }
            connection.disconnect().await;
        }
        for attempt in 0.. {
            let Ok(response) = try_post(shop(attempt), &path, headers, ONE_MUG).await else {
                continue;
            };
            match (response.status, response.kind_or_body()) {
                (201, _) => return,
                (409, r#"{"error":"paid already"}"#) if headers.len() == 1 => return,
                // No response that reports an unknown outcome invites a retry.
                _ if response.header("retry-after").is_some() => {}
                _ => panic!("order {order}: {response:?}"),
            }
        }
    }

    /// Waits until as many further orders are completed as there are customers.
    async fn wait_for_orders(&self) {
        self.completed.forget_permits(usize::MAX);
        with_timeout(self.completed.acquire_many(CUSTOMERS)).await.expect("never closed").forget();
    }
}

async fn wait_until_ready(shop: SocketAddr) {
    with_timeout(async { while get(shop, "/ready").await.status != 200 {} }).await;
}

/// Replaces both instances of each shop, one after the other, while customers buy.
async fn check_rolling_restart(url: &str) {
    let statement = Statement::new();
    let ledger = Ledger::at(url).await;
    ledger.create_stock(1_000_000).await;
    let mut orders = 0;
    for framework in FRAMEWORKS {
        let start = async || {
            let shop = framework.deploy(url, &statement, 200);
            wait_until_ready(shop.addr).await;
            shop
        };
        let mut shops = [start().await, start().await];
        let replacements = [start().await, start().await];
        let load = Arc::new(Load {
            shops: Mutex::new(shops.each_ref().map(|shop| shop.addr)),
            ledger: ledger.clone(),
            orders: AtomicU64::new(orders),
            completed: Semaphore::new(0),
            is_over: AtomicBool::new(false),
        });
        let mut customers = JoinSet::new();
        for _ in 0..CUSTOMERS {
            let load = Arc::clone(&load);
            customers.spawn(async move {
                while !load.is_over.load(Ordering::Relaxed) {
                    load.buy(load.orders.fetch_add(1, Ordering::Relaxed)).await;
                    load.completed.add_permits(1);
                }
            });
        }
        for (nth, (shop, next)) in shops.iter_mut().zip(replacements).enumerate() {
            load.wait_for_orders().await;
            shop.process.terminate();
            // As with a real load balancer, requests still arrive after the signal.
            assert_eq!(shop.process.line(), "everything is released", "{framework:?}");
            load.shops.lock().expect("no panic")[nth] = next.addr;
            assert!(shop.process.exited_successfully(), "{framework:?}");
            *shop = next;
        }
        load.wait_for_orders().await;
        load.is_over.store(true, Ordering::Relaxed);
        with_timeout(customers.join_all()).await;
        orders = load.orders.load(Ordering::Relaxed);
    }

    assert_eq!(statement.requests(), Vec::from_iter(0..orders), "each order is charged once");
    let sold = (0..orders).map(|order| (order, 1)).collect();
    assert_eq!(ledger.sales().await, (1_000_000 - orders, sold));
    for order in 0..orders {
        let status = ledger.payment(order).status().await;
        assert!(matches!(status, Ok(OnceStatus::Done { .. })), "order {order}: {status:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_on_one_server_charges_each_order_once() {
    let server = start_server();
    check_rolling_restart(&server.url()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_under_sentinel_charges_each_order_once() {
    // With a replica, a stall of the machine could start a failover, which is not the subject.
    let group = Sentinels::start(Server::redis7, 0).expect("sentinels");
    let hosts: Vec<_> = group.sentinels().iter().map(|it| it.addr().to_string()).collect();
    check_rolling_restart(&format!("redis-sentinel://{}/0#{}", hosts.join(","), group.name()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_on_a_cluster_charges_each_order_once() {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let [first, second] = [0, 1].map(|nth| cluster.nodes()[nth].addr());
    check_rolling_restart(&format!("redis-cluster://{first}?node={second}")).await;
}

/// The request has no `Idempotency-Key`, and the customer never returns.
async fn check_abandoned_checkout(framework: Framework) {
    let (server, statement) = (start_server(), Statement::new());
    let ledger = Ledger::connect(&server).await;
    ledger.create_stock(10).await;
    let shop = framework.deploy(&server.url(), &statement, 2_000);
    let mut connection = Connection::open_resetting(shop.addr).await;
    tokio::select! {
        sent = connection.send(request("POST", &checkout_path(7), &[JSON], ONE_MUG)) => panic!("too early: {sent:?}"),
        () = ledger.wait_until_paying(7) => {}
    }
    connection.disconnect().await;
    shop.process.terminate();
    assert_eq!(shop.process.line(), "everything is released", "{framework:?}");
    assert_eq!((statement.requests(), ledger.sales().await), (vec![7], (9, vec![(7, 1)])));
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_on_axum_survives_a_disconnect_and_sigterm() {
    check_abandoned_checkout(Framework::Axum).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_on_actix_survives_a_disconnect_and_sigterm() {
    check_abandoned_checkout(Framework::Actix).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shop_starts_without_its_server_and_is_ready_only_while_locks_are_granted() {
    let (mut server, statement) = (start_server(), Statement::new());
    server.kill();
    let shops = FRAMEWORKS.map(|framework| framework.deploy(&server.url(), &statement, 1));
    let readiness = async || {
        let (axum, actix) =
            tokio::join!(get(shops[0].addr, "/ready"), get(shops[1].addr, "/ready"));
        [axum.status, actix.status]
    };
    assert_eq!(readiness().await, [503; 2]);
    server.restart().expect("the server again");
    Ledger::connect(&server).await.create_stock(10).await;
    for (order, shop) in (0..).zip(&shops) {
        wait_until_ready(shop.addr).await;
        assert_eq!(post(shop.addr, &checkout_path(order), &[JSON], ONE_MUG).await.status, 201);
    }
    redis::cmd("CONFIG").arg(&["SET", "maxmemory", "1"]).exec(&mut server.cli()).expect("CONFIG");
    assert_eq!(readiness().await, [503; 2]);
}

/// An error of the stock left the request unfinished, although a checkout can continue where it has stopped.
#[tokio::test(flavor = "multi_thread")]
async fn failed_checkout_is_retried_with_the_same_key() {
    for framework in FRAMEWORKS {
        let (server, statement) = (start_server(), Statement::new());
        let shop = framework.deploy(&server.url(), &statement, 1);
        let headers = [JSON, ("idempotency-key", "k")];
        let check_out = async || post(shop.addr, &checkout_path(7), &headers, ONE_MUG).await.status;
        assert_eq!(check_out().await, 404, "{framework:?}");
        Ledger::connect(&server).await.create_stock(1).await;
        assert_eq!((check_out().await, statement.requests()), (201, vec![7]), "{framework:?}");
    }
}
