//! Work that is done is not taken for undone, nor the reverse.

#![deny(unused_variables)]

use futures_util::future::LocalBoxFuture;
use tairlock::{
    Client, Error, LossReason, Values, distributed_lock, optimistic_retry, run_once,
    testing::{Fault, TestStore},
};

use crate::{
    DECLINED, Log, Outcome, Runs, assert_unknown, interrupt, jobs::Jobs as _, next_caller, secs,
};

async fn debit(client: &Client) -> Outcome<()> {
    let balance = client.versioned::<i64>("balance").default(0);
    balance
        .update(|balance| {
            *balance -= 30;
            Ok(())
        })
        .await
}

#[distributed_lock(key = "busy", wait = 0, using = client)]
async fn book(client: &Client) -> Outcome<()> {
    Ok(())
}

#[optimistic_retry(key = "missing", using = client)]
async fn change_missing(#[value] value: &mut u32, client: &Client) -> Outcome<()> {
    *value += 1;
    Ok(())
}

#[tokio::test]
async fn failed_call_is_unknown_only_after_a_commit_that_is_not_cleared() {
    type Call = fn(&Client) -> LocalBoxFuture<'_, Outcome<()>>;
    macro_rules! calls {
        ($client:ident: $($call:expr,)*) => {
            [$((stringify!($call), (|$client| Box::pin(async move { $call.await.map(drop) })) as Call)),*]
        };
    }
    let calls = calls! { it:
        book(it),
        change_missing(it),
        it.lock("busy").wait(secs(0)).acquire(),
        it.lock("").try_acquire(),
        it.lock_all(["a", "busy"]).wait(secs(0)).acquire(),
        it.semaphore("busy", 2).wait(secs(0)).acquire(),
        it.inspect(""),
        it.check_health(secs(0)),
        it.versioned::<u32>("text").read(),
        it.versioned::<u32>("text").create(&1),
        it.versioned::<u32>("text").update_option(|_| Outcome::Ok(())),
        it.versioned::<u32>("missing").update(|_| Outcome::Ok(())),
        it.versioned::<u32>("").update(|_| Outcome::Ok(())),
        Values::new(it.versioned::<u32>("text")).read(),
        Values::new(it.versioned::<u32>("missing")).update(|_| Outcome::Ok(())),
        it.fenced::<u32>("busy").get(),
        it.fenced::<u32>("busy").set(&1, 1),
        it.job("busy").wait(secs(0)).run(|_| async { Outcome::Ok(()) }),
    };
    for (name, call) in calls {
        for (commits, clears) in [(false, false), (true, false), (true, true)] {
            let store = TestStore::new();
            let client = &store.client();
            let _busy = store.hold("busy");
            client.versioned("text").create(&"text".to_owned()).await.unwrap();
            let once = client.job("k");
            let failed = once.run(|attempt| async move {
                if commits {
                    debit(client).await.unwrap();
                }
                let failed = call(client).await;
                if clears {
                    attempt.clear_unknown();
                }
                failed
            });
            failed.await.expect_err(name);
            let next = next_caller(&store).await;
            let is_right = matches!(
                (commits && !clears, &next),
                (false, Ok(99)) | (true, Err(Error::OutcomeUnknown { .. }))
            );
            assert!(is_right, "{name}, commits: {commits}, then {next:?}");
        }
    }
}

#[tokio::test]
async fn own_error_after_a_commit_is_unknown() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    async fn redeem(client: Client) -> Outcome {
        debit(&client).await?;
        Err(DECLINED)
    }
    let client = TestStore::new().client();
    let log = Log::start();
    assert!(matches!(redeem(client.clone()).await, Err(Error::NoDefaultClient)));
    log.assert(&["a write of a value has committed; if the body may repeat it, call `clear_unk"]);
    assert_unknown(redeem(client.clone()).await);
    assert_eq!(client.versioned::<i64>("balance").read().await.unwrap().unwrap().value, -30);
}

