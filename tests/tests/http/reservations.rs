//! No order of the shops keeps its items without a payment or an alert.

use std::{collections::BTreeSet, time::UNIX_EPOCH};

use serde_json::{Value, json};
use tairlock::{Error, OnceAttempt, OnceStatus};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, proxy::Fault, real_time::wait_until};

use crate::{
    example_shops::{JSON, Ledger, ONE_MUG, ShopProcess, Statement, checkout_path},
    http_client::{Connection, get, post, request, try_post},
    services::{FRAMEWORKS, Framework},
    start_server, with_timeout,
};

/// The variables of a shop that neither sweeps nor renews.
const QUIET: [(&str, &str); 3] =
    [("TAIRLOCK_TTL", "1h"), ("SHOP_SWEEP_EVERY", "3600"), ("SHOP_REPORT_EVERY", "3600")];

struct World {
    server: Server,
    ledger: Ledger,
    statement: Statement,
}

impl World {
    async fn new(left: u32, sold: Value) -> Self {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock_with(left, sold).await;
        Self { server, ledger, statement: Statement::new() }
    }

    fn deploy(&self, framework: Framework, overrides: &[(&str, &str)]) -> ShopProcess {
        framework.deploy_with(overrides, &self.server.url(), &self.statement, 1)
    }

    async fn stock(&self) -> Value {
        let stock = self.ledger.0.versioned("stock:mug").read().await;
        stock.expect("the server answers").expect("a stock").value
    }

    async fn store(&self, key: &str, value: Value) {
        self.ledger.0.versioned(key).overwrite(&value).await.expect("the server answers");
    }

    async fn status(&self, order: u64) -> OnceStatus<Value> {
        self.ledger.payment(order).status().await.expect("the server answers")
    }

    /// Leaves the record of a payment that has begun.
    async fn interrupt_payment(&self, order: u64) {
        let fail = async |attempt: OnceAttempt| {
            attempt.mark_unknown();
            Err(Error::NoDefaultClient)
        };
        self.ledger.payment(order).run(fail).await.expect_err("the body fails");
    }

    async fn wait_for_sweep(&self, order: u64) {
        with_timeout(async {
            while !matches!(self.status(order).await, OnceStatus::Missing | OnceStatus::Done { .. })
            {
            }
        })
        .await;
    }

    /// Kills a shop whose checkout has sent `passed` commands, and whose next one meets `fault`.
    /// Returns whether the checkout has ended before that.
    async fn kill_checkout(
        &self,
        framework: Framework,
        order: u64,
        passed: usize,
        fault: Fault,
    ) -> bool {
        let proxy = Proxy::start(self.server.addr()).expect("a proxy");
        let mut shop = framework.deploy_with(&QUIET, &proxy.url(), &self.statement, 1);
        let addr = shop.addr;
        with_timeout(async { while get(addr, "/ready").await.status != 200 {} }).await;
        proxy.clear();
        for _ in 0..passed {
            proxy.once("", Fault::Delay(std::time::Duration::ZERO));
        }
        proxy.once("", fault);
        proxy.always("", Fault::LoseRequest);
        let checkout = tokio::spawn(async move {
            let sent = try_post(addr, &checkout_path(order), &[JSON], ONE_MUG).await;
            sent.is_ok_and(|response| response.status == 201)
        });
        wait_until("the step is reached", || {
            checkout.is_finished() || proxy.commands().len() > passed
        });
        shop.process.kill();
        assert!(proxy.wait_for_connections(0, HANG_TIMEOUT));
        checkout.await.expect("no panic")
    }

    async fn stage(&self, order: u64) -> &'static str {
        match self.stock().await["sold"][order.to_string()]["paid"].as_bool() {
            None if self.status(order).await == OnceStatus::Missing => "without a record",
            None => "begun",
            Some(false) if self.statement.requests().contains(&order) => "charged",
            Some(false) => "reserved",
            Some(true) => "paid",
        }
    }
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().expect("a time").as_secs()
}

async fn overdue(shop: &ShopProcess) -> Option<u64> {
    let scrape = get(shop.addr, "/metrics").await.body;
    scrape.lines().find_map(|line| line.strip_prefix("payments_overdue_total ")?.parse().ok())
}

/// A shop that died between the reservation and the record left items that no sweep found.
#[tokio::test(flavor = "multi_thread")]
async fn shop_that_is_killed_at_each_step_leaves_no_item_reserved() {
    let world = World::new(1000, json!({})).await;
    let (mut orders, mut stages) = (0, BTreeSet::new());
    // A command in the background can shift the count, so passes go on until all five stages are hit.
    for (pass, framework) in FRAMEWORKS.into_iter().cycle().take(8).enumerate() {
        if pass >= FRAMEWORKS.len() && stages.len() == 5 {
            break;
        }
        let steps =
            (0..).flat_map(|passed| [(passed, Fault::LoseRequest), (passed, Fault::Swallow)]);
        for (passed, fault) in steps {
            orders += 1;
            if world.kill_checkout(framework, orders, passed, fault).await {
                break;
            }
            stages.insert(world.stage(orders).await);
            let has_items = !world.stock().await["sold"][orders.to_string()].is_null();
            let has_record = world.status(orders).await != OnceStatus::Missing;
            assert!(has_record || !has_items, "{framework:?}: killed after {passed} commands");
        }
    }
    assert_eq!(stages.len(), 5, "{stages:?}");

    // No customer returns. The releases stand for the end of the TTL.
    for order in 1..=orders {
        world.ledger.0.force_release(format!("charge:{order}:mug")).await.expect("a reply");
    }
    let sweeper = world.deploy(Framework::Axum, &[]);
    for order in 1..=orders {
        world.wait_for_sweep(order).await;
    }
    let charged = BTreeSet::from_iter(world.statement.requests());
    let sold: Vec<_> = charged.into_iter().map(|order| (order, 1)).collect();
    assert_eq!(world.ledger.sales().await, (1000 - sold.len() as u64, sold));
    assert_eq!(overdue(&sweeper).await, Some(0));
}

