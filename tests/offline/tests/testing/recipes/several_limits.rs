//! The manual's advice on the order of several locks, each beside the opposite order.

use std::{cell::RefCell, time::Duration};

use futures_util::future::join_all;
use tairlock::{Client, Error, distributed_lock, testing::TestStore};
use tokio::time::Instant;

use super::{pass, printed::assert_says};
use crate::secs;

const SEMAPHORES: &str = "docs/guide/semaphores.md";

#[tokio::test(start_paused = true)]
async fn waiting_call_blocks_no_other_key_if_the_busy_one_sorts_first() {
    assert_says("docs/guide/locks.md", "let the key at which calls queue sort first");
    for (busy, other, is_other_free) in [("a", "b", true), ("b", "a", false)] {
        let store = TestStore::with_tokio_time();
        let _holder = store.hold(busy);
        let both = store.client().lock_all([busy, other]);
        let look = async {
            pass(secs(1)).await;
            store.machine("other").lock(other).try_acquire().await.unwrap().is_some()
        };
        assert_eq!(tokio::join!(both.acquire(), look).1, is_other_free);
    }
}

/// One tenant sends 24 calls of 10 s. Returns how many of five other tenants are served meanwhile.
async fn served(call: impl AsyncFn(&Client, u8) -> Result<(), Error>) -> usize {
    let store = TestStore::with_tokio_time();
    let client = store.client();
    let flood = join_all((0..24).map(|_| call(&client, 0)));
    let others = async {
        pass(secs(1)).await;
        join_all((1..=5).map(|tenant| call(&client, tenant))).await
    };
    tokio::join!(flood, others).1.iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn busy_tenant_blocks_no_other_if_its_attribute_is_on_top() {
    #[distributed_lock(key = "lock:tenant:{tenant}", permits = 2, wait = 200, using = client)]
    #[distributed_lock(key = "lock:total", permits = 8, using = client)]
    async fn own_first(client: &Client, tenant: u8) -> Result<(), Error> {
        pass(secs(10)).await;
        Ok(())
    }
    #[distributed_lock(key = "lock:total", permits = 8, using = client)]
    #[distributed_lock(key = "lock:tenant:{tenant}", permits = 2, wait = 200, using = client)]
    async fn shared_first(client: &Client, tenant: u8) -> Result<(), Error> {
        pass(secs(10)).await;
        Ok(())
    }
    assert_says(SEMAPHORES, "take a tenant's own permit before one that all tenants share");
    assert_eq!((served(own_first).await, served(shared_first).await), (5, 0));
}

/// The times at which bodies have started.
#[derive(Default)]
struct Starts(RefCell<Vec<Instant>>);

impl Starts {
    async fn work(&self, time: Duration) -> Result<(), Error> {
        self.0.borrow_mut().push(Instant::now());
        pass(time).await;
        Ok(())
    }
}

/// Twelve quick calls wait behind two slow ones. Returns the most starts within one second.
async fn rate(call: impl AsyncFn(&Client, &Starts, Duration) -> Result<(), Error>) -> usize {
    let store = TestStore::with_tokio_time();
    let client = store.client();
    let starts = Starts::default();
    let slow = join_all((0..2).map(|_| call(&client, &starts, Duration::from_millis(1500))));
    let quick = async {
        pass(Duration::from_millis(100)).await;
        join_all((0..12).map(|_| call(&client, &starts, Duration::from_millis(10)))).await
    };
    let (slow, quick) = tokio::join!(slow, quick);
    assert_eq!(slow.iter().chain(&quick).flatten().count(), 14);
    let starts = starts.0.take();
    let within =
        |&from: &Instant| starts.iter().filter(|it| (from..from + secs(1)).contains(it)).count();
    starts.iter().map(within).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn rate_holds_if_its_attribute_is_below_the_others() {
    #[distributed_lock(key = "lock:calls", permits = 2, wait = 30, using = client)]
    #[distributed_lock(key = "lock:rate", permits = 5, min_hold = "1s", wait = 30, using = client)]
    async fn below(client: &Client, starts: &Starts, time: Duration) -> Result<(), Error> {
        starts.work(time).await
    }
    #[distributed_lock(key = "lock:rate", permits = 5, min_hold = "1s", wait = 30, using = client)]
    #[distributed_lock(key = "lock:calls", permits = 2, wait = 30, using = client)]
    async fn on_top(client: &Client, starts: &Starts, time: Duration) -> Result<(), Error> {
        starts.work(time).await
    }
    assert_says(SEMAPHORES, "Put a rate's attribute below all others");
    assert_eq!((rate(below).await, rate(on_top).await), (5, 8));
}

#[tokio::test(start_paused = true)]
async fn rate_holds_in_lock_all_in_either_order() {
    assert_says(SEMAPHORES, "For a tenant's own rate, use `lock_all`");
    for shared in ["lock:all", "lock:total"] {
        let call = async |client: &Client, starts: &Starts, time| {
            let own = client.semaphore("lock:tenant:7", 5).min_hold(secs(1)).permits(1);
            let both = client.lock_all([own, client.semaphore(shared, 2).permits(1)]);
            let _guards = both.wait(secs(30)).acquire().await?;
            starts.work(time).await
        };
        assert_eq!(rate(call).await, 5, "{shared}");
    }
}