#[test]
fn any_sequence_of_calls_is_unknown_only_with_a_commit_that_is_not_cleared() {
    use tairlock_sync::{Client, Values, testing::TestStore};

    fn add(number: &mut u32) -> Outcome<()> {
        *number += 1;
        Ok(())
    }
    /// Meets a conflict, and then finds nothing to do.
    fn give_way(store: &TestStore) -> impl FnMut(&mut u32) -> Outcome<()> {
        let mut is_first = true;
        store.inject(Fault::conflict().on("a"));
        move |number| if std::mem::take(&mut is_first) { add(number) } else { Ok(()) }
    }
    type Call = fn(&Client, &TestStore, &str) -> Outcome<()>;
    // Each has what it makes of the mark; `None` leaves it.
    let calls: [(Call, Option<bool>); 14] = [
        (|it, _, _| it.versioned("a").update(add), Some(true)),
        (|it, _, _| it.versioned("a").overwrite(&2).map(drop), Some(true)),
        (|it, _, new| it.versioned(new).create(&2).map(drop), Some(true)),
        (|it, _, _| Values::new(it.versioned("a")).update(add), Some(true)),
        (|it, _, new| it.fenced(new).set(&2, 1).map(drop), Some(true)),
        // The commit of an inner run counts too, because a retry may give that run another key.
        (|it, _, new| it.job(new).run(|_| it.versioned("a").update(add)), Some(true)),
        (|it, _, _| it.versioned::<u32>("a").read().map(drop), None),
        (|it, _, _| it.versioned::<u32>("a").update(|_| Ok(())), None),
        (|it, _, _| it.versioned("a").create(&2).map(drop).or(Ok(())), None),
        (|it, store, _| it.versioned("a").update(give_way(store)), None),
        (|it, store, _| Values::new(it.versioned("a")).update(give_way(store)), None),
        (|it, _, new| it.job(new).run(|_| Ok(())), None),
        (|it, _, _| it.lock_all(["busy"]).try_acquire().map(drop), None),
        (|_, _, _| Ok(()), Some(false)),
    ];
    let pairs = (0..14).flat_map(|first| (0..14).map(move |second| vec![first, second]));
    for steps in pairs.chain((0..14).map(|last| vec![0, 13, last])) {
        let store = TestStore::new();
        let (client, _busy, mut is_unknown) = (store.client(), store.hold("busy"), false);
        client.versioned("a").create(&1).unwrap();
        let once = client.job::<u32>("k");
        let body = |attempt: tairlock::OnceAttempt| {
            for (at, (call, mark)) in steps.iter().map(|it| calls[*it]).enumerate() {
                call(&client, &store, &format!("new:{at}")).unwrap();
                if mark == Some(false) {
                    attempt.clear_unknown();
                }
                is_unknown = mark.unwrap_or(is_unknown);
                assert_eq!(attempt.is_unknown(), is_unknown, "{steps:?}");
            }
            Err(DECLINED)
        };
        store.run(|| once.run(body)).unwrap_err();
        let next = once.run(|_| Ok(7));
        if is_unknown { assert_unknown(next) } else { assert_eq!(next.unwrap(), 7) }
    }
}

#[tokio::test]
async fn exhausted_update_is_unknown_if_its_body_may_not_be_repeated() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    #[optimistic_retry(key = "a", default = 0, max_attempts = attempts, using = client)]
    async fn one(#[value] a: &mut u32, client: Client, attempts: u32) -> Outcome {
        *a += 1;
        Ok(*a)
    }
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    #[optimistic_retry(keys = ["a", "b"], default = 0, max_attempts = attempts, using = client)]
    async fn two(
        #[value] a: &mut u32,
        #[value] b: &mut u32,
        client: Client,
        attempts: u32,
    ) -> Outcome {
        *a += 1;
        Ok(*b)
    }
    for (attempts, values) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
        let store = TestStore::new();
        store.inject(Fault::conflict().on("a").always());
        let failed = match values {
            1 => store.run(one(store.client(), attempts)).await,
            _ => store.run(two(store.client(), attempts)).await,
        };
        assert!(matches!(failed, Err(Error::Exhausted { .. })), "{failed:?}");
        match attempts {
            1 => assert_unknown(next_caller(&store).await),
            _ => assert_eq!(next_caller(&store).await.unwrap(), 99),
        }
    }
}

