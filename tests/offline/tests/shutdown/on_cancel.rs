//! Annotated functions whose caller is dropped, by default and with `on_cancel`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, poll_immediate};
use tairlock::{
    Error, LossReason, default_client, distributed_lock,
    testing::{TestStore, set_default, with_default},
};
use tokio::time::{sleep, timeout};

use crate::secs;

#[derive(Default)]
struct Jobs(AtomicU32);

impl Jobs {
    #[distributed_lock(key = "outer")]
    #[distributed_lock(key = "job:{name}", wait = 60, on_cancel = finish)]
    async fn run(self: Arc<Self>, name: &'static str) -> Result<u32, Error> {
        sleep(secs(30)).await;
        assert_ne!(name, "panics");
        let _nested = default_client()?.lock("nested").acquire().await?;
        Ok(self.0.fetch_add(1, Relaxed) + 1)
    }
}

fn setup() -> (TestStore, Arc<Jobs>) {
    (TestStore::with_tokio_time(), Arc::default())
}

#[tokio::test(start_paused = true)]
async fn body_keeps_its_locks_without_its_caller_and_shutdown_waits() {
    let (store, jobs) = setup();
    let mut call = Box::pin(with_default(store.client(), Arc::clone(&jobs).run("a")));
    assert!(poll_immediate(&mut call).await.is_none());
    // A thread without a runtime.
    std::thread::spawn(|| drop(call)).join().unwrap();
    sleep(secs(20)).await;
    store.assert_held("outer");
    store.assert_held("job:a");
    assert!(store.client().shutdown(secs(60)).await);
    assert_eq!((jobs.0.load(Relaxed), store.elapsed().as_secs()), (1, 30));
    store.assert_all_released();
}

