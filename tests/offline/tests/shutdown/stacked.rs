//! A shutdown refuses a call that waits for its lock, in each order of attributes that compiles.
#![expect(deprecated, reason = "a lock below an update draws a warning, but programs have it")]

use std::{cell::Cell, thread};

use tairlock::{Error, OnceStatus};

use crate::{assert_refused, secs};

/// Puts the attributes that the words name above a function. The first word is the lowest.
macro_rules! stack {
    ($tairlock:ident, $client:ident, [], $($function:tt)*) => { $($function)* };
    ($tairlock:ident, $client:ident, [lock $($rest:ident)*], $($function:tt)*) => {
        stack!($tairlock, $client, [$($rest)*],
            #[$tairlock::distributed_lock(key = "job", wait = "1h", using = $client)]
            $($function)*);
    };
    ($tairlock:ident, $client:ident, [free $($rest:ident)*], $($function:tt)*) => {
        stack!($tairlock, $client, [$($rest)*],
            #[$tairlock::distributed_lock(key = "free", using = $client)]
            $($function)*);
    };
    ($tairlock:ident, $client:ident, [once $($rest:ident)*], $($function:tt)*) => {
        stack!($tairlock, $client, [$($rest)*],
            #[$tairlock::run_once(key = "run", keep = "24h", on_error = retry, using = $client)]
            $($function)*);
    };
    ($tairlock:ident, $client:ident, [update $($rest:ident)*], $($function:tt)*) => {
        stack!($tairlock, $client, [$($rest)*],
            #[$tairlock::optimistic_retry(key = "count", default = 0, using = $client)]
            $($function)*);
    };
}

macro_rules! orders {
    ($($name:ident: $order:tt $($value:ident)?;)*) => {$(
        mod $name {
            use super::*;

            stack!(tairlock, client, $order,
                async fn job(
                    $(#[value] $value: &mut u32,)?
                    client: tairlock::Client,
                ) -> Result<(), Error> {
                    $(*$value += 1;)?
                    tokio::time::sleep(secs(2)).await;
                    client.lock("nested").acquire().await.map(drop)
                }
            );

            stack!(tairlock_sync, client, $order,
                fn blocking_job(
                    $(#[value] $value: &mut u32,)?
                    client: &tairlock_sync::Client,
                ) -> Result<(), Error> {
                    $(*$value += 1;)?
                    Ok(())
                }
            );

            #[tokio::test(start_paused = true)]
            async fn async_waiter_is_refused() {
                assert_async_waiter_is_refused(job).await;
            }

            #[tokio::test(start_paused = true)]
            async fn begun_body_gets_its_nested_lock() {
                assert_begun_body_finishes(job).await;
            }

            #[tokio::test(start_paused = true)]
            async fn begun_body_can_call_the_job() {
                #[tairlock::distributed_lock(key = "caller", using = client)]
                async fn caller(client: tairlock::Client) -> Result<(), Error> {
                    tokio::time::sleep(secs(2)).await;
                    job(client).await
                }
                assert_begun_body_finishes(caller).await;
            }

            #[test]
            fn blocking_waiter_is_refused() {
                assert_blocking_waiter_is_refused(blocking_job);
            }
        }
    )*};
}

orders! {
    lock_below_once: [lock once];
    second_lock_below_once: [lock free once];
    second_lock_below_update_below_once: [lock update free once] count;
    once_below_lock: [once lock];
    busy_lock_above_second_lock: [free lock];
    lock_below_update: [lock update] count;
    update_below_lock: [update lock] count;
    lock_below_update_below_once: [lock update once] count;
    update_below_lock_below_once: [update lock once] count;
    update_below_once_below_lock: [update once lock] count;
}

async fn assert_begun_body_finishes<F>(job: fn(tairlock::Client) -> F)
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let store = tairlock::testing::TestStore::with_tokio_time();
    let running = tokio::spawn(job(store.client()));
    tokio::time::sleep(secs(1)).await;
    assert!(store.client().shutdown(secs(60)).await);
    running.await.unwrap().unwrap();
}

async fn assert_async_waiter_is_refused<F>(job: fn(tairlock::Client) -> F)
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let store = tairlock::testing::TestStore::with_tokio_time();
    let _holder = store.hold("job");
    let waiting = tokio::spawn(job(store.client()));
    store.wait_for_waiter("job").await;
    assert!(store.client().shutdown(secs(60)).await);
    assert_refused(waiting.await.unwrap());
    let status = store.machine("next").once::<()>("run").status().await.unwrap();
    assert!(matches!(status, OnceStatus::Missing), "{status:?}");
}

