//! The scheduled job of `docs/guide/once.md`, on instances whose clocks differ.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::ensure;
use tairlock::{
    distributed_lock, run_once,
    testing::{TestStore, with_default},
};

use super::pass as sleep;
use crate::secs;

#[run_once(key = "digest:{hour}", wait = "10m", attempt = attempt)]
#[distributed_lock(key = "digest", wait = "1h")]
async fn send_digest(mailer: &Mailer, hour: u64) -> anyhow::Result<()> {
    let digest = mailer.prepare(hour).await?; // After this error, another instance takes over.
    attempt.mark_unknown(); // After a later one, some mails may be out, so none does.
    mailer.send(digest).await
}

/// Pass `|| UNIX_EPOCH.elapsed().unwrap().as_secs()` as the clock.
async fn every_hour(mailer: Mailer, clock: impl Fn() -> u64) {
    loop {
        let now = clock();
        let next_hour = now / 3600 + 1;
        sleep(Duration::from_secs(next_hour * 3600 - now)).await;
        if let Err(error) = send_digest(&mailer, next_hour).await {
            tracing::warn!(%error, "the digest failed");
        }
    }
}

/// Pass `UNIX_EPOCH.elapsed()?` as `now`.
fn nearest_hour(now: Duration) -> u64 {
    (now.as_secs() + 1800) / 3600
}

#[derive(Clone)]
struct Mailer {
    instance: &'static str,
    log: Arc<Mutex<Vec<String>>>,
}

impl Mailer {
    async fn prepare(&self, hour: u64) -> anyhow::Result<u64> {
        sleep(secs(5)).await;
        ensure!((hour, self.instance) != (1, "early"), "the database is down");
        Ok(hour)
    }

    async fn send(&self, hour: u64) -> anyhow::Result<()> {
        self.log.lock().unwrap().push(format!("{} begins {hour}", self.instance));
        ensure!(hour != 2, "the mail server has hung up");
        sleep(secs(if hour == 3 { 3700 } else { 1 })).await;
        self.log.lock().unwrap().push(format!("{} ends {hour}", self.instance));
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn tick_is_taken_over_but_neither_repeated_nor_overlapped() {
    let (store, log) = (TestStore::with_tokio_time(), Arc::default());
    let start = tokio::time::Instant::now();
    for (instance, ahead) in [("early", 2), ("late", 0)] {
        let mailer = Mailer { instance, log: Arc::clone(&log) };
        let timer = every_hour(mailer, move || start.elapsed().as_secs() + ahead);
        tokio::spawn(with_default(store.machine(instance), timer));
    }
    sleep(secs(4 * 3600 + 600)).await;
    assert_eq!(
        log.lock().unwrap().join(", "),
        "late begins 1, late ends 1, early begins 2, early begins 3, early ends 3, \
         late begins 4, late ends 4"
    );
}

#[test]
fn timer_that_is_early_or_late_names_its_own_hour() {
    for millis in [7_199_999, 7_200_000, 7_200_001] {
        assert_eq!(nearest_hour(Duration::from_millis(millis)), 2);
    }
}