#[tokio::test]
async fn body_withdraws_its_own_mark_but_not_that_of_an_earlier_run() {
    for is_rerun in [false, true] {
        let store = TestStore::new();
        let once = store.client().job("k").rerun_unknown(true);
        if is_rerun {
            interrupt(&once).await;
        }
        let declined = once.run(|attempt| async move {
            attempt.mark_unknown();
            attempt.clear_unknown();
            Err(DECLINED)
        });
        assert!(declined.await.is_err());
        assert_eq!(next_caller(&store).await.ok(), (!is_rerun).then_some(99));
    }
}

#[tokio::test]
async fn skipped_body_is_not_stored_but_its_callers_success_is() {
    #[run_once(key = "settle:{day}", keep = "24h", on_error = retry, using = client)]
    #[distributed_lock(key = "busy", on_busy = skip, using = client)]
    async fn settle(client: Client, day: u32, runs: Runs) -> Outcome<Option<u32>> {
        Ok(Some(runs.add()))
    }
    #[distributed_lock(key = "busy", on_busy = skip, using = client, or_else = |error| panic!("{error}"))]
    async fn refresh(client: &Client) {}
    #[distributed_lock(key = "outer:{id}", using = client)]
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    async fn pay(client: Client, id: u32, runs: Runs) -> Outcome {
        assert_eq!(settle(client.clone(), 2, runs).await?, None);
        refresh(&client).await;
        Ok(7)
    }
    let (store, runs) = (TestStore::new(), Runs::default());
    let (client, busy) = (store.client(), store.hold("busy"));
    assert_eq!(pay(client.clone(), 1, runs.clone()).await.unwrap(), 7);
    drop(busy);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
    for _ in 0..2 {
        assert_eq!(settle(client.clone(), 2, runs.clone()).await.unwrap(), Some(1));
    }
}

#[tokio::test]
async fn result_of_or_else_is_not_stored() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = store.client())]
    #[optimistic_retry(key = "missing", or_else = |_| Ok(0), using = store.client())]
    async fn not_found(#[value] value: &mut u32, store: TestStore) -> Outcome {
        Ok(*value)
    }
    #[run_once(
        key = "k",
        keep = "24h",
        on_error = retry,
        or_else = |_| Err(503),
        using = store.client()
    )]
    #[distributed_lock(key = "inner", or_else = |_| Ok(0), using = store.client())]
    async fn killed(store: TestStore) -> Result<u32, u16> {
        store.lose("inner", LossReason::Expired);
        std::future::pending().await
    }
    let store = TestStore::new();
    assert_eq!(not_found(store.clone()).await.unwrap(), 0);
    assert_eq!([killed(store.clone()).await, killed(store.clone()).await], [Ok(0), Err(503)]);
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn call_that_outlives_the_body_leaves_the_outcome_unknown() {
    #[distributed_lock(key = "card", on_cancel = finish)]
    async fn charge(begin: tokio::sync::oneshot::Sender<()>) -> Outcome {
        begin.send(()).unwrap();
        std::future::pending().await
    }

    #[run_once(key = "k", keep = "24h", on_error = retry)]
    async fn gives_up() -> Outcome {
        let (begin, begun) = tokio::sync::oneshot::channel();
        tokio::select! {
            charged = charge(begin) => charged,
            _ = begun => Err(DECLINED),
        }
    }

    let store = TestStore::new();
    assert!(matches!(store.run(gives_up()).await, Err(Error::NoDefaultClient)));
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn unknown_outcome_and_other_work_are_not_skipped() {
    #[run_once(
        key = "k",
        keep = "24h",
        on_error = retry,
        on_busy = skip,
        fingerprint = "{cents}",
        using = client
    )]
    async fn pay(client: Client, cents: u32) -> Outcome<Option<u32>> {
        Ok(Some(cents))
    }
    let store = TestStore::new();
    let client = store.client();
    let once = client.job("k").fingerprint("30");
    interrupt(&once).await;
    assert_unknown(pay(client.clone(), 30).await);
    assert_unknown(once.try_run(|_| async { Ok(7) }).await);
    assert!(matches!(pay(client.clone(), 31).await, Err(Error::FingerprintMismatch { .. })));
}
