//! The multi-key and guarded updates of one client do not compete with each other.

use std::{pin::pin, sync::Barrier, thread};

use futures_util::future::{join, join_all, poll_immediate};
use tairlock::{
    BackendErrorKind, Client, Error, Operation, Values, optimistic_retry,
    testing::{Fault, Outcome, TestStore},
};
use tairlock_core::value::MAX_VERSION;
use tokio::{sync::Semaphore, task::JoinHandle};

use crate::{ms, stored};

#[optimistic_retry(keys = ["{from}", "{to}"], default = 0, using = client)]
async fn transfer(
    #[value] a: &mut i64,
    #[value] b: &mut i64,
    client: Client,
    from: u32,
    to: u32,
) -> Result<i64, Error> {
    (*a, *b) = (*a - 1, *b + 1);
    Ok(*b)
}

fn add_ten(value: &mut i64) -> Result<(), Error> {
    *value += 10;
    Ok(())
}

/// Returns a store whose replies take `millis`.
fn distant(millis: u64) -> TestStore {
    let store = TestStore::new();
    store.inject(Fault::slow(ms(millis)).always());
    store
}

fn conflicts(store: &TestStore) -> usize {
    store.history().iter().filter(|entry| entry.outcome == Outcome::Conflict).count()
}

/// Starts transfers from the accounts 1 to `count` to the account 0.
fn crowd(store: &TestStore, count: u32) -> Vec<JoinHandle<Result<i64, Error>>> {
    (1..=count).map(|from| tokio::spawn(transfer(store.client(), from, 0))).collect()
}

async fn outcomes(
    store: &TestStore,
    tasks: Vec<JoinHandle<Result<i64, Error>>>,
) -> Vec<Result<i64, Error>> {
    store.run(join_all(tasks)).await.into_iter().map(Result::unwrap).collect()
}

/// Of 1,000 transfers to one account, about 970 ended as `Exhausted`.
#[tokio::test]
async fn thousand_transfers_to_one_account_commit_in_order() {
    let store = distant(2);
    let balances = outcomes(&store, crowd(&store, 1_000)).await;
    assert!(balances.into_iter().map(Result::unwrap).eq(1..=1_000));
    assert_eq!(conflicts(&store), 0);
}

#[tokio::test]
async fn guarded_updates_meet_no_conflict() {
    let store = distant(30);
    let guard = store.run(store.client().lock("lock").acquire()).await.unwrap();
    let total = store.client().versioned::<i64>("total").default(0).guarded_by(guard.lease());
    let add = |_| {
        total.update(|total| {
            *total += 1;
            Ok::<_, Error>(())
        })
    };
    assert!(store.run(join_all((0..20).map(add))).await.iter().all(Result::is_ok));
    assert_eq!((stored(&store, "total").await, conflicts(&store)), (Some(20), 0));
}

#[test]
fn threads_with_one_attempt_all_commit() {
    let (client, start) = (tairlock_sync::testing::TestStore::new().client(), Barrier::new(8));
    let account = |key: &str| client.versioned::<i64>(key).default(0).max_attempts(1);
    let both = tairlock_sync::Values::new((account("from"), account("to")));
    let pay = |(from, to): &mut (i64, i64)| {
        thread::yield_now();
        (*from, *to) = (*from - 1, *to + 1);
        Ok::<_, Error>(())
    };
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                start.wait();
                (0..10).for_each(|_| both.update(pay).unwrap());
            });
        }
    });
    assert_eq!(account("to").read().unwrap().unwrap().value, 80);
}

#[tokio::test]
async fn only_updates_with_a_common_key_wait_for_each_other() {
    let store = distant(30);
    let pairs = [(1, 2), (3, 4), (2, 1), (4, 3), (2, 3)];
    let all = store.run(join_all(pairs.map(|(from, to)| transfer(store.client(), from, to)))).await;
    assert!(all.iter().all(Result::is_ok));
    assert_eq!((store.elapsed(), conflicts(&store)), (ms(180), 0));
}

#[tokio::test]
async fn value_that_is_only_compared_costs_one_round_trip() {
    let store = distant(30);
    let charge = async |account: u32| {
        let value = |key: &str| store.client().versioned::<i64>(key).default(0);
        let both = Values::new((value("fee").optional(), value(&account.to_string())));
        both.update(|(fee, balance)| {
            *balance -= fee.unwrap_or(1);
            Ok::<_, Error>(())
        })
        .await
    };
    assert!(store.run(join_all((0..20).map(charge))).await.iter().all(Result::is_ok));
    assert_eq!(store.elapsed(), ms(90));
}