#[tokio::test(start_paused = true)]
async fn call_that_still_waits_is_cancelled() {
    let (store, jobs) = setup();
    let (_default, elsewhere) = (set_default(store.client()), store.hold("job:a"));
    assert!(timeout(secs(1), Arc::clone(&jobs).run("a")).await.is_err());
    drop(elsewhere);
    sleep(secs(60)).await;
    assert_eq!(jobs.run("a").await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn lost_lease_still_cancels_the_body() {
    let (store, jobs) = setup();
    let _default = set_default(store.client());
    assert!(timeout(secs(1), Arc::clone(&jobs).run("a")).await.is_err());
    store.lose("job:a", LossReason::KeyMissing);
    sleep(secs(60)).await;
    assert_eq!(jobs.0.load(Relaxed), 0);
    store.assert_all_released();
}

#[tokio::test(start_paused = true)]
async fn panic_reaches_the_caller_and_frees_the_locks() {
    let (store, jobs) = setup();
    let call = tokio::spawn(with_default(store.client(), jobs.run("panics")));
    assert!(call.await.unwrap_err().is_panic());
    store.assert_all_released();
}

/// The next holder used to read before the write of a cancelled body had landed.
#[tokio::test(start_paused = true)]
async fn cancelled_body_leaves_only_an_exclusive_lock_busy() {
    macro_rules! assert_busy_for {
        ($millis:expr, $(#[$attribute:meta])*) => {{
            $(#[$attribute])*
            async fn write() -> Result<(), Error> {
                std::future::pending().await
            }
            let store = TestStore::with_tokio_time();
            let _default = set_default(store.client());
            assert!(timeout(secs(1), write()).await.is_err());
            let is_busy = async || store.client().inspect("a").await.unwrap().is_some();
            let millis: u64 = $millis;
            if let Some(almost) = millis.checked_sub(10) {
                sleep(Duration::from_millis(almost)).await;
                assert!(is_busy().await, stringify!($($attribute)*));
            }
            sleep(Duration::from_millis(40)).await;
            assert!(!is_busy().await, stringify!($($attribute)*));
        }};
    }
    assert_busy_for!(2000, #[distributed_lock(key = "a")]);
    assert_busy_for!(2000, #[distributed_lock(keys = ["a", "b"])]);
    assert_busy_for!(2000, #[distributed_lock(key = "a")] #[distributed_lock(key = "b")]);
    assert_busy_for!(2000, #[distributed_lock(key = "a", when = true)]);
    assert_busy_for!(2000, #[distributed_lock(key = "a", mode = write)]);
    assert_busy_for!(2000, #[distributed_lock(key = "a", permits = 1)]);
    assert_busy_for!(500, #[distributed_lock(key = "a", ttl = "500ms")]);
    assert_busy_for!(1000, #[distributed_lock(key = "a", ttl = 2, max_hold = 2)]);
    assert_busy_for!(4000, #[distributed_lock(key = "a", min_hold = 5)]);
    assert_busy_for!(0, #[distributed_lock(key = "a", mode = read)]);
    assert_busy_for!(0, #[distributed_lock(key = "a", permits = 2)]);
    assert_busy_for!(0, #[distributed_lock(key = "a", on_cancel = drop)]);
}

#[tokio::test(start_paused = true)]
async fn next_caller_outwaits_a_cancelled_body_and_no_other() {
    #[distributed_lock(key = "a")]
    async fn write(seconds: u64) -> Result<(), Error> {
        sleep(secs(seconds)).await;
        assert_ne!(seconds, 3, "on purpose");
        Ok(())
    }
    let store = TestStore::with_tokio_time();
    let _default = set_default(store.client());
    let (first, second) = tokio::join!(biased; timeout(secs(1), write(9)), write(1));
    assert!(first.is_err() && second.is_ok());
    assert_eq!(store.elapsed().as_secs(), 4);
    store.assert_released("a");
    assert!(tokio::spawn(with_default(store.client(), write(3))).await.unwrap_err().is_panic());
    store.assert_released("a");
}

const TTL_SECONDS: u32 = 20;

#[derive(Clone)]
struct Till<T> {
    locks: tairlock::Client,
    name: T,
    wait_secs: u64,
    charges: Arc<AtomicU32>,
}

impl<T: Clone + std::fmt::Display + Send + Sync + 'static> Till<T> {
    #[tairlock::run_once(
        key = "pay:{self.name}:{order}",
        keep = "24h",
        on_error = retry,
        using = self.locks,
        on_cancel = finish_on_clone
    )]
    #[distributed_lock(key = "till", using = self.locks, ttl = TTL_SECONDS, wait = self.wait_secs)]
    #[allow(unused_qualifications)]
    async fn pay(&self, order: u32) -> Result<String, Error> {
        use std::fmt::{self};
        struct Receipt(u32);
        impl fmt::Display for Receipt {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "receipt {}", self.0)
            }
        }
        self::sleep(secs(30)).await;
        let charge = || self.charges.fetch_add(1, Relaxed) + order;
        Ok(format!("{} of {}", Receipt(charge()), self.name))
    }
}

#[async_trait::async_trait]
trait Refunds: Send + Sync {
    async fn refund(&self, order: u32) -> Result<u32, Error>;
    async fn close(&self, (day, till): (u32, u32)) -> Result<u32, Error>;
}

#[async_trait::async_trait]
impl Refunds for Till<&'static str> {
    #[tairlock::run_once(
        key = "refund:{order}",
        keep = "24h",
        on_error = retry,
        using = self.locks,
        on_cancel = finish_on_clone
    )]
    async fn refund(&self, order: u32) -> Result<u32, Error> {
        sleep(secs(30)).await;
        Ok(self.charges.fetch_add(1, Relaxed) + order)
    }

    #[distributed_lock(key = "close:{day}:{till}", using = self.locks, on_cancel = finish_on_clone)]
    async fn close(&self, (day, till): (u32, u32)) -> Result<u32, Error> {
        sleep(secs(30)).await;
        Ok(self.charges.fetch_add(day, Relaxed) + till)
    }
}

fn till(store: &TestStore) -> Till<&'static str> {
    Till { locks: store.client(), name: "a", wait_secs: 7, charges: Arc::default() }
}

#[tokio::test(start_paused = true)]
async fn method_finishes_on_a_clone_after_its_receiver_is_dropped() {
    let store = TestStore::with_tokio_time();
    let kept = till(&store);
    let (plain, boxed): (_, Box<dyn Refunds>) = (kept.clone(), Box::new(kept.clone()));
    assert!(timeout(secs(1), plain.pay(7)).await.is_err());
    assert!(timeout(secs(1), boxed.refund(7)).await.is_err());
    assert!(timeout(secs(1), boxed.close((10, 1))).await.is_err());
    drop((plain, boxed));
    store.assert_held("close:10:1");
    sleep(secs(60)).await;
    assert_eq!(kept.pay(7).await.unwrap(), "receipt 7 of a");
    assert_eq!((kept.refund(7).await.unwrap(), kept.charges.load(Relaxed)), (8, 12));
    store.assert_all_released();
}

#[tokio::test(start_paused = true)]
async fn integers_are_seconds() {
    let store = TestStore::with_tokio_time();
    let (till, elsewhere) = (till(&store), store.hold("till"));
    assert!(till.pay(1).await.unwrap_err().is_busy());
    assert_eq!(store.elapsed().as_secs(), 7);
    drop(elsewhere);
    assert!(timeout(secs(1), till.pay(1)).await.is_err());
    let holder = till.locks.inspect("till").await.unwrap().expect("a holder");
    assert!((secs(19)..=secs(20)).contains(&holder.remaining().unwrap()), "{holder:?}");
}

#[tokio::test]
async fn variable_with_the_name_of_the_clone_keeps_its_meaning() {
    #[derive(Clone)]
    struct Shop(tairlock::Client, u8);
    impl Shop {
        #[distributed_lock(key = "k", using = self.0, on_cancel = finish_on_clone)]
        async fn local(&self) -> Result<[u8; 2], Error> {
            let self_clone = Self(self.0.clone(), 2);
            Ok([self.1, self_clone.1])
        }

        #[distributed_lock(key = "k", using = self.0, on_cancel = finish_on_clone)]
        async fn raw(&self, r#self_clone: u8) -> Result<[u8; 2], Error> {
            let r#self_clone = Self(self.0.clone(), r#self_clone);
            Ok([self.1, r#self_clone.1])
        }

        #[distributed_lock(key = "k", using = self.0, on_cancel = finish_on_clone)]
        fn formatted(&self, self_clone: u8) -> BoxFuture<'_, Result<String, Error>> {
            Box::pin(async move { Ok(format!("{} {self_clone}", self.1)) })
        }
    }
    let shop = Shop(tairlock::Client::in_memory(), 1);
    assert_eq!(shop.local().await.unwrap(), [1, 2]);
    assert_eq!(shop.raw(2).await.unwrap(), [1, 2]);
    assert_eq!(shop.formatted(2).await.unwrap(), "1 2");
}

#[tairlock::run_once(key = "mail:{id}", keep = "24h", on_error = retry)]
async fn mail(id: u32, jobs: Arc<Jobs>) -> Result<u32, Error> {
    sleep(secs(30)).await;
    Ok(jobs.0.fetch_add(1, Relaxed) + 1)
}

#[tokio::test(start_paused = true)]
async fn run_finishes_by_default_and_keeps_the_lock_above_it() {
    #[distributed_lock(key = "printer")]
    #[tairlock::run_once(key = "label", keep = "24h", on_error = retry)]
    async fn label(jobs: Arc<Jobs>) -> Result<u32, Error> {
        sleep(secs(40)).await;
        Ok(jobs.0.fetch_add(1, Relaxed) + 1)
    }
    let (store, jobs) = setup();
    let _default = set_default(store.client());
    assert!(timeout(secs(1), mail(1, Arc::clone(&jobs))).await.is_err());
    assert!(timeout(secs(1), label(Arc::clone(&jobs))).await.is_err());
    sleep(secs(20)).await;
    store.assert_held("printer");
    sleep(secs(30)).await;
    assert_eq!(mail(1, Arc::clone(&jobs)).await.unwrap(), 1);
    assert_eq!(label(jobs).await.unwrap(), 2);
}
