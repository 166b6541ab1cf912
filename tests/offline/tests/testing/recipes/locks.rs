//! The manual's locks around a request, in the ordinary events.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use tairlock::{Client, Error, LockGuard, distributed_lock, key};
use tokio::time::Instant;

use super::{
    ordinary::{Event, HANGS, Harm, LOST_REPLIES, meet_events, outside},
    pass,
    printed::{assert_attributes_printed, assert_printed},
};
use crate::secs;

/// "A lock is not a transaction": the retry of a call that was cut off repeats its effect.
fn meet_events_with_holders(holders: usize, call: impl AsyncFn(u64) -> anyhow::Result<()>) {
    meet_events(&[(LOST_REPLIES, Harm::Repeated, 1)], async |fleet| {
        outside::expect_at_once(holders);
        outside::time_out_as_told("docs/guide/locks.md", "give its requests timeouts");
        fleet.serve(async |_, job| call(job).await).await;
    });
}

#[tairlock::distributed_lock(key = "lock:order:{id}", wait = "10s")]
async fn edit_order(id: u64, job: u64) -> anyhow::Result<()> {
    outside::send(job).await
}

#[test]
fn lock_meets_the_ordinary_events() {
    meet_events_with_holders(1, async |job| edit_order(7, job).await);
    assert_attributes_printed("docs/guide/locks.md", "edit_order");
}

#[tairlock::distributed_lock(
    keys = ["lock:account:{from}", "lock:account:{to}"],
    on_cancel = finish
)]
async fn transfer(from: u64, to: u64, job: u64) -> anyhow::Result<()> {
    outside::send(job).await
}

#[test]
fn transfer_meets_the_ordinary_events() {
    meet_events_with_holders(1, async |job| transfer(job % 3, (job + 1) % 3, job).await);
    assert_attributes_printed("docs/guide/locks.md", "transfer");
}

#[tairlock::distributed_lock(key = "lock:partner", permits = 3, wait = "10s", on_cancel = finish)]
async fn call_partner(job: u64) -> anyhow::Result<()> {
    outside::send(job).await
}

#[test]
fn semaphore_meets_the_ordinary_events() {
    meet_events_with_holders(3, call_partner);
    assert_attributes_printed("docs/guide/semaphores.md", "call_partner");
}

#[distributed_lock(key = "lock:prices", mode = write, on_cancel = finish)]
async fn replace_prices(job: u64) -> anyhow::Result<()> {
    outside::send(job).await
}

#[test]
fn writer_meets_the_ordinary_events() {
    meet_events_with_holders(1, replace_prices);
    assert_attributes_printed("docs/guide/semaphores.md", "replace_prices");
}

/// The rate limit of `docs/guide/semaphores.md`, with a rate that these few jobs exceed.
#[distributed_lock(key = "lock:partner", permits = 4, min_hold = "2s")]
async fn call_slowly(starts: &RefCell<Vec<Instant>>, job: u64) -> anyhow::Result<()> {
    starts.borrow_mut().push(Instant::now());
    outside::send(job).await
}

#[test]
fn rate_limit_by_permits_meets_the_ordinary_events() {
    meet_events(&[(LOST_REPLIES, Harm::Repeated, 1)], async |fleet| {
        outside::time_out_as_told("docs/guide/semaphores.md", "give its requests timeouts");
        let starts = RefCell::default();
        fleet.serve(async |_, job| call_slowly(&starts, job).await).await;
        let shortest = starts.take().windows(5).map(|five| five[4] - five[0]).min().unwrap();
        assert!(shortest >= secs(2), "five calls have begun within {shortest:?}");
    });
}

#[tairlock::distributed_lock(key = "lock:cleanup", on_busy = skip, max_hold = "10m")]
async fn delete_old_carts(carts: Arc<Mutex<Vec<u64>>>) -> anyhow::Result<()> {
    let delete = async move { carts.lock().unwrap().drain(..).for_each(outside::record) };
    outside::connect().await?.request(delete).await
}

