//! A leader whose body leaves a call with `on_cancel = finish` at work.

use std::{future::pending, panic::AssertUnwindSafe, time::Duration};

use futures_util::future::{BoxFuture, FutureExt as _, poll_immediate};
use tairlock::{Client, Error, LossReason, distributed_lock, run_once, testing::TestStore};
use tokio::time::{sleep, timeout};

use crate::secs;

#[distributed_lock(key = "step", using = client, wait = 60, on_cancel = finish)]
async fn step(client: Client, time: Duration) -> Result<(), Error> {
    sleep(time).await;
    Ok(())
}

/// Leads for a second, and is then cancelled.
async fn lead(store: &TestStore, body: impl Future) {
    let election = store.client().election("e");
    let mut body = Some(body);
    assert!(timeout(secs(1), election.run_while_leader(|_| body.take().unwrap())).await.is_err());
}

/// Returns the second in which another candidate leads.
async fn successor(store: &TestStore) -> u64 {
    let _term = store.machine("b").election("e").campaign().await.unwrap();
    store.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn successor_waits_for_the_step_for_up_to_a_ttl() {
    for (time, second) in [(5, 5), (60, 11)] {
        let store = TestStore::with_tokio_time();
        lead(&store, step(store.client(), secs(time))).await;
        assert_eq!(successor(&store).await, second);
    }
}

#[tokio::test(start_paused = true)]
async fn successor_waits_for_the_step_until_the_shutdown_timeout() {
    for (time, expected) in [(20, (true, 20)), (60, (false, 31))] {
        let store = TestStore::with_tokio_time();
        let client = store.client();
        lead(&store, step(store.client(), secs(time))).await;
        assert_eq!(tokio::join!(client.shutdown(secs(30)), successor(&store)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_the_body_at_once_and_the_term_after_the_step() {
    let store = TestStore::with_tokio_time();
    let client = store.client();
    let leader = async {
        let ended = client.election("e").run_while_leader(|_| step(client.clone(), secs(5))).await;
        assert!(matches!(ended, Err(Error::Closed)), "{ended:?}");
        store.elapsed().as_secs()
    };
    let deployment = async {
        sleep(secs(1)).await;
        tokio::join!(client.shutdown(secs(30)), successor(&store))
    };
    assert_eq!(tokio::join!(leader, deployment), (1, (true, 5)));
}

#[tokio::test(start_paused = true)]
async fn body_that_returns_during_its_step_ends_its_term_but_keeps_the_key() {
    let store = TestStore::with_tokio_time();
    let body = async |term| {
        assert!(timeout(secs(1), step(store.client(), secs(5))).await.is_err());
        term
    };
    let term = store.client().election("e").run_while_leader(body).await.unwrap();
    assert!(!term.is_held());
    assert_eq!(store.elapsed().as_secs(), 1);
    assert_eq!(successor(&store).await, 5);
}

#[tokio::test(start_paused = true)]
async fn body_that_panics_keeps_the_key_for_its_step_until_close() {
    for (closes, second) in [(false, 5), (true, 1)] {
        let store = TestStore::with_tokio_time();
        let election = store.client().election("e");
        let leader = election.run_while_leader(async |_| {
            tokio::select! {
                _ = step(store.client(), secs(5)) => {}
                () = sleep(secs(1)) => panic!("a bug beside the step"),
            }
        });
        assert!(AssertUnwindSafe(leader).catch_unwind().await.is_err());
        if closes {
            store.client().close().await;
        }
        assert_eq!(successor(&store).await, second);
    }
}

#[tokio::test(start_paused = true)]
async fn successor_waits_for_a_run_and_for_the_step_of_an_inner_leader() {
    #[run_once(key = "run", keep = "24h", on_error = retry, using = client)]
    async fn run(client: Client) -> Result<(), Error> {
        sleep(secs(5)).await;
        Ok(())
    }
    let store = TestStore::with_tokio_time();
    lead(&store, run(store.client())).await;
    assert_eq!(successor(&store).await, 5);

    let inner = store.client().election("inner");
    lead(&store, inner.run_while_leader(|_| step(store.client(), secs(5)))).await;
    assert_eq!(successor(&store).await, 10);
}

#[tokio::test(start_paused = true)]
async fn step_that_has_not_begun_keeps_no_term() {
    let store = TestStore::with_tokio_time();
    let _busy = store.hold("step");
    lead(&store, step(store.client(), secs(5))).await;
    assert_eq!(successor(&store).await, 1);
}

#[tokio::test(start_paused = true)]
async fn lost_term_is_not_kept_for_its_step() {
    let store = TestStore::with_tokio_time();
    let election = store.client().election("e");
    let leader = election.run_while_leader(async |_| {
        if store.elapsed().is_zero() {
            step(store.client(), secs(5)).await.unwrap();
        }
        store.elapsed().as_secs()
    });
    let loss = async {
        sleep(secs(1)).await;
        store.lose("e", LossReason::KeyMissing);
    };
    assert_eq!(tokio::join!(leader, loss).0.unwrap(), 1);
}

/// The step never goes on, so only the background can end the term.
#[test]
fn leader_whose_runtime_stands_still_is_replaced() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let store = TestStore::new();
    let idle = runtime();
    idle.block_on(async {
        let election = store.client().election("e");
        let leader = election.run_while_leader(async |_| {
            assert!(poll_immediate(step(store.client(), secs(60))).await.is_none());
        });
        leader.await.unwrap();
    });
    assert_eq!(runtime().block_on(store.run(successor(&store))), 10);
}

#[tokio::test(start_paused = true)]
async fn stored_call_keeps_no_term() {
    let store = TestStore::with_tokio_time();
    let mut stored = Box::pin(step(store.client(), secs(5)));
    lead(&store, async {
        assert!(poll_immediate(&mut stored).await.is_none());
        pending::<()>().await;
    })
    .await;
    assert_eq!(successor(&store).await, 1);
}

#[tokio::test(start_paused = true)]
async fn kept_term_does_not_move_the_clock() {
    let store = TestStore::new();
    lead(&store, step(store.client(), secs(5))).await;
    store.run(sleep(secs(10))).await;
    assert_eq!(store.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn nested_calls_do_not_multiply_their_term() {
    #[distributed_lock(key = "node:{depth}", using = client, on_cancel = finish)]
    fn walk(client: Client, depth: u32) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(async move { if depth == 0 { Ok(()) } else { walk(client, depth - 1).await } })
    }
    let client = Client::in_memory();
    client.election("e").run_while_leader(|_| walk(client.clone(), 20)).await.unwrap().unwrap();
}
