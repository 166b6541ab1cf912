//! Tests of one request with an `Idempotency-Key` that is sent many times to several shops, some of which
//! crash.

use std::{collections::BTreeSet, net::SocketAddr};

use tokio::task::JoinSet;

use crate::{
    example_shops::{JSON, Ledger, ONE_MUG, Statement, checkout_path},
    http_client::{Connection, Response, request, try_post},
    services::{FRAMEWORKS, Framework},
    start_server, with_timeout,
};

const HEADERS: [(&str, &str); 2] = [JSON, ("idempotency-key", "\"k\"")];
const RECEIPT: (u16, &str) = (201, r#"{"order":7,"sku":"mug","quantity":1,"left":9}"#);
const PAID_ALREADY: (u16, &str) = (409, r#"{"error":"paid already"}"#);

/// Sends one request until it has 1,000 responses on 100 connections, not counting 409 `in-flight`.
async fn send_a_thousand(shops: [SocketAddr; 2]) -> Vec<Response> {
    let mut connections = JoinSet::new();
    for nth in 0..100 {
        connections.spawn(async move {
            let mut connection = Connection::open(shops[nth % 2]).await;
            let mut responses = Vec::new();
            while responses.len() < 10 {
                let checkout = request("POST", &checkout_path(7), &HEADERS, ONE_MUG);
                let response = connection.send(checkout).await.expect("a response");
                if !response.body.contains("#in-flight") {
                    responses.push(response);
                }
            }
            responses
        });
    }
    with_timeout(connections.join_all()).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn thousand_duplicates_execute_once() {
    // The last pair shares the record too, although one shop is axum's and the other one actix's.
    let pairs =
        [[Framework::Axum, Framework::Axum], [Framework::Actix, Framework::Actix], FRAMEWORKS];
    for pair in pairs {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(10).await;
        let shops = pair.map(|framework| framework.start_shop(Some(&server), 50));
        let responses = send_a_thousand([shops[0].addr, shops[1].addr]).await;
        assert_eq!(responses.len(), 1000);
        for response in &responses {
            assert_eq!((response.status, response.body.as_str()), RECEIPT, "{pair:?}");
            assert_eq!(response.header("content-type"), Some("application/json"));
        }
        let is_original = |response: &&Response| response.header("idempotency-replayed").is_none();
        let originals = responses.iter().filter(is_original).count();
        assert_eq!((originals, ledger.payments().await), (1, 1), "{pair:?}");
    }
}

/// Asserts the response to a request that began at another shop, once its lease has ended.
async fn assert_retry_gets(addr: SocketAddr, expected: (u16, &str)) {
    let retry =
        async || try_post(addr, &checkout_path(7), &HEADERS, ONE_MUG).await.expect("a response");
    let response = with_timeout(async {
        loop {
            let response = retry().await;
            if !response.body.contains("#in-flight") {
                return response;
            }
            // The request may be in progress as long as the lease lasts.
            assert_eq!((response.status, response.header("retry-after")), (409, Some("1")));
        }
    })
    .await;
    assert_eq!((response.status, response.body.as_str()), expected);
    assert_eq!(retry().await.body, response.body, "the same response again");
}

async fn check_crash_during_request(framework: Framework) {
    let server = start_server();
    let ledger = Ledger::connect(&server).await;
    ledger.create_stock(10).await;
    let [mut crashing, other] =
        [3_600_000, 1].map(|payment_ms| framework.start_shop(Some(&server), payment_ms));
    let addr = crashing.addr;
    let cut =
        tokio::spawn(async move { try_post(addr, &checkout_path(7), &HEADERS, ONE_MUG).await });
    ledger.wait_until_reserved("7").await;
    crashing.process.kill();
    assert!(with_timeout(cut).await.expect("no panic").is_err(), "the connection breaks");
    assert_retry_gets(other.addr, RECEIPT).await;
    assert_eq!(ledger.payments().await, 1, "{framework:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn request_cut_off_by_a_crash_is_completed_by_its_retry() {
    tokio::join!(
        check_crash_during_request(Framework::Axum),
        check_crash_during_request(Framework::Actix)
    );
}

async fn check_retry_after_sweep(framework: Framework) {
    let (server, statement) = (start_server(), Statement::new());
    let ledger = Ledger::connect(&server).await;
    ledger.create_stock(10).await;
    let [mut crashing, sweeping] =
        [3_600_000, 1].map(|payment_ms| framework.deploy(&server.url(), &statement, payment_ms));
    let addr = crashing.addr;
    tokio::spawn(async move { try_post(addr, &checkout_path(7), &HEADERS, ONE_MUG).await });
    ledger.wait_until_reserved("7").await;
    crashing.process.kill();
    with_timeout(async { while ledger.payments().await == 0 {} }).await;
    assert_retry_gets(sweeping.addr, PAID_ALREADY).await;
    assert_eq!(ledger.sales().await, (9, vec![(7, 1)]), "{framework:?}");
}

/// The retry got `unfinished` for a week, although the order was charged.
#[tokio::test(flavor = "multi_thread")]
async fn retry_after_a_crash_and_the_sweep_finds_the_order_paid() {
    tokio::join!(
        check_retry_after_sweep(Framework::Axum),
        check_retry_after_sweep(Framework::Actix)
    );
}

async fn check_pause_during_request(framework: Framework) {
    let server = start_server();
    let ledger = Ledger::connect(&server).await;
    ledger.create_stock(10).await;
    let [paused, other] =
        [3_600_000, 1].map(|payment_ms| framework.start_shop(Some(&server), payment_ms));
    let addr = paused.addr;
    let late =
        tokio::spawn(async move { try_post(addr, &checkout_path(7), &HEADERS, ONE_MUG).await });
    ledger.wait_until_reserved("7").await;
    paused.process.pause();
    assert_retry_gets(other.addr, RECEIPT).await;
    // After the pause, it finds the record of the retry in place of its own.
    paused.process.resume();
    let late = with_timeout(late).await.expect("no panic").expect("a response");
    assert_eq!((late.status, late.header("retry-after")), (503, None), "{framework:?}: {late:?}");
    assert!(late.body.contains("#overtaken"), "{}", late.body);
    assert_eq!(ledger.payments().await, 1, "{framework:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn request_paused_beyond_its_lease_is_completed_by_its_retry() {
    tokio::join!(
        check_pause_during_request(Framework::Axum),
        check_pause_during_request(Framework::Actix)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_amid_duplicates_gives_one_outcome() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let ledger = Ledger::connect(&server).await;
        ledger.create_stock(10).await;
        let mut shops =
            [framework.start_shop(Some(&server), 300), framework.start_shop(Some(&server), 300)];
        let (crashing, other) = (shops[0].addr, shops[1].addr);
        let mut cut = JoinSet::new();
        for _ in 0..50 {
            cut.spawn(
                async move { try_post(crashing, &checkout_path(7), &HEADERS, ONE_MUG).await },
            );
        }
        let duplicates = tokio::spawn(send_a_thousand([other, other]));
        ledger.wait_until_reserved("7").await;
        shops[0].process.kill();
        let mut outcomes: BTreeSet<_> = with_timeout(duplicates)
            .await
            .expect("no panic")
            .into_iter()
            .map(|response| (response.status, response.body))
            .collect();
        // A response that the crashing shop still sent is the same outcome.
        let sent = with_timeout(cut.join_all()).await.into_iter().flatten();
        let sent = sent.filter(|response| !response.body.contains("#in-flight"));
        outcomes.extend(sent.map(|response| (response.status, response.body)));
        assert_eq!(outcomes.len(), 1, "{framework:?}: {outcomes:?}");
        let (status, body) = outcomes.first().expect("one outcome");
        let payments = ledger.payments().await;
        match status {
            201 => assert_eq!(payments, 1, "{framework:?}"),
            409 => assert!(body == PAID_ALREADY.1 && payments <= 1, "{framework:?}: {body}"),
            _ => panic!("{framework:?}: {status} {body}"),
        }
    }
}