#[test]
fn cleanup_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::expect_at_once(1);
        let carts = Arc::new(Mutex::new(Vec::new()));
        let load = async {
            fleet.arrivals(async |cart| carts.lock().unwrap().push(cart)).await;
            if HANGS.contains(&fleet.event) {
                pass(secs(600)).await;
            }
        };
        let timer = async |_| loop {
            _ = delete_old_carts(Arc::clone(&carts)).await;
            pass(secs(30)).await;
        };
        fleet.run_with_loop(load, timer).await;
    });
    assert_attributes_printed("docs/guide/locks.md", "delete_old_carts");
}

#[tairlock::distributed_lock(key = "reminded:{user:raw}", on_busy = skip, ttl = "5m", min_hold = "5m")]
async fn remind(user: u64) -> anyhow::Result<()> {
    outside::send(user).await
}

#[test]
fn reminder_meets_the_ordinary_events() {
    // The page says that a call that fails counts too, so that its retry is skipped.
    let limits: [(&[_], _, _); 3] = [
        (&[Event::CrashBeforeEffect], Harm::Lost, 1),
        (&[Event::Refusals], Harm::Lost, 4),
        (HANGS, Harm::Lost, 1),
    ];
    meet_events(&limits, async |fleet| fleet.serve(async |_, user| remind(user).await).await);
    assert_attributes_printed("docs/guide/migration.md", "remind");
}

#[derive(Default)]
struct Account {
    balance: u64,
    fence: u64,
}

impl Account {
    fn with_fence(&mut self, fence: u64) -> anyhow::Result<&mut u64> {
        ensure!(self.fence <= fence, "no row was updated");
        self.fence = fence;
        Ok(&mut self.balance)
    }
}

/// The blocking `deposit` of `docs/guide/fences.md`, which no loss of its lock cancels either.
#[distributed_lock(key = "lock:account", fence = true, lease = lease, on_lost = finish)]
async fn deposit(account: Arc<Mutex<Account>>, pause: Duration) -> anyhow::Result<()> {
    let fence = lease.fence().context("the lock has no fence")?;
    let read = Arc::clone(&account);
    let read = async move { read.lock().unwrap().with_fence(fence).copied() };
    let balance = outside::connect().await?.request(read).await??;
    pass(pause).await;
    outside::query().await?;
    *account.lock().unwrap().with_fence(fence)? = balance + 1;
    Ok(())
}

#[test]
fn fenced_deposit_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::time_out_as_told("docs/guide/locks.md", "give its requests timeouts");
        let account = Arc::default();
        // The holder that the outage strikes writes only after its successors.
        let pause = Cell::new(secs(if fleet.event == Event::Outage { 40 } else { 0 }));
        fleet.serve(async |_, _| deposit(Arc::clone(&account), pause.take()).await).await;
        fleet.record_sum(account.lock().unwrap().balance);
    });
}

async fn hand_over(guard: LockGuard) -> anyhow::Result<String> {
    guard.extend(Duration::from_secs(60)).await?; // Nobody renews it on the way.
    Ok(guard.detach()?.to_secret())
}

async fn take_over(client: &Client, job: u64, text: &str) -> anyhow::Result<LockGuard> {
    Ok(client.lock(key!("lock:export:{job}")).resume(text).await?)
}

/// A worker that follows the page's advice for a job that is redelivered or late.
async fn finish_export(client: &Client, job: u64, text: &str) -> anyhow::Result<()> {
    let _guard = match take_over(client, job, text).await {
        Err(error) if error.downcast_ref().is_some_and(Error::is_lost) => {
            let guard = client.lock(key!("lock:export:{job}")).acquire().await?;
            if outside::with_ledger(|ledger| ledger.effects.contains(&job)) {
                return Ok(());
            }
            guard
        }
        resumed => resumed?,
    };
    outside::send(job).await
}

#[test]
fn moved_lock_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::time_out_as_told("docs/guide/locks.md", "give its requests timeouts");
        let mut texts = HashMap::new();
        for job in fleet.jobs() {
            let guard = fleet.store.client().lock(key!("lock:export:{job}")).acquire().await;
            texts.insert(job, hand_over(guard.unwrap()).await.unwrap());
        }
        fleet.serve(async |client, job| finish_export(&client, job, &texts[&job]).await).await;
    });
    assert_printed("docs/guide/locks.md", &["hand_over", "take_over"]);
}
