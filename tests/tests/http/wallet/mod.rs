//! `examples/wallet` as processes, with its own limits and only the address of the tutorial.

mod customers;
pub(crate) mod instance;
mod maintenance;
mod metrics;
mod restarts;
mod site;
mod slow;

use std::{net::TcpStream, time::Duration};

use redis::{Commands as _, cmd};
use tairlock_tests::{Server, real_time::wait_until};

use self::{
    customers::Customers,
    instance::{Instance, top_up},
    site::Site,
};
use crate::{
    http_client::{JSON, get, post},
    start_server,
};

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_during_a_charge_answers_and_credits() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    instance.program.terminate();
    wait_until("it accepts no request", || TcpStream::connect(instance.addr).is_err());
    site.resume_bank();
    assert_eq!(payment.await.expect("no panic"), Some(200));
    instance.stop_without_alert();
    assert_eq!((site.charged(), site.credited()), ([0, 1].into(), [0, 1].into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_amid_duplicate_requests_loses_and_doubles_nothing() {
    let mut site = Site::start(Server::redis7);
    let instances = [site.instance(), site.instance()];
    let customers =
        Customers::start(instances.each_ref().map(|it| it.addr), Duration::from_millis(20));
    customers.await_payments(10);
    site.sentinels.kill_primary().expect("a failover");
    customers.await_payments(10);
    let (paid, _) = customers.stop().await;
    for instance in instances {
        site.assert_paid_once(&instance, paid).await;
        instance.stop_without_alert();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_of_the_wrong_type_raises_the_alert() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    site.primary().cli().set::<_, _, ()>("request:ada:1", "a string").expect("SET");
    site.resume_bank();
    assert_eq!(payment.await.expect("no panic"), Some(503));
    assert_eq!(instance.overdue().await, Some(1));
}

/// No other alert fires, because the server is healthy and permits all other keys.
#[tokio::test(flavor = "multi_thread")]
async fn request_that_the_acl_denies_raises_the_alert() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    let rule = ("SETUSER", "default", "resetkeys", "~[^r]*");
    cmd("ACL").arg(rule).exec(&mut site.primary().cli()).expect("ACL");
    site.resume_bank();
    assert_eq!(payment.await.expect("no panic"), Some(503));
    assert_eq!(instance.overdue().await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_have_their_status_and_their_reason() {
    let instance = Instance::start(&[]);
    assert_eq!(top_up(instance.addr, 1).await, Some(200));
    let terms = r#""wallet":"ada","cents":1,"card":"visa""#;
    let outcome = r#""outcome":"Declined""#;
    let [longest_card, too_long] = [4096, 4097].map(|len| terms.replace("visa", &"x".repeat(len)));
    for (path, id, rest, status, reason) in [
        ("/topups", "1", terms, 409, "other terms"),
        ("/topups", "", terms, 400, "1 to 255 bytes"),
        ("/topups", "3", r#""wallet":"ada","cents":0,"card":"visa""#, 400, "1 to 1000000 cents"),
        ("/topups", "3", &too_long, 400, "at most 4096 bytes"),
        ("/topups", "3", &format!(r#"{terms},"currency":"JPY""#), 422, "unknown field"),
        ("/topups", "3", &longest_card, 200, "Charged"),
        ("/close", "2", outcome, 404, "no such payment"),
        ("/webhook", "2", outcome, 404, "no such payment"),
        ("/close", "1", outcome, 409, "may still be booked"),
    ] {
        let body = format!(r#"{{"user":"ada","id":"{id}",{rest}}}"#);
        let response = post(instance.addr, path, &[JSON], &body).await;
        assert!(response.status == status && response.body.contains(reason), "{response:?}");
    }
}

/// The wallet of 0.1.13 has credited payment 1, declined payment 2, and crashed after charging
/// payment 3. Each line of the file has a key, its version, its mark, and its value.
#[tokio::test(flavor = "multi_thread")]
async fn payments_that_an_earlier_version_stored_are_replayed_and_finished() {
    let server = start_server();
    for line in include_str!("stored-by-0.1.13.txt").lines() {
        let line = line.replace(r"\n", "\n");
        let columns = Vec::from_iter(line.splitn(4, ' '));
        let fields = [("version", columns[1]), ("mark", columns[2]), ("value", columns[3])];
        server.cli().hset_multiple::<_, _, _, ()>(columns[0], &fields).expect("HSET");
    }
    let stored = |key| server.cli().hget::<_, _, String>(key, "value").expect("HGET");
    let pending = stored("request:eu%3Aada:3");
    let instance = Instance::start(&[("TAIRLOCK_URL", &server.url())]);
    // 0.1.13 can read the finished request too, because only its outcome has changed.
    let finished = pending.replace("null", r#"{"Charged":{"cents":700}}"#);
    wait_until("the sweep finishes payment 3", || stored("request:eu%3Aada:3") == finished);

    for (path, id, rest, status) in [
        ("/topups", 1, r#""wallet":"ada","cents":500,"card":"visa""#, 200),
        ("/topups", 1, r#""wallet":"ada","cents":501,"card":"visa""#, 409),
        ("/topups", 2, r#""wallet":"ada","cents":600,"card":"empty""#, 402),
        ("/topups", 3, r#""wallet":"ada","cents":700,"card":"visa""#, 200),
        ("/webhook", 1, r#""outcome":{"Charged":{"cents":500}}"#, 200),
    ] {
        let body = format!(r#"{{"user":"eu:ada","id":"{id}",{rest}}}"#);
        assert_eq!(post(instance.addr, path, &[JSON], &body).await.status, status, "{body}");
    }
    assert_eq!(get(instance.addr, "/wallets/ada").await.body, "1200");
    instance.stop_without_alert();
}
