//! The recipes with guards in `docs/guide/locks.md`.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use anyhow::Result;
use futures_util::future::try_join_all;
use tairlock::{
    Client, Operation,
    testing::{Fault, TestStore},
};
use tokio::{sync::Notify, time::timeout};

use super::{
    ordinary::{meet_events, outside},
    pass,
};
use crate::secs;

#[tokio::test(start_paused = true)]
async fn guard_that_moves_into_its_work_outlives_a_timeout() -> Result<()> {
    let store = TestStore::with_tokio_time();
    let guard = store.client().lock("k").acquire().await?;
    let work = tokio::spawn(async move {
        pass(secs(30)).await;
        drop(guard);
    });
    timeout(secs(1), work).await.unwrap_err();
    pass(secs(20)).await;
    store.assert_held("k");
    pass(secs(10)).await;
    store.assert_released("k");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_an_extended_lease_survives_a_long_journey() -> Result<()> {
    let store = TestStore::with_tokio_time();
    for is_extended in [false, true] {
        let guard = store.client().lock("k").acquire().await?;
        if is_extended {
            guard.extend(secs(60)).await?;
        }
        let text = guard.detach()?.to_secret();
        pass(secs(40)).await;
        assert_eq!(store.machine("b").resume(text.parse()?).await.is_ok(), is_extended);
    }
    Ok(())
}

async fn rebuild(client: &Client, work: impl Future<Output = Result<()>>) -> Result<()> {
    let Some(next) = client.lock("lock:index:next").try_acquire().await? else { return Ok(()) };
    let _running = client.lock("lock:index").wait(Duration::from_secs(60)).acquire().await?;
    let _ = next.release().await?; // Not `drop`: this lock must be free before the data is read.
    work.await
}

/// An index whose rebuild takes 5 s, which is longer than the default `wait`.
#[derive(Default)]
struct Index {
    changes: Cell<u32>,
    was_read: Notify,
    /// The number of changes that each finished rebuild has seen.
    rebuilds: RefCell<Vec<u32>>,
}

impl Index {
    async fn change(&self, client: Client) -> Result<()> {
        self.changes.set(self.changes.get() + 1);
        let work = async {
            let seen = self.changes.get();
            self.was_read.notify_one();
            pass(secs(5)).await;
            self.rebuilds.borrow_mut().push(seen);
            Ok(())
        };
        rebuild(&client, work).await
    }
}

#[tokio::test(start_paused = true)]
async fn burst_of_changes_fails_no_call_and_ends_with_one_more_rebuild() -> Result<()> {
    let store = TestStore::with_tokio_time();
    let clients = [store.machine("a"), store.machine("b")];
    let index = Index::default();
    let change = async |nth: u32| {
        pass(Duration::from_millis(400) * nth).await;
        index.change(clients[nth as usize % 2].clone()).await
    };
    try_join_all((0..20).map(change)).await?;
    // 13 changes arrive within the first 5 s.
    assert_eq!(index.rebuilds.take(), [1, 13, 20]);
    Ok(())
}

/// With `drop` in place of `release`, the second caller would find `next` still held, and leave.
#[tokio::test(start_paused = true)]
async fn change_just_after_the_read_gets_its_own_rebuild() -> Result<()> {
    let store = TestStore::with_tokio_time();
    // The release takes effect only when it is repeated.
    store.inject(Fault::command_lost().on("lock:index:next").during(Operation::Release));
    let index = Index::default();
    let late = async {
        index.was_read.notified().await;
        index.change(store.machine("b")).await
    };
    tokio::try_join!(index.change(store.machine("a")), late)?;
    assert_eq!(index.rebuilds.take(), [1, 2]);
    Ok(())
}

#[cfg_attr(feature = "large", test)]
fn rebuild_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::time_out_as_told("docs/guide/locks.md", "give its requests timeouts");
        let changes = RefCell::new(std::collections::BTreeSet::new());
        let work = async || {
            let seen = Vec::from_iter(changes.borrow().clone());
            let replace_index = async { outside::with_ledger(|ledger| ledger.effects = seen) };
            outside::connect().await?.request(replace_index).await
        };
        let change = async |client, job| {
            changes.borrow_mut().insert(job);
            rebuild(&client, work()).await
        };
        fleet.serve(change).await;
    });
}
