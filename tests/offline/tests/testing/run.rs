//! `run` awaits a call, and lets time pass by itself.

use std::time::Duration;

use crate::secs;

mod asynchronous {
    use tairlock::{
        Error, distributed_lock, optimistic_retry,
        testing::{Fault, Outcome, TestStore},
    };

    use super::*;

    #[distributed_lock(key = "order:{id}", wait = "10m")]
    async fn settle(id: u64) -> Result<u64, Error> {
        Ok(id)
    }

    #[optimistic_retry(key = "stock", default = 100)]
    async fn reserve(#[value] left: &mut u32) -> Result<u32, Error> {
        *left -= 1;
        Ok(*left)
    }

    #[tokio::test]
    async fn waits_and_timeouts_take_no_real_time() {
        let store = TestStore::new();
        let elsewhere = store.hold("order:7");
        assert!(store.run(settle(7)).await.unwrap_err().is_busy());
        assert_eq!(store.elapsed(), Duration::from_secs(600));
        drop(elsewhere);
        store.inject(Fault::reply_lost());
        assert_eq!(store.run(settle(7)).await.unwrap(), 7);
        assert_eq!(store.elapsed(), secs(601)); // the response timeout
        assert_eq!(store.run(settle(8)).await.unwrap(), 8);
        assert_eq!(store.elapsed(), secs(601));
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "it stands for a query, which is not on the clock"
    )]
    async fn work(time: Duration) {
        tokio::time::sleep(time).await;
    }

    #[distributed_lock(key = "query", wait = 2)]
    async fn query() -> Result<(), Error> {
        work(Duration::from_millis(20)).await;
        Ok(())
    }

    #[tokio::test]
    async fn waiter_is_served_after_real_work_of_the_holder() {
        let store = TestStore::new();
        store.run(async { tokio::try_join!(query(), query()) }).await.unwrap();
        store.assert_all_released();
    }

    #[tokio::test(start_paused = true)]
    async fn paused_tokio_ends_the_sleep_of_a_holder() {
        TestStore::new().run(query()).await.unwrap();
    }

    /// The holder did not wait, and is on another machine.
    #[tokio::test]
    async fn waiter_outlasts_only_work_that_is_shorter_than_its_wait() {
        for (time, is_served) in [(Duration::from_millis(100), true), (secs(60), false)] {
            let store = TestStore::new();
            let call = store.run(async {
                let guard = store.machine("b").lock("query").try_acquire().await.unwrap();
                tokio::spawn(async move {
                    work(time).await;
                    drop(guard);
                });
                query().await
            });
            assert_eq!(call.await.is_ok(), is_served, "{time:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn holder_that_never_ends_delays_the_clock_for_seconds() {
        let (store, began) = (TestStore::new(), tokio::time::Instant::now());
        let call = store.run(async {
            let _guard = store.machine("b").lock("order:7").acquire().await?;
            settle(7).await
        });
        assert!(call.await.unwrap_err().is_busy());
        assert_eq!((store.elapsed(), began.elapsed().as_secs()), (secs(600), 3));
    }

    #[tokio::test(start_paused = true)]
    async fn run_ends_with_its_future_while_a_holder_delays_the_clock() {
        let store = TestStore::new();
        let call = store.run(async {
            let _guard = store.machine("b").lock("order:7").acquire().await;
            tokio::time::timeout(Duration::from_millis(52), settle(7)).await
        });
        assert!(call.await.is_err() && store.elapsed() < secs(1));
    }

    #[tokio::test]
    async fn update_runs_again_after_each_conflict() {
        let store = TestStore::new();
        store.inject(Fault::conflict().times(20));
        assert_eq!(store.run(reserve()).await.unwrap(), 100 - 20 - 1);
        let history = store.history();
        let conflicts = history.iter().filter(|entry| entry.outcome == Outcome::Conflict);
        assert_eq!(conflicts.count(), 20);
    }

    /// The clock stands still while a body waits for something else, although its lease is renewed.
    #[tokio::test]
    async fn clock_waits_for_work_that_is_not_on_it() {
        #[distributed_lock(key = "work")]
        async fn work(done: tokio::sync::oneshot::Receiver<()>) -> Result<(), Error> {
            _ = done.await;
            Ok(())
        }
        let (store, (done, waits)) = (TestStore::new(), tokio::sync::oneshot::channel());
        let thread = std::thread::spawn(move || done.send(()));
        store.run(work(waits)).await.unwrap();
        thread.join().unwrap().unwrap();
        assert_eq!(store.elapsed(), Duration::ZERO);
        store.assert_released("work");
    }
}

mod blocking {
    use tairlock_sync::{Error, distributed_lock, testing::TestStore};

    use super::*;

    #[distributed_lock(key = "order:{id}", wait = "10m")]
    fn settle(id: u64) -> Result<u64, Error> {
        Ok(id)
    }

    #[test]
    fn wait_takes_no_real_time() {
        let store = TestStore::new();
        let elsewhere = store.hold("order:7");
        assert!(store.run(|| settle(7)).unwrap_err().is_busy());
        assert_eq!(store.elapsed(), Duration::from_secs(600));
        drop(elsewhere);
        assert_eq!(store.run(|| settle(7)).unwrap(), 7);
        assert_eq!(store.elapsed(), Duration::from_secs(600));
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "it stands for a query, which is not on the clock"
    )]
    fn waiter_is_served_after_real_work_of_the_holder() {
        let store = TestStore::new();
        let call = store.run(|| {
            let guard = store.machine("b").lock("order:7").acquire()?;
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_millis(100));
                drop(guard);
            });
            settle(7)
        });
        assert_eq!(call.unwrap(), 7);
    }

    #[test]
    #[should_panic(expected = "of the test")]
    fn panic_is_passed_on() {
        TestStore::new().run(|| panic!("of the test"));
    }
}