#[tokio::test]
async fn slow_body_is_passed_at_once_and_then_gets_time() {
    #[optimistic_retry(keys = ["0"], default = 0, using = client)]
    async fn slow(#[value] balance: &mut i64, client: Client) -> Result<i64, Error> {
        GATE.acquire().await.unwrap().forget();
        *balance += 100;
        Ok(*balance)
    }
    static GATE: Semaphore = Semaphore::const_new(0);
    let store = TestStore::new();
    let mut slow = pin!(slow(store.client()));
    for (balance, elapsed) in [(1, 10), (2, 510)] {
        assert!(poll_immediate(&mut slow).await.is_none());
        assert_eq!(store.run(transfer(store.client(), 1, 0)).await.unwrap(), balance);
        assert_eq!(store.elapsed(), ms(elapsed));
        GATE.add_permits(1);
    }
    GATE.add_permits(1);
    assert_eq!(store.run(slow).await.unwrap(), 102);
}

#[tokio::test]
async fn update_whose_turn_comes_too_late_makes_an_attempt_without_it() {
    let store = TestStore::new();
    store.inject(Fault::slow(ms(500)).during(Operation::Write));
    let ahead = crowd(&store, 1);
    store.advance(ms(1)).await;
    let late = Values::new(store.client().versioned::<i64>("0").timeout(ms(100)));
    store.run(late.update(add_ten)).await.unwrap();
    assert_eq!((store.elapsed(), stored(&store, "0").await), (ms(101), Some(11)));
    assert!(matches!(outcomes(&store, ahead).await[..], [Ok(1)]));
}

#[tokio::test]
async fn nested_update_takes_no_turn() {
    #[optimistic_retry(keys = ["0"], default = 0, max_attempts = 1, using = client)]
    async fn outer(#[value] _balance: &mut i64, client: Client) -> Result<i64, Error> {
        transfer(client, 1, 2).await
    }
    let store = distant(30);
    // The second call waits for the first at the key 0, and is ahead of the nested one at the key 1.
    let (first, second) =
        store.run(join(outer(store.client()), transfer(store.client(), 1, 0))).await;
    assert_eq!((first.unwrap(), second.unwrap(), store.elapsed()), (1, 1, ms(180)));
}

#[tokio::test]
async fn cancelled_updates_pass_the_turn_on() {
    let store = distant(30);
    let mut tasks = crowd(&store, 3);
    store.advance(ms(5)).await;
    tasks.drain(..2).rev().for_each(|task| task.abort());
    tokio::task::yield_now().await;
    assert!(matches!(outcomes(&store, tasks).await[..], [Ok(1)]));
    assert_eq!(store.elapsed(), ms(65));
}

#[tokio::test]
async fn close_ends_the_wait_for_a_turn() {
    let store = distant(30);
    let mut tasks = crowd(&store, 3);
    store.advance(ms(35)).await;
    store.client().close().await;
    let waiters = outcomes(&store, tasks.split_off(1)).await;
    assert!(matches!(waiters[..], [Err(Error::Closed), Err(Error::Closed)]), "{waiters:?}");
    assert_eq!(store.elapsed(), ms(35));
    assert!(matches!(outcomes(&store, tasks).await[..], [Ok(1)]), "its commit was sent");
}

#[tokio::test]
async fn outage_is_reported_to_all_within_their_timeout() {
    let store = TestStore::new();
    store.inject(Fault::refused(BackendErrorKind::Unreachable).always());
    for outcome in outcomes(&store, crowd(&store, 20)).await {
        assert!(matches!(outcome, Err(Error::Backend { .. })), "{outcome:?}");
    }
    assert!(store.elapsed() <= ms(5_000), "{:?}", store.elapsed());
}

#[tokio::test]
async fn exhausted_names_the_key_that_conflicted() {
    let store = TestStore::new();
    let value = |key| store.client().versioned::<i64>(key).default(0).max_attempts(1);
    store.inject(Fault::conflict());
    let both = Values::new((value("quiet").optional(), value("busy")));
    let outcome = both.update(|_| Ok::<_, Error>(())).await;
    let Err(Error::Exhausted { key: Some(key), .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(key.as_bytes(), b"busy");
}

#[tokio::test]
async fn value_at_its_last_version_is_named_and_stays() {
    let store = TestStore::new();
    let value = store.client().versioned::<i64>("old").initial_version(MAX_VERSION - 1);
    value.create(&0).await.unwrap();
    Values::new(&value).update(add_ten).await.unwrap();
    let error = Values::new(&value).update(add_ten).await.unwrap_err().to_string();
    assert!(error.contains("old") && error.contains("the last there is"), "{error}");
    assert_eq!(stored(&store, "old").await, Some(10));
}

/// The first transfer changed nothing, so all others began together, and 86 or more of them failed.
#[tokio::test]
async fn single_attempts_take_turns_behind_an_update_without_a_change() {
    let store = distant(2);
    let value = |key: String| store.client().versioned::<i64>(key).default(0).max_attempts(1);
    store.run(value("shop".into()).create(&0)).await.unwrap();
    let transfer = async |user: i64| {
        let both = Values::new((value("shop".into()), value(user.to_string())));
        both.update(|(shop, _)| {
            *shop += user.min(1);
            Ok::<_, Error>(())
        })
        .await
    };
    assert!(store.run(join_all((0..100).map(transfer))).await.iter().all(Result::is_ok));
    assert_eq!(stored(&store, "shop").await, Some(99));
}
