//! Under stacked attributes, waiting is no work, and a release does not put a result in doubt.

use tairlock::{
    Client, Error, LossReason, Operation, distributed_lock, optimistic_retry, run_once,
    testing::{Fault, TestStore},
};

use crate::{Log, Outcome, Runs, assert_unknown, jobs::Jobs as _, ms, next_caller, secs};

#[run_once(key = "k", keep = "24h", on_error = retry, using = client, on_cancel = drop)]
#[distributed_lock(key = "outer", using = client)]
#[distributed_lock(key = "account", using = client)]
async fn locked(client: Client, runs: Runs) -> Outcome {
    Ok(runs.add())
}

#[run_once(key = "k", keep = "24h", on_error = retry, on_cancel = finish, using = client)]
#[distributed_lock(key = "account", using = client)]
async fn finishing(client: Client, runs: Runs) -> Outcome {
    Ok(runs.add())
}

#[run_once(key = "k", keep = "24h", on_error = retry, using = client, on_cancel = drop)]
#[distributed_lock(key = "account", using = client)]
#[optimistic_retry(key = "balance", default = 0, using = client)]
async fn updating(#[value] balance: &mut u32, client: Client, runs: Runs) -> Outcome {
    *balance += 1;
    Ok(runs.add())
}

/// Drops `call` while it waits for a reply or a lock, and lets the background catch up.
async fn cancel(store: &TestStore, call: impl Future<Output = Outcome> + Send + 'static) {
    let call = tokio::spawn(call);
    store.advance(ms(100)).await;
    call.abort();
    assert!(call.await.unwrap_err().is_cancelled());
    store.advance(secs(1)).await;
}

fn slow(key: &str, operation: Operation) -> Fault {
    Fault::slow(ms(500)).on(key).during(operation)
}

#[tokio::test]
async fn cancellation_before_the_body_is_undone() {
    for form in 0..3 {
        let (store, runs) = (TestStore::new(), Runs::default());
        let busy = (form < 2).then(|| store.hold("account"));
        store.inject(slow("balance", Operation::Read));
        match form {
            0 => cancel(&store, locked(store.client(), runs.clone())).await,
            1 => cancel(&store, finishing(store.client(), runs.clone())).await,
            _ => cancel(&store, updating(store.client(), runs.clone())).await,
        }
        drop(busy);
        store.advance(secs(1)).await;
        assert_eq!((next_caller(&store).await.unwrap(), runs.count()), (99, 0), "form {form}");
    }
}

#[tokio::test]
async fn cancellation_during_the_commit_is_unknown() {
    let store = TestStore::new();
    store.inject(slow("balance", Operation::Write));
    cancel(&store, updating(store.client(), Runs::default())).await;
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn cancellation_during_a_release_keeps_the_result() {
    for (key, updates) in [("account", false), ("outer", false), ("account", true)] {
        let (store, runs) = (TestStore::new(), Runs::default());
        store.inject(slow(key, Operation::Release));
        match updates {
            false => cancel(&store, locked(store.client(), runs)).await,
            true => cancel(&store, updating(store.client(), runs)).await,
        }
        assert_eq!(next_caller(&store).await.unwrap(), 1, "{key}");
        store.assert_all_released();
    }
}

#[tokio::test]
async fn cancellation_during_a_release_keeps_no_result_of_a_lost_lock() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = store.client(), on_cancel = drop)]
    #[distributed_lock(key = "outer", on_lost = finish, using = store.client())]
    #[distributed_lock(key = "account", on_lost = finish, using = store.client())]
    async fn losing(store: TestStore, lost: &'static str) -> Outcome {
        store.lose(lost, LossReason::Expired);
        Ok(7)
    }
    for lost in ["outer", "account"] {
        for slow_key in ["outer", "account"] {
            let store = TestStore::new();
            store.inject(slow(slow_key, Operation::Release));
            cancel(&store, losing(store.clone(), lost)).await;
            assert_unknown(next_caller(&store).await);
        }
    }
}

/// `advance` panicked, because it took the watch of the lost lock for a call that still ran.
#[tokio::test]
async fn slow_release_of_a_lost_lock_lets_the_clock_move() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = store.client())]
    #[distributed_lock(key = "account", on_lost = finish, using = store.client())]
    async fn under_once(store: TestStore) -> Outcome {
        store.lose("account", LossReason::Expired);
        Ok(7)
    }
    #[distributed_lock(keys = ["account", "other"], using = store.client())]
    async fn watched(store: TestStore) -> Outcome {
        store.lose("account", LossReason::Expired);
        Ok(7)
    }
    for has_once in [true, false] {
        let store = TestStore::new();
        store.inject(slow("account", Operation::Release));
        let call = match has_once {
            true => tokio::spawn(under_once(store.clone())),
            false => tokio::spawn(watched(store.clone())),
        };
        store.advance(secs(1)).await;
        let outcome = call.await.unwrap();
        assert!(outcome.as_ref().is_err_and(Error::is_lost), "{outcome:?}");
    }
}

#[tokio::test]
async fn lock_with_drop_waits_for_its_run_without_a_warning() {
    #[run_once(key = "k", keep = "24h", on_error = retry, on_cancel = finish, using = client)]
    async fn pay(client: Client) -> Outcome {
        client.versioned::<u32>("slow").read().await.map(|_| 7)
    }
    #[distributed_lock(key = "account", on_cancel = drop, using = client)]
    async fn checkout(client: Client) -> Outcome {
        pay(client.clone()).await
    }
    let (store, log) = (TestStore::new(), Log::start());
    store.inject(slow("slow", Operation::Read));
    cancel(&store, checkout(store.client())).await;
    log.assert(&[]);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}

#[tokio::test]
async fn lower_lock_that_shares_the_lease_of_an_outer_run_hides_no_work() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client, on_cancel = drop)]
    #[distributed_lock(key = "outer", reentrant = true, using = client)]
    async fn inner(client: &Client) -> Outcome {
        std::future::pending().await
    }
    let store = TestStore::new();
    let client = store.client();
    cancel(&store, async move { client.job("outer").run(|_| inner(&client)).await }).await;
    assert_unknown(next_caller(&store).await);
}
