//! The batch of `docs/guide/once.md`, in which one of 20 mails fails once, before it has an effect.

use std::cell::Cell;

use futures_util::future::try_join_all;
use tairlock::{
    run_once,
    testing::{TestStore, with_default},
};

use super::pass;
use crate::secs;

async fn invite_all(mailer: &Mailer, users: &[u64]) -> anyhow::Result<()> {
    let calls = users.iter().map(|&user| invite(mailer, user)); // `invite` has `#[run_once]`.
    futures_util::future::join_all(calls).await.into_iter().collect()
}

/// The mistake that the page warns of.
async fn invite_until_an_error(mailer: &Mailer, users: &[u64]) -> anyhow::Result<()> {
    try_join_all(users.iter().map(|&user| invite(mailer, user))).await.map(drop)
}

#[derive(Default)]
struct Mailer {
    has_failed: Cell<bool>,
    sent: Cell<usize>,
}

#[run_once(key = "invite:{user}")]
async fn invite(mailer: &Mailer, user: u64) -> anyhow::Result<()> {
    pass(secs(1)).await;
    anyhow::ensure!(mailer.has_failed.replace(true), "user {user} has no address");
    pass(secs(1)).await;
    mailer.sent.set(mailer.sent.get() + 1);
    Ok(())
}

#[derive(Debug, PartialEq)]
struct Outcome {
    is_ok: bool,
    sent: usize,
    unknown: usize,
}

async fn fail_and_retry(batch: impl AsyncFn(&Mailer, &[u64]) -> anyhow::Result<()>) -> Outcome {
    let store = TestStore::with_tokio_time();
    let mailer = Mailer::default();
    let users = Vec::from_iter(0..20);
    with_default(store.client(), batch(&mailer, &users)).await.unwrap_err();
    pass(secs(15)).await;

    let mut runs = store.client().unknown_runs::<()>("invite:*");
    let mut unknown = 0;
    while let Some(page) = runs.next_page().await.unwrap() {
        unknown += page.into_iter().count();
    }
    let is_ok = with_default(store.client(), batch(&mailer, &users)).await.is_ok();
    Outcome { is_ok, sent: mailer.sent.get(), unknown }
}

#[tokio::test(start_paused = true)]
async fn batch_with_join_all_is_completed_by_its_retry() {
    assert_eq!(fail_and_retry(invite_all).await, Outcome { is_ok: true, sent: 20, unknown: 0 });
}

#[tokio::test(start_paused = true)]
async fn batch_with_try_join_all_leaves_the_other_jobs_unknown() {
    let outcome = fail_and_retry(invite_until_an_error).await;
    assert_eq!(outcome, Outcome { is_ok: false, sent: 0, unknown: 19 });
}
