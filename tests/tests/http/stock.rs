//! Tests of shops that share a stock: concurrent orders, a crash, and a shutdown.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use serde_json::Value;
use tairlock::OnceStatus;
use tokio::{sync::Semaphore, task::JoinSet};

use crate::{
    example_shops::{JSON, Ledger, ONE_MUG, Statement, checkout_path},
    http_client::{Connection, get, post, request, try_post},
    services::{FRAMEWORKS, Framework},
    start_server, with_timeout,
};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_checkouts_of_one_order_pay_once() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(100).await;
        let shops =
            [framework.start_shop(Some(&server), 20), framework.start_shop(Some(&server), 20)];
        let mut requests = JoinSet::new();
        for nth in 0..64 {
            let addr = shops[nth % 2].addr;
            requests.spawn(async move {
                loop {
                    let sent = try_post(addr, &checkout_path(7), &[JSON], ONE_MUG).await;
                    // On a busy machine, the lock is not free in time. A shop's customer then tries again.
                    if !sent.as_ref().is_ok_and(|sent| sent.status == 423) {
                        break sent;
                    }
                }
            });
        }
        let responses = with_timeout(requests.join_all()).await;
        let mut responses: Vec<_> = responses
            .into_iter()
            .map(|sent| sent.map(|sent| (sent.status, sent.body)).expect("a response"))
            .collect();
        responses.sort();
        let receipt = r#"{"order":7,"sku":"mug","quantity":1,"left":99}"#;
        assert_eq!(responses[0], (201, receipt.to_owned()), "{framework:?}");
        for other in &responses[1..] {
            assert_eq!(*other, (409, r#"{"error":"paid already"}"#.to_owned()), "{framework:?}");
        }
        assert_eq!((ledger.payments().await, ledger.sales().await), (1, (99, vec![(7, 1)])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_job_runs_once_per_period() {
    let server = start_server();
    let shops = FRAMEWORKS.map(|framework| framework.start_shop(Some(&server), 1));
    let report = async |nth: usize| {
        let report: Value =
            serde_json::from_str(&get(shops[nth].addr, "/report").await.body).expect("a report");
        let number = |name: &str| report[name].as_u64().expect("a number");
        (number("runs"), number("period"))
    };
    with_timeout(async {
        let mut first = report(0).await;
        while first.0 == 0 {
            first = report(0).await;
        }
        let mut last = first;
        while last.1 < first.1 + 3 {
            last = report(1).await;
        }
        // At most one run a second by the two machines; a busy machine may skip one.
        assert!(last.0 - first.0 <= last.1 - first.1, "{first:?} {last:?}");
    })
    .await;
}

/// The addresses of the shops; one of them changes when its shop is restarted.
type Addresses = Arc<Mutex<[SocketAddr; 4]>>;

/// Retries until the outcome of the order is known; returns whether it got its mug.
async fn buy(order: u64, shops: &Addresses) -> bool {
    for attempt in 0.. {
        let addr = shops.lock().expect("no panic")[(order as usize + attempt) % 4];
        // After a broken connection the outcome is unknown.
        let sent = try_post(addr, &checkout_path(order), &[JSON], ONE_MUG).await;
        let Ok(response) = sent else { continue };
        match (response.status, response.kind_or_body()) {
            (201, _) | (409, r#"{"error":"paid already"}"#) => return true,
            (409, r#"{"error":"sold out"}"#) => return false,
            (409 | 423 | 503, _) => {}
            _ => panic!("order {order}: {response:?}"),
        }
    }
    unreachable!("it retries for ever")
}

/// Two shops of each framework share the stock, and one of `crashing` is killed.
async fn check_sales_after_crash(crashing: Framework) {
    const MUGS: u32 = 100;
    const ORDERS: u64 = 160;
    const BUYERS_AT_ONCE: u32 = 24;
    let server = start_server();
    let ledger = Ledger::connect(&server).await;
    ledger.create_stock(MUGS).await;
    let other = if crashing == Framework::Axum { Framework::Actix } else { Framework::Axum };
    let statement = Statement::new();
    let frameworks = [crashing, Framework::Axum, Framework::Actix, other];
    let mut shops = frameworks.map(|framework| framework.deploy(&server.url(), &statement, 5));
    let addresses: Addresses = Arc::new(Mutex::new(shops.each_ref().map(|shop| shop.addr)));
    let done = Arc::new(Semaphore::new(0));
    let permits = Arc::new(Semaphore::new(BUYERS_AT_ONCE as usize));
    let mut buyers = JoinSet::new();
    for order in 0..ORDERS {
        let (addresses, done, permits) =
            (Arc::clone(&addresses), Arc::clone(&done), Arc::clone(&permits));
        buyers.spawn(async move {
            let _permit = permits.acquire().await.expect("never closed");
            let bought = buy(order, &addresses).await;
            done.add_permits(1);
            bought.then_some(order)
        });
    }
    // In the middle of the sale, one process is killed and another one takes its place.
    with_timeout(done.acquire_many(30)).await.expect("never closed").forget();
    shops[0].process.kill();
    shops[0] = crashing.deploy(&server.url(), &statement, 5);
    addresses.lock().expect("no panic")[0] = shops[0].addr;

    let bought: BTreeSet<u64> =
        with_timeout(buyers.join_all()).await.into_iter().flatten().collect();
    let (left, sold) = ledger.sales().await;
    assert_eq!((left, sold.len()), (0, MUGS as usize), "{crashing:?}");
    assert!(sold.iter().all(|(_, quantity)| *quantity == 1));
    assert_eq!(sold.into_iter().map(|(order, _)| order).collect::<BTreeSet<_>>(), bought);
    assert_eq!(BTreeSet::from_iter(statement.requests()), bought, "each order has one key");
}

#[tokio::test(flavor = "multi_thread")]
async fn sales_are_exact_after_axum_crash() {
    check_sales_after_crash(Framework::Axum).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sales_are_exact_after_actix_crash() {
    check_sales_after_crash(Framework::Actix).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_under_load_leaves_no_lock() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(1_000_000).await;
        let mut shop = framework.start_shop(Some(&server), 20);
        let (addr, next) = (shop.addr, Arc::new(AtomicUsize::new(0)));
        let done = Arc::new(Semaphore::new(0));
        let mut buyers = JoinSet::new();
        for _ in 0..32 {
            let (next, done) = (Arc::clone(&next), Arc::clone(&done));
            buyers.spawn(async move {
                let mut confirmed = Vec::new();
                let Ok(mut connection) = Connection::try_open(addr).await else { return confirmed };
                loop {
                    let order = next.fetch_add(1, Ordering::Relaxed) as u64;
                    let checkout = request("POST", &checkout_path(order), &[JSON], ONE_MUG);
                    match connection.send(checkout).await {
                        Ok(response) if response.status == 201 => confirmed.push((order, 1)),
                        // actix keeps its connections open until the work in progress has ended.
                        Ok(response)
                            if framework == Framework::Actix
                                && response.kind_or_body() == "closed" =>
                        {
                            return confirmed;
                        }
                        Ok(other) => panic!("{other:?}"),
                        Err(_) => return confirmed,
                    }
                    done.add_permits(1);
                }
            });
        }
        with_timeout(done.acquire_many(100)).await.expect("never closed").forget();
        shop.process.terminate();
        let mut confirmed: Vec<_> =
            with_timeout(buyers.join_all()).await.into_iter().flatten().collect();
        confirmed.sort_unstable();
        assert_eq!(shop.process.line(), "everything is released", "{framework:?}");
        assert!(shop.process.exited_successfully(), "{framework:?}");

        let mut keys: Vec<String> =
            redis::cmd("KEYS").arg("*").query(&mut server.cli()).expect("the server answers");
        keys.retain(|key| !key.ends_with(":tairlock:once") && !key.starts_with("request:"));
        keys.sort();
        let values = ["last-report", "payments", "stock:mug"];
        assert_eq!(keys, values, "{framework:?}: values, and no lock");
        // Every request that was executed got its response.
        assert_eq!(ledger.sales().await.1, confirmed, "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_completes_requests_of_gone_clients() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(10).await;
        let mut shops =
            [framework.start_shop(Some(&server), 3000), framework.start_shop(Some(&server), 1)];
        let headers = [JSON, ("idempotency-key", "k")];
        let mut connection = Connection::open_resetting(shops[0].addr).await;
        {
            let sent = connection.send(request("POST", &checkout_path(7), &headers, ONE_MUG));
            let mut sent = std::pin::pin!(sent);
            tokio::select! {
                sent = &mut sent => panic!("a response too early: {sent:?}"),
                () = ledger.wait_until_reserved("7") => {}
            }
        }
        connection.disconnect().await;
        shops[0].process.interrupt();
        assert_eq!(shops[0].process.line(), "everything is released", "{framework:?}");
        assert!(shops[0].process.exited_successfully());
        let again = try_post(shops[1].addr, &checkout_path(7), &headers, ONE_MUG).await;
        let again = again.expect("a response");
        let replayed = again.header("idempotency-replayed");
        assert_eq!((again.status, replayed), (201, Some("true")), "{framework:?}");
        assert_eq!((ledger.payments().await, ledger.sales().await), (1, (9, vec![(7, 1)])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_finishes_the_payment_of_a_killed_shop() {
    for framework in FRAMEWORKS {
        let (server, statement) = (start_server(), Statement::new());
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(10).await;
        let mut shop = framework.deploy(&server.url(), &statement, 3_600_000);
        let addr = shop.addr;
        tokio::spawn(
            async move { try_post(addr, &checkout_path(7), &[JSON], ONE_MUG).await.is_ok() },
        );
        with_timeout(async {
            while statement.requests().is_empty() {
                ledger.wait_until_paying(7).await;
            }
        })
        .await;
        shop.process.kill();

        let _next = framework.deploy(&server.url(), &statement, 1);
        let payment = ledger.payment(7);
        with_timeout(async {
            while !matches!(payment.status().await, Ok(OnceStatus::Done { .. })) {}
        })
        .await;
        assert_eq!(statement.requests(), [7, 7], "{framework:?}: a charge and its replay");
        assert_eq!((ledger.payments().await, ledger.sales().await), (1, (9, vec![(7, 1)])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn decline_returns_its_items_once_and_old_sale_is_not_charged() {
    for framework in FRAMEWORKS {
        let (server, statement) = (start_server(), Statement::new());
        let sold = serde_json::json!({
            "8": { "quantity": 1, "paid": false },
            "9": { "quantity": 1, "paid": false, "declined": true },
        });
        Ledger::connect(&server).await.create_stock_with(200, sold).await;
        let shop = framework.deploy(&server.url(), &statement, 1);
        let headers = [JSON, ("idempotency-key", "k")];
        for _ in 0..2 {
            let many = r#"{"sku":"mug","quantity":101}"#;
            assert_eq!(post(shop.addr, &checkout_path(7), &[JSON], many).await.status, 402);
            assert_eq!(post(shop.addr, &checkout_path(8), &headers, ONE_MUG).await.status, 502);
            // This decline has outlived its record.
            assert_eq!(post(shop.addr, &checkout_path(9), &[JSON], ONE_MUG).await.status, 402);
        }
        assert_eq!(get(shop.addr, "/stock/mug").await.body, r#"{"left":200}"#, "{framework:?}");
        assert!(statement.requests().is_empty(), "{framework:?}");
    }
}
