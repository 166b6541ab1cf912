//! The two example shops as processes, and the records that they write to the server that they share.

use std::{fs, net::SocketAddr};

use redis::Commands as _;
use serde_json::Value;
use tairlock::{Client, Once, OnceStatus};
use tairlock_tests::{
    HANG_TIMEOUT, Server, deployment::Replicated, jobs::Jobs as _, program::Program,
    real_time::wait_until,
};
use tempfile::NamedTempFile;

use crate::{
    http_client::post,
    services::{FRAMEWORKS, Framework},
    with_timeout,
};

pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

pub(crate) const ONE_MUG: &str = r#"{"sku":"mug","quantity":1}"#;

/// A shop in a process of its own.
pub(crate) struct ShopProcess {
    pub(crate) addr: SocketAddr,
    pub(crate) process: Program,
}

impl Framework {
    /// Starts a shop, with an embedded server if there is no other one.
    pub(crate) fn start_shop(self, server: Option<&Server>, payment_ms: u32) -> ShopProcess {
        let (url, payment) = (server.map(Server::url), payment_ms.to_string());
        let arguments =
            ["--listen", "127.0.0.1:0", "--payment-ms", &payment, "--report-every", "1"];
        let mut variables = vec![("TAIRLOCK_TIMEOUT", "30s")];
        variables.extend(url.as_deref().map(|url| ("TAIRLOCK_URL", url)));
        self.start_program(&arguments, &variables)
    }

    /// Starts a shop that is configured by its environment alone.
    pub(crate) fn deploy(self, url: &str, statement: &Statement, payment_ms: u32) -> ShopProcess {
        self.deploy_with(&[], url, statement, payment_ms)
    }

    /// As [`Self::deploy`], with variables that override the usual ones.
    pub(crate) fn deploy_with(
        self,
        overrides: &[(&str, &str)],
        url: &str,
        statement: &Statement,
        payment_ms: u32,
    ) -> ShopProcess {
        let variables = [
            ("TAIRLOCK_URL", url),
            ("TAIRLOCK_TIMEOUT", "30s"),
            ("SHOP_LISTEN", "127.0.0.1:0"),
            ("SHOP_REPORT_EVERY", "1"),
            ("SHOP_SWEEP_EVERY", "1"),
            ("SHOP_PAYMENT_MS", &payment_ms.to_string()),
            ("SHOP_STATEMENT", statement.0.path().to_str().expect("text")),
        ];
        self.start_program(&[], &[&variables, overrides].concat())
    }

    fn start_program(self, arguments: &[&str], variables: &[(&str, &str)]) -> ShopProcess {
        let program = match self {
            Self::Axum => env!("CARGO_BIN_EXE_shop-on-axum"),
            Self::Actix => env!("CARGO_BIN_EXE_shop-on-actix"),
        };
        // The environment is emptied, because the developer's own `TAIRLOCK_URL` may name a real server.
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let variables: Vec<_> = variables.iter().map(String::as_str).collect();
        let line = [&["-i"], &variables[..], &[program], arguments].concat();
        let process = Program::start("env", &line).expect("a shop");
        let line = process.line();
        let addr = line.strip_prefix("listening on http://").and_then(|addr| addr.parse().ok());
        ShopProcess { addr: addr.unwrap_or_else(|| panic!("{line}")), process }
    }
}

/// The bank's list of requests, which does not depend on the server.
pub(crate) struct Statement(NamedTempFile);

impl Statement {
    pub(crate) fn new() -> Self {
        Self(NamedTempFile::new().expect("a file"))
    }

    /// Returns the order of each charge and of each replay, sorted.
    pub(crate) fn requests(&self) -> Vec<u64> {
        let text = fs::read_to_string(&self.0).expect("the statement");
        let order = |line: &str| line.strip_suffix(":mug")?.parse().ok();
        let mut orders: Vec<_> = text.lines().map(|line| order(line).expect(line)).collect();
        orders.sort_unstable();
        orders
    }
}

/// The shops' records on the server.
#[derive(Clone)]
pub(crate) struct Ledger(pub(crate) Client);

impl Ledger {
    pub(crate) async fn connect(server: &Server) -> Self {
        Self::at(&server.url()).await
    }

