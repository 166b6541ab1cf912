//! A record that an operator forgets while a run has lost its lease, and has yet to record its end.

use tairlock::{
    LossReason,
    testing::{Fault, TestStore},
};

use crate::{DECLINED, Log, Outcome, interrupt, jobs::Jobs as _, next_caller, run_of, secs};

/// The result of the rerun's body, and what the next caller gets.
const ENDS: [(Outcome, u32); 2] = [(Ok(7), 7), (Err(DECLINED), 99)];

async fn forget(store: &TestStore) {
    let once = store.machine("operator").once::<u32>("k");
    assert!(once.forget_run(&run_of(&once).await).await.unwrap());
}

/// The undo stored the earlier run's record again, so the next caller got `OutcomeUnknown`.
#[tokio::test]
async fn rerun_that_ends_after_forget_stores_only_a_result() {
    for (result, next) in ENDS {
        let store = TestStore::new();
        let once = store.client().job("k").rerun_unknown(true);
        store.run(interrupt(&once)).await;
        let ran = store.run(once.run(|_| async {
            store.lose("k", LossReason::KeyMissing);
            forget(&store).await;
            result.clone()
        }));
        assert_eq!(ran.await.ok(), result.ok());
        assert_eq!(next_caller(&store).await.unwrap(), next);
    }
}

#[tokio::test]
async fn background_write_after_forget_stores_only_a_result() {
    for (result, next) in ENDS {
        let store = TestStore::new();
        let once = store.machine("cut-off").job("k").rerun_unknown(true);
        store.run(interrupt(&once)).await;
        let ran = store.run(once.run(|_| async {
            store.inject(Fault::outage().from_machine("cut-off"));
            result.clone()
        }));
        assert_eq!(ran.await.ok(), result.ok());
        store.advance(secs(60)).await;
        store.run(forget(&store)).await;
        store.heal();
        store.advance(secs(2)).await;
        assert_eq!(next_caller(&store).await.unwrap(), next);
    }
}

/// The log said that later callers are refused, although no record was left to refuse them.
#[tokio::test]
async fn unknown_end_after_forget_is_logged_as_unrecorded() {
    for (is_forgotten, text) in [(false, "later callers are refused"), (true, "no record shows")] {
        let (store, log) = (&TestStore::new(), Log::start());
        let once = store.client().job::<u32>("k");
        let ran = store.run(once.run(|attempt| async move {
            if is_forgotten {
                store.lose("k", LossReason::KeyMissing);
                forget(store).await;
            }
            attempt.mark_unknown();
            Outcome::Err(DECLINED)
        }));
        ran.await.unwrap_err();
        log.assert(&["lost", text][usize::from(!is_forgotten)..]);
        assert_eq!(next_caller(store).await.is_ok(), is_forgotten);
    }
}