fn assert_blocking_waiter_is_refused(job: fn(&tairlock_sync::Client) -> Result<(), Error>) {
    let store = tairlock_sync::testing::TestStore::new();
    let client = store.client();
    let holder = client.lock("job").acquire().unwrap();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| job(&client));
        store.wait_for_waiter("job");
        let shutdown = crate::blocking::begin_shutdown(&client);
        drop(holder);
        assert_refused(waiting.join().unwrap());
        assert!(shutdown.join().unwrap());
    });
    let status = store.machine("next").once::<()>("run").status().unwrap();
    assert!(matches!(status, OnceStatus::Missing), "{status:?}");
}

type Shutdown = Cell<Option<thread::JoinHandle<bool>>>;

/// Begins a shutdown inside of its body, and then takes a nested lock.
#[tairlock_sync::distributed_lock(key = "helper", using = client)]
fn helper(client: &tairlock_sync::Client, shutdown: &Shutdown) -> Result<(), Error> {
    shutdown.set(Some(crate::blocking::begin_shutdown(client)));
    client.lock("nested").acquire().map(drop)
}

/// The run still counts as waiting then, which hid the lock of the fallback's own body.
#[test]
fn body_that_a_fallback_has_begun_gets_its_nested_lock() {
    use tairlock_sync::{Client, distributed_lock, run_once};

    #[run_once(key = "run", keep = "24h", on_error = retry, using = client)]
    #[distributed_lock(key = "job", using = client, wait = 0, or_else = |_| helper(client, end))]
    fn job(client: &Client, end: &Shutdown) -> Result<(), Error> {
        panic!("the lock is busy")
    }
    let store = tairlock_sync::testing::TestStore::new();
    let _holder = store.hold("job");
    let shutdown = Cell::default();
    job(&store.client(), &shutdown).unwrap();
    assert!(shutdown.take().unwrap().join().unwrap());
}

/// A refusal after the write would leave the outcomes of both runs unknown.
#[tokio::test(start_paused = true)]
async fn async_body_that_an_option_has_begun_gets_its_nested_lock() {
    use tairlock::{Client, distributed_lock, optimistic_retry, run_once};

    #[run_once(key = "open", keep = "24h", on_error = retry, using = client, on_cancel = drop)]
    async fn open(client: &Client) -> Result<u8, Error> {
        client.versioned::<u8>("debit").overwrite(&1).await?;
        tokio::time::sleep(secs(2)).await;
        client.lock("nested").acquire().await.map(|_| 1)
    }
    #[run_once(key = "run", keep = "24h", on_error = retry, using = client, on_cancel = drop)]
    #[distributed_lock(key = "job", using = client)]
    #[optimistic_retry(key = "count", using = client, default = open(client).await?)]
    async fn job(#[value] count: &mut u8, client: &Client) -> Result<(), Error> {
        *count += 1;
        Ok(())
    }
    assert_begun_body_finishes(|client| async move { job(&client).await }).await;
}

#[test]
fn blocking_body_that_an_option_has_begun_gets_its_nested_lock() {
    #[tairlock_sync::run_once(key = "run", keep = "24h", on_error = retry, using = client)]
    #[tairlock_sync::distributed_lock(key = "free", using = client)]
    #[tairlock_sync::distributed_lock(key = "job", using = client, when = helper(client, end).is_err())]
    fn job(client: &tairlock_sync::Client, end: &Shutdown) -> Result<(), Error> {
        Ok(())
    }
    let store = tairlock_sync::testing::TestStore::new();
    let shutdown = Cell::default();
    job(&store.client(), &shutdown).unwrap();
    assert!(shutdown.take().unwrap().join().unwrap());
}

#[tokio::test(start_paused = true)]
async fn begun_body_below_a_run_of_another_client_gets_its_nested_lock() {
    #[tairlock::run_once(
        key = "run",
        keep = "24h",
        on_error = retry,
        using = tairlock::Client::in_memory()
    )]
    #[tairlock::distributed_lock(key = "job", using = client)]
    async fn job(client: tairlock::Client) -> Result<(), Error> {
        tokio::time::sleep(secs(2)).await;
        client.lock("nested").acquire().await.map(drop)
    }
    assert_begun_body_finishes(job).await;
}