    pub(crate) async fn at(url: &str) -> Self {
        let builder =
            Client::builder().url(url).connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        Self(builder.build().await.expect("a client"))
    }

    pub(crate) fn payment(&self, order: u64) -> Once<Value> {
        self.0.job(format!("charge:{order}:mug")).wait(HANG_TIMEOUT)
    }

    /// Waits until the order's payment has a record.
    pub(crate) async fn wait_until_paying(&self, order: u64) {
        let payment = self.payment(order);
        with_timeout(async {
            while payment.status().await.expect("the server answers") == OnceStatus::Missing {}
        })
        .await;
    }

    pub(crate) async fn create_stock(&self, left: u32) {
        self.create_stock_with(left, serde_json::json!({})).await;
    }

    pub(crate) async fn create_stock_with(&self, left: u32, sold: Value) {
        let stock = self.0.versioned::<Value>("stock:mug");
        let created = stock.create(&serde_json::json!({ "left": left, "sold": sold })).await;
        assert!(created.expect("the server answers") > 0);
    }

    /// Returns the number of mugs left, and the quantity of each order. Asserts that all are paid.
    pub(crate) async fn sales(&self) -> (u64, Vec<(u64, u64)>) {
        let stock = self.0.versioned::<Value>("stock:mug").read().await;
        let stock = stock.expect("the server answers").expect("a stock").value;
        let sold = stock["sold"].as_object().into_iter().flatten();
        // An order that lost the race for the last mug has bought none.
        let sold = sold.filter(|(_, sale)| sale["quantity"] != 0 || sale["declined"] != true);
        let sold = sold.map(|(order, sale)| {
            assert_eq!(sale["paid"], true, "order {order}");
            (order.parse().expect("a number"), sale["quantity"].as_u64().expect("a number"))
        });
        let mut sold: Vec<_> = sold.collect();
        sold.sort_unstable();
        (stock["left"].as_u64().expect("a number"), sold)
    }

    /// Waits until a handler has reserved the order's items, which is when it starts to pay.
    pub(crate) async fn wait_until_reserved(&self, order: &str) {
        let stock = self.0.versioned::<Value>("stock:mug");
        with_timeout(async {
            loop {
                let current = stock.read().await.expect("the server answers");
                if current.is_some_and(|current| !current.value["sold"][order].is_null()) {
                    return;
                }
            }
        })
        .await;
    }

    pub(crate) async fn payments(&self) -> i64 {
        let payments = self.0.versioned::<i64>("payments").integer().read().await;
        payments.expect("the server answers").map_or(0, |payments| payments.value)
    }
}

pub(crate) fn checkout_path(order: u64) -> String {
    format!("/orders/{order}/checkout")
}

/// A TTL that the shop stated would not grow, and a pause would end its locks.
#[tokio::test(flavor = "multi_thread")]
async fn shop_with_only_a_url_holds_locks_that_outlast_a_pause() {
    let check = async |framework: Framework| {
        let servers = Replicated::start(Server::redis7, 1).expect("a replica");
        let primary = servers.primary();
        let ledger = Ledger::connect(primary).await;
        ledger.create_stock(1).await;
        let variables = [("TAIRLOCK_URL", &*primary.url()), ("TAIRLOCK_TIMEOUT", "30s")];
        let flags = ["--listen", "127.0.0.1:0", "--payment-ms", "600000"];
        let shop = framework.start_program(&flags, &variables);
        let addr = shop.addr;
        let headers = [JSON, ("idempotency-key", "k")];
        let checkout =
            tokio::spawn(async move { post(addr, &checkout_path(1), &headers, ONE_MUG).await });
        ledger.wait_until_reserved("1").await;
        let has_grown = |key: &&String| {
            let left = primary.cli().pttl::<_, i64>(key).expect("PTTL");
            (60_000..=130_000).contains(&left)
        };
        wait_until("the locks of the request, the order and the charge have grown", || {
            let keys: Vec<String> = primary.cli().keys("*").expect("KEYS");
            keys.iter().filter(|it| !it.starts_with("report")).filter(has_grown).count() == 3
        });
        checkout.abort();
    };
    let [axum, actix] = FRAMEWORKS.map(|framework| tokio::spawn(check(framework)));
    axum.await.expect("axum's");
    actix.await.expect("actix's");
}
