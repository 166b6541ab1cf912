//! `rerun_unknown_after`: an outcome stays unknown until its run is old enough.

use std::time::Duration;

use futures_util::future::join_all;
use tairlock::{
    Client, Codec, Confirm, run_once,
    testing::{Fault, TestStore},
};

use crate::{
    DECLINED, Log, Outcome, RECORD, Runs, assert_unknown, interrupt, jobs::Jobs as _, ms, secs,
};

const AGE: Duration = secs(600);

/// Returns 1 from a rerun, and 0 from a first run.
#[run_once(key = "k", keep = "24h", rerun_unknown_after = "10m", attempt = attempt, using = client)]
async fn pay(client: Client, runs: Runs) -> Outcome {
    runs.add();
    tokio::task::yield_now().await;
    Ok(attempt.is_rerun().into())
}

async fn retry(store: &TestStore) -> Outcome {
    store.run(pay(store.machine("next"), Runs::default())).await
}

#[tokio::test]
async fn cancelled_run_is_repeated_once_by_a_crowd_at_its_age() {
    let (store, runs, log) = (TestStore::new(), Runs::default(), Log::start());
    let once = store.client().job::<u32>("k");
    tokio::select! {
        biased;
        _ = once.run(|_| std::future::pending::<Outcome>()) => unreachable!(),
        () = store.advance(secs(100)) => {}
    }
    log.assert(&["key=k reason=\"the work was cut off"]);
    store.advance(ms(499_999)).await;
    assert_unknown(retry(&store).await);
    store.advance(ms(1)).await;
    let crowd = ["a", "a", "a", "b", "b"].map(|name| pay(store.machine(name), runs.clone()));
    assert!(store.run(join_all(crowd)).await.into_iter().all(|it| it.unwrap() == 1));
    assert_eq!(runs.count(), 1);
    assert_eq!(retry(&TestStore::new()).await.unwrap(), 0);
}

#[tokio::test]
async fn only_a_rerun_that_may_have_worked_starts_the_age_again() {
    let store = TestStore::new();
    store.replicate();
    let once = store.client().job("k").confirm(Confirm::replicas(1)).rerun_unknown_after(AGE);
    interrupt(&once).await;
    store.advance(AGE).await;
    interrupt(&once).await;
    store.fail_over();
    store.advance(AGE / 2).await;
    assert_unknown(retry(&store).await);
    store.advance(AGE / 2).await;

    let once = store.client().job::<u32>("k").rerun_unknown_after(AGE);
    let in_outage = once.run(|_| async {
        store.inject(Fault::outage());
        Err(DECLINED)
    });
    assert!(matches!(store.run(in_outage).await, Err(tairlock::Error::NoDefaultClient)));
    store.heal();
    assert!(store.run(store.client().shutdown(secs(5))).await);
    assert_eq!(retry(&store).await.unwrap(), 1);
}

#[tokio::test]
async fn old_run_that_holds_its_lock_is_not_repeated() {
    let store = TestStore::new();
    let body = |_| async {
        store.advance(AGE + secs(1)).await;
        Outcome::Ok(retry(&store).await.unwrap_err().is_busy())
    };
    assert!(store.client().job("k").ttl(AGE * 4).run(body).await.unwrap());
}

#[tokio::test]
async fn missing_or_future_start_counts_as_young() {
    for (words, is_old) in [("", false), (" began=99999999999999", false), (" began=1", true)] {
        let client = TestStore::new().client();
        let record = format!("begun 01{words}\n").into_bytes();
        client.versioned_with(RECORD, Codec::BYTES).overwrite(&record).await.unwrap();
        let once = client.job("k").rerun_unknown_after(secs(0));
        let ran = once.run(|attempt| async move { Ok(attempt.is_rerun()) }).await;
        if is_old { assert!(ran.unwrap()) } else { assert_unknown(ran) }
    }
}

#[tokio::test]
async fn record_outlasts_an_age_above_its_usual_lifetime() {
    let (store, day) = (TestStore::new(), secs(86_400));
    let once = store.client().job("k").rerun_unknown_after(day * 3);
    interrupt(&once).await;
    store.advance(day * 4).await;
    assert_unknown(once.rerun_unknown_after(Duration::MAX).run(|_| async { Ok(0) }).await);
    assert_eq!(retry(&store).await.unwrap(), 1);
}

#[test]
fn blocking_function_waits_for_the_age_even_with_rerun_unknown() {
    use tairlock_sync::{Client, run_once, testing::TestStore};

    #[run_once(
        key = "k",
        keep = "24h",
        rerun_unknown_after = AGE,
        rerun_unknown = true,
        attempt = attempt,
        using = client
    )]
    fn pay(client: &Client) -> Outcome {
        attempt.mark_unknown();
        if attempt.is_rerun() { Ok(7) } else { Err(DECLINED) }
    }
    let store = TestStore::new();
    pay(&store.client()).unwrap_err();
    assert_unknown(pay(&store.client()));
    store.advance(AGE);
    assert_eq!(pay(&store.client()).unwrap(), 7);
}