/// Release 0.1.6 stored a sale before its run, and no request.
#[tokio::test(flavor = "multi_thread")]
async fn orders_of_an_earlier_shop_finish_without_a_second_reservation() {
    for framework in FRAMEWORKS {
        let sale = json!({ "quantity": 2, "paid": false, "declined": false, "placed": now() });
        let world = World::new(4, json!({ "7": sale, "8": sale, "9": sale })).await;
        // Order 9 began in a new shop, and its retry reached an old one.
        world.store("request:9:mug", json!({ "quantity": 1, "placed": now() })).await;
        let shop = world.deploy(framework, &[]);
        let receipt = post(shop.addr, &checkout_path(7), &[JSON], ONE_MUG).await.body;
        assert_eq!(receipt, r#"{"order":7,"sku":"mug","quantity":2,"left":4}"#);
        for order in [8, 9] {
            world.interrupt_payment(order).await;
            world.wait_for_sweep(order).await;
        }
        assert_eq!(world.ledger.sales().await, (4, vec![(7, 2), (8, 2), (9, 2)]));
        assert_eq!(world.statement.requests(), [7, 8, 9]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sold_out_is_final_only_for_an_order_that_has_begun() {
    let world = World::new(0, json!({})).await;
    world.store("request:7:mug", json!({ "quantity": 1, "placed": now() })).await;
    world.interrupt_payment(7).await;
    let shop = world.deploy(Framework::Actix, &QUIET);
    let check_out = async |order| post(shop.addr, &checkout_path(order), &[JSON], ONE_MUG).await;
    for order in [7, 8] {
        assert_eq!(check_out(order).await.body, r#"{"error":"sold out"}"#);
    }
    // Release 0.1.6 knows this result and these fields, and neither charges nor returns anything for them.
    assert!(
        matches!(world.status(7).await, OnceStatus::Done { result, .. } if result == "Declined")
    );
    let sold = world.stock().await["sold"].take();
    let refusal =
        json!({ "quantity": 0, "paid": false, "declined": true, "placed": sold["7"]["placed"] });
    assert_eq!(sold, json!({ "7": refusal }));

    world.store("stock:mug", json!({ "left": 5, "sold": sold })).await;
    assert_eq!([check_out(7).await.status, check_out(8).await.status], [409, 201]);
    assert_eq!(world.statement.requests(), [8]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_alerts_on_a_reservation_that_it_cannot_pay() {
    for request in [None, Some(json!({ "quantity": 1, "placed": 1 })), Some(json!("unreadable"))] {
        let world =
            World::new(4, json!({ "7": { "quantity": 1, "paid": false, "placed": 1 } })).await;
        if let Some(request) = request {
            world.store("request:7:mug", request).await;
        }
        world.interrupt_payment(7).await;
        let shop = world.deploy(Framework::Axum, &[]);
        with_timeout(async { while overdue(&shop).await < Some(1) {} }).await;
        assert!(world.statement.requests().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_alerts_on_a_request_that_the_acl_denies() {
    let world = World::new(4, json!({})).await;
    world.store("request:7:mug", json!({ "quantity": 1, "placed": now() })).await;
    world.interrupt_payment(7).await;
    let rule = ("SETUSER", "default", "resetkeys", "~[^r]*");
    redis::cmd("ACL").arg(rule).exec(&mut world.server.cli()).expect("ACL");
    let shop = world.deploy(Framework::Axum, &[]);
    with_timeout(async { while overdue(&shop).await < Some(1) {} }).await;
    assert!(world.statement.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn sweep_does_not_wait_for_a_payment_that_hangs() {
    let world = World::new(3, json!({})).await;
    for order in 1..=3 {
        world
            .store(&format!("request:{order}:mug"), json!({ "quantity": 1, "placed": now() }))
            .await;
        world.interrupt_payment(order).await;
    }
    let an_hour = 3_600_000;
    let _shop = Framework::Axum.deploy_with(&[], &world.server.url(), &world.statement, an_hour);
    wait_until("the bank has all three", || {
        BTreeSet::from_iter(world.statement.requests()).len() == 3
    });
}

/// A shop stored such an article under an encoded key, and looked for it under the plain one.
#[tokio::test(flavor = "multi_thread")]
async fn article_with_a_colon_or_percent_sign_is_found_under_its_deployed_key() {
    for framework in FRAMEWORKS {
        let world = World::new(0, json!({})).await;
        let shop = world.deploy(framework, &QUIET);
        for (sku, encoded) in [("mug:red", "mug%3Ared"), ("50%off", "50%25off")] {
            let path = format!("/stock/{encoded}");
            let fill = request("PUT", &path, &[JSON], r#"{"left":3}"#);
            Connection::open(shop.addr).await.send(fill).await.expect("a response");
            let order = json!({ "sku": sku, "quantity": 1 }).to_string();
            assert_eq!(post(shop.addr, &checkout_path(7), &[JSON], &order).await.status, 201);
            assert_eq!(get(shop.addr, &path).await.body, r#"{"left":2}"#);
            let stock = world.ledger.0.versioned::<Value>(format!("stock:{encoded}")).read().await;
            assert_eq!(stock.expect("the server answers").expect("a stock").value["left"], 2);
        }
    }
}
