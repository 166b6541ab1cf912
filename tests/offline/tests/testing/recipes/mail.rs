//! The README's job, and its advice for a mail that can time out.

use std::sync::Mutex;

use anyhow::{Result, bail};
use tairlock::{Error, run_once, testing::TestStore};

use super::{
    ordinary::{CRASHES, HANGS, Harm, meet_events, outside},
    printed::assert_attributes_printed,
};

static MAILS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

#[run_once(key = "report:{day}", keep = "7d", attempt = attempt)]
async fn send_report(day: u64) -> Result<()> {
    attempt.mark_unknown(); // From here on, an error may hide a mail that was sent.
    send_mail(day).await
}

#[run_once(key = "report:{day}", keep = "7d", on_error = unknown)]
async fn send_without_mark(day: u64) -> Result<()> {
    send_mail(day).await
}

async fn send_mail(day: u64) -> Result<()> {
    MAILS.lock().unwrap().push(day);
    tokio::task::yield_now().await;
    bail!("the mail server did not reply")
}

#[tokio::test]
async fn timeout_of_the_mail_server_sends_once() {
    let store = TestStore::new();
    store.run(send_report(1)).await.unwrap_err();
    let retry = store.run(send_report(1)).await.unwrap_err();
    assert!(matches!(retry.downcast_ref(), Some(Error::OutcomeUnknown { .. })), "{retry}");
    for _ in 0..2 {
        store.run(send_without_mark(2)).await.unwrap_err();
    }
    assert_eq!(*MAILS.lock().unwrap(), [1, 2]);
}

#[run_once(key = "export:{day}", keep = "7d", on_error = retry)]
async fn export_orders(day: u64) -> Result<()> {
    outside::send(day).await
}

#[cfg_attr(feature = "large", test)]
fn export_meets_the_ordinary_events() {
    // A first example has no timeout, so a hang keeps that one export back.
    meet_events(&[(CRASHES, Harm::Unknown, 1), (HANGS, Harm::Lost, 1)], async |fleet| {
        fleet.serve(async |_, day| export_orders(day).await).await;
    });
    assert_attributes_printed("README.md", "export_orders");
}
