//! Conflicts that `#[optimistic_retry]` without a key retries inside a run.
//!
//! They once counted as failed calls, and blocked declined orders that had returned their items.

use tairlock::{
    Client, optimistic_retry,
    testing::{TestStore, with_default},
};
use tokio::task::yield_now;

use crate::{DECLINED, Log, Outcome, Runs, assert_unknown, jobs::Jobs as _, next_caller};

/// What happens beside the conflict of the first attempt.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Beside {
    Nothing,
    SiblingCommits,
    SiblingConflicts,
    AttemptCommits,
    AttemptIgnoresAnError,
    AttemptsRunOut,
}

async fn conflict(client: &Client) -> Outcome<u64> {
    client.versioned("missing").compare_and_set(&0, 1).await
}

#[optimistic_retry(max_attempts = 2)]
async fn take(client: &Client, attempts: &Runs, beside: Beside) -> Outcome<u64> {
    if attempts.add() > 1 && beside != Beside::AttemptsRunOut {
        return Ok(0);
    }
    match beside {
        Beside::AttemptCommits => _ = client.versioned("half").overwrite(&1).await?,
        Beside::AttemptIgnoresAnError => _ = client.inspect("").await,
        _ => yield_now().await,
    }
    conflict(client).await
}

/// Retries once more, for a conflict that no call in the run has reported.
#[optimistic_retry]
async fn take_nested(client: &Client, attempts: &Runs, beside: Beside) -> Outcome<u64> {
    let taken = take(client, attempts, beside).await?;
    let key = tairlock::Key::new("row")?;
    let moved = tairlock::Error::Conflict { key, expected: None, found: None };
    if attempts.count() == 2 { Err(moved) } else { Ok(taken) }
}

#[tokio::test]
async fn only_the_retried_conflict_is_withdrawn() {
    use Beside::*;
    let cases = [
        Nothing,
        SiblingCommits,
        SiblingConflicts,
        AttemptCommits,
        AttemptIgnoresAnError,
        AttemptsRunOut,
    ];
    for beside in cases {
        let (store, log, attempts) = (TestStore::new(), Log::start(), Runs::default());
        let client = &store.client();
        let once = store.client().job::<u32>("k");
        let sibling = async {
            match beside {
                SiblingCommits => client.versioned("other").overwrite(&1).await,
                SiblingConflicts => conflict(client).await,
                _ => Ok(0),
            }
        };
        let declined = once.run(async |attempt| {
            _ = tokio::join!(take_nested(client, &attempts, beside), sibling);
            client.versioned("stock").overwrite(&1).await?;
            attempt.clear_unknown();
            Err(DECLINED)
        });
        store.run(with_default(store.client(), declined)).await.unwrap_err();
        if matches!(beside, Nothing | SiblingCommits) {
            assert_eq!(next_caller(&store).await.unwrap(), 99, "{beside:?}");
        } else {
            assert_unknown(next_caller(&store).await.map(|_| beside));
        }
        if beside == SiblingConflicts {
            log.assert(&["key=k reason=\"a write of a value has committed, and a call"]);
        }
    }
}

#[test]
fn blocking_conflict_counts_only_if_it_is_not_retried() {
    use tairlock_sync::{Client, optimistic_retry, testing::TestStore};

    #[optimistic_retry]
    fn take(client: &Client, attempts: &Runs) -> Outcome<u64> {
        let stock = client.versioned("stock");
        if attempts.add() == 1 { stock.compare_and_set(&0, 1) } else { stock.create(&0) }
    }
    let client = TestStore::new().client();
    let seen = client.job("k").run(|attempt| {
        take(&client, &Runs::default())?;
        attempt.clear_unknown();
        let after_retry = attempt.is_unknown();
        client.versioned("stock").create(&0).unwrap_err();
        Outcome::Ok((after_retry, attempt.is_unknown()))
    });
    assert_eq!(seen.unwrap(), (false, true));
}
