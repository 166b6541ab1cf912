//! A reconciliation settles only the run that its caller has examined.

use tairlock::{
    Error, LossReason, Once, OnceRun, Operation,
    testing::{Fault, TestStore},
};

use crate::{
    DECLINED, Outcome, RECORD, assert_unknown, interrupt, jobs::Jobs as _, ms, next_caller, run_of,
    secs,
};

#[tokio::test]
async fn second_reconciler_leaves_the_retry_alone() {
    let store = TestStore::new();
    let once = store.client().job::<u32>("k");
    // Records of release 0.1.2 differ in nothing but their ids.
    let record = store.client().versioned::<()>(RECORD).text();
    record.create(&"begun 01\n".to_owned()).await.unwrap();
    let first = run_of(&once).await;
    assert!(once.forget_run(&first).await.unwrap());
    record.create(&"begun 02\n".to_owned()).await.unwrap();
    assert!(
        !once.forget_run(&first).await.unwrap() && !once.resolve_run(&first, &1).await.unwrap()
    );
    assert_unknown(once.forget_run(&OnceRun::default()).await);
    assert_unknown(next_caller(&store).await);

    let second = run_of(&once).await;
    assert_eq!(second.id().as_deref(), Some("0000000000000002"));
    assert!(once.resolve_run(&second, &2).await.unwrap());
    assert!(!once.forget_run(&second).await.unwrap());
    assert_eq!(next_caller(&store).await.unwrap(), 2);
}

#[tokio::test]
async fn run_in_progress_is_refused() {
    for form in 0..4 {
        let store = TestStore::new();
        let client = store.client();
        let operator = store.machine("operator").once::<u32>("k");
        store.inject(Fault::slow(ms(500)).on("bank").during(Operation::Read));
        tokio::spawn(async move {
            let body = async |attempt: tairlock::OnceAttempt| {
                attempt.mark_unknown();
                client.versioned::<u32>("bank").read().await.and(Outcome::<u32>::Err(DECLINED))
            };
            client.job("k").run(body).await
        });
        store.advance(ms(100)).await;
        let running = run_of(&operator).await;
        if form >= 2 {
            store.advance(secs(1)).await;
        }
        assert_unknown(match form % 2 {
            0 => store.run(operator.forget_run(&running)).await,
            _ => store.run(operator.resolve_run(&running, &1)).await,
        });
        assert_unknown(next_caller(&store).await);
    }
}

#[tokio::test]
async fn rerun_that_ends_during_the_wait_is_left_alone() {
    let store = TestStore::new();
    let (once, operator) =
        (store.client().job::<u32>("k"), store.machine("operator").once::<u32>("k"));
    interrupt(&once).await;
    let first = run_of(&operator).await;
    store.inject(Fault::command_lost().from_machine("operator").during(Operation::Acquire));
    let forgotten = tokio::spawn(async move { operator.forget_run(&first).await });
    store.advance(ms(100)).await;
    interrupt(&once.rerun_unknown(true)).await;
    store.advance(secs(3)).await;
    assert!(!forgotten.await.unwrap().unwrap());
    assert_unknown(next_caller(&store).await);
}

/// The run has lost its lock, and records its end between the reconciler's read and its write.
#[tokio::test]
async fn reconciler_that_a_late_end_overtakes_is_refused() {
    for resolves in [false, true] {
        let store = TestStore::new();
        let client = store.client();
        let operator = store.machine("operator").once::<u32>("k");
        store.inject(Fault::slow(ms(200)).on("bank").during(Operation::Read));
        let running = tokio::spawn(async move {
            let body = async |_| client.versioned::<u32>("bank").read().await.and(Outcome::Ok(7));
            client.job("k").run(body).await
        });
        store.advance(ms(100)).await;
        store.lose("k", LossReason::KeyMissing);
        let run = run_of(&operator).await;
        store.inject(Fault::slow(ms(300)).from_machine("operator").during(Operation::Read));
        let settled = match resolves {
            true => store.run(operator.resolve_run(&run, &1)).await,
            false => store.run(operator.forget_run(&run)).await,
        };
        assert!(settled.as_ref().is_err_and(Error::is_busy), "{settled:?}");
        assert_eq!((running.await.unwrap().unwrap(), next_caller(&store).await.unwrap()), (7, 7));
    }
}

/// Generic code failed with E0277, because these futures held an `Option<&T>`.
#[tokio::test]
async fn forgetting_is_send_for_any_result() {
    fn forget<T>(once: &Once<T>, run: &OnceRun) -> impl Future<Output = Outcome<[bool; 2]>> + Send {
        let named = once.forget_run(run);
        let any = once.forget();
        async { Ok([named.await?, any.await?]) }
    }
    let store = TestStore::new();
    let once = store.client().job::<u32>("k");
    interrupt(&once).await;
    assert_eq!(forget(&once, &run_of(&once).await).await.unwrap(), [true, false]);
}
