//! A scrape of the wallet shows the documented metrics of tairlock, and no others.

use redis::Commands as _;
use tairlock_tests::{Server, documented};

use super::site::Site;
use crate::{http_client::get, with_timeout};

/// These begin at the first old lease or quorum, and the wallet has neither.
const ABSENT: [&str; 2] = ["tairlock_held_long", "tairlock_quorum_members_failing"];

#[tokio::test(flavor = "multi_thread")]
async fn scrape_shows_all_documented_metrics() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    // Another client deletes the lock, which the next renewal finds out.
    assert_eq!(site.primary().cli().del("topup:ada:1"), Ok(1));
    assert_eq!(payment.await.expect("no panic"), Some(503));
    let losses = r#"tairlock_losses_total{name="pay",reason="vanished"}"#;
    with_timeout(async { while instance.metric(losses).await != Some(1) {} }).await;
    let grants = r#"tairlock_acquires_total{name="pay",outcome="granted",fault="none"}"#;
    assert_eq!(instance.metric(grants).await, Some(2));
    assert_eq!(instance.metric(r#"tairlock_held{name="pay"}"#).await, Some(0));

    assert_eq!(get(instance.addr, "/ready").await.status, 200);
    let scrape = get(instance.addr, "/metrics").await.body;
    for row in documented::metrics() {
        let is_expected = !ABSENT.contains(&&*row.name);
        let kind = format!("# TYPE {} {}\n", row.name, row.kind);
        let help = format!("# HELP {} ", row.name);
        for line in [kind, help] {
            assert_eq!(scrape.contains(&line), is_expected, "{line}\n{scrape}");
        }
    }
    documented::check_scrape(&scrape);
    assert!(!scrape.contains("topup:"), "a key in a metric");
}
