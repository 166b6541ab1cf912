//! A lock lasts as long as the work that began under it, and no run without a caller lasts for ever.

#![allow(clippy::disallowed_methods, reason = "sleeps are on a virtual clock")]

use std::{future::pending, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tairlock::{
    Client, LockGuard, LossReason, ReleaseOutcome, distributed_lock, run_once,
    testing::{Fault, TestStore},
};
use tokio::{
    spawn,
    time::{Instant, sleep, timeout},
};

use crate::{Log, Outcome, Runs, assert_unknown, jobs::Jobs as _, ms, secs};

const WORK: Duration = secs(20);
const FIVE_MINUTES: Duration = secs(300);
const ETERNITY: Duration = secs(100_000);

type Call = BoxFuture<'static, Outcome>;

async fn work(time: Duration, ends: Runs) -> Outcome {
    sleep(time).await;
    Ok(ends.add())
}

#[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
async fn plain(client: Client, time: Duration, ends: Runs) -> Outcome {
    work(time, ends).await
}

#[run_once(key = "k", keep = "24h", on_error = retry, on_cancel = finish, using = client)]
async fn stated(client: Client, time: Duration, ends: Runs) -> Outcome {
    work(time, ends).await
}

#[distributed_lock(key = "own", when = is_locked, using = client)]
#[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
async fn stacked(client: Client, is_locked: bool, time: Duration, ends: Runs) -> Outcome {
    work(time, ends).await
}

#[distributed_lock(key = "own", on_cancel = finish, using = client)]
async fn finishing(client: Client, time: Duration, ends: Runs) -> Outcome {
    work(time, ends).await
}

/// Its body gives up a second run, which must keep the locks beyond this one.
#[run_once(key = "first", keep = "24h", on_error = retry, using = client)]
async fn nested(client: Client, time: Duration, ends: Runs) -> Outcome {
    timeout(secs(3), plain(client, time, ends)).await.unwrap_or(Ok(0))
}

#[derive(Clone)]
struct Service(Client);

impl Service {
    #[run_once(key = "k", keep = "24h", on_error = retry, on_cancel = finish_on_clone, using = self.0)]
    async fn method(&self, time: Duration, ends: Runs) -> Outcome {
        work(time, ends).await
    }
}

type Inner = fn(Client, Duration, Runs) -> Call;

/// The calls that outlive their callers, and whether they have a time limit.
const INNER: [(&str, Inner, bool); 7] = [
    ("default", |c, t, e| plain(c, t, e).boxed(), true),
    ("stated", |c, t, e| stated(c, t, e).boxed(), false),
    ("below a lock", |c, t, e| stacked(c, true, t, e).boxed(), true),
    ("below a lock that is not taken", |c, t, e| stacked(c, false, t, e).boxed(), true),
    ("lock", |c, t, e| finishing(c, t, e).boxed(), false),
    ("nested", |c, t, e| nested(c, t, e).boxed(), true),
    ("method", |c, t, e| async move { Service(c).method(t, e).await }.boxed(), true),
];

#[distributed_lock(key = "account", using = client)]
async fn locked(client: Client, call: Call) -> Outcome {
    call.await
}

#[distributed_lock(keys = ["a", "account"], using = client)]
async fn of_two(client: Client, call: Call) -> Outcome {
    call.await
}

#[distributed_lock(key = "account", reentrant = true, on_cancel = finish, using = client)]
async fn sharing(client: Client, call: Call) -> Outcome {
    call.await
}

#[distributed_lock(key = "second", when = is_locked, using = client)]
async fn second(client: Client, is_locked: bool, call: Call) -> Outcome {
    call.await
}

async fn guarded(client: Client, call: Call) -> Outcome {
    let _guard = client.lock("account").acquire().await?;
    call.await
}

async fn released(client: Client, call: Call) -> Outcome {
    let guards = client.lock_all(["a", "account"]).acquire().await?;
    let result = call.await;
    _ = guards.release().await?;
    result
}

type Outer = fn(Client, Call) -> Call;

/// The ways to hold the lock `account` around a call.
const OUTER: [(&str, Outer); 7] = [
    ("function", |c, call| locked(c, call).boxed()),
    ("two keys", |c, call| of_two(c, call).boxed()),
    ("a second lock", |c, call| locked(c.clone(), second(c, true, call).boxed()).boxed()),
    ("one not taken", |c, call| locked(c.clone(), second(c, false, call).boxed()).boxed()),
    ("reentrant", |c, call| locked(c.clone(), sharing(c, call).boxed()).boxed()),
    ("guard", |c, call| guarded(c, call).boxed()),
    ("released guards", |c, call| released(c, call).boxed()),
];

fn impatient(call: Call) -> Call {
    async { timeout(secs(1), call).await.unwrap_or(Ok(0)) }.boxed()
}

/// Returns the time that another machine waits for the lock.
async fn wait_for_account(store: &TestStore) -> Duration {
    let began = Instant::now();
    let guard = store.machine("rival").lock("account").wait(ETERNITY).acquire().await.unwrap();
    _ = guard.release().await;
    began.elapsed()
}

async fn next_run(store: &TestStore) -> Outcome {
    store.machine("next").job("k").run(|_| async { Ok(99) }).await
}

#[tokio::test(start_paused = true)]
async fn next_holder_waits_for_the_work_of_a_cancelled_caller() {
    for ((outer, hold), (inner, call, _)) in
        OUTER.iter().flat_map(|it| INNER.map(|call| (it, call)))
    {
        for (is_around, fault) in
            [false, true].into_iter().flat_map(|it| (0..4).map(move |n| (it, n)))
        {
            let case = format!(
                "{inner} under {outer}, timeout around the lock: {is_around}, fault {fault}"
            );
            let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
            let call = call(store.client(), WORK, ends.clone());
            let caller = spawn(match is_around {
                true => impatient(hold(store.client(), call)),
                false => hold(store.client(), impatient(call)),
            });
            sleep(ms(999)).await;
            // The second event meets the hang-up.
            if fault > 0 {
                store.inject(Fault::reply_lost().after(fault - 1));
            }
            assert!(caller.await.unwrap().is_ok(), "{case}");
            let waited = wait_for_account(&store).await;
            assert!(ends.count() == 1 && waited < WORK + secs(2), "{case}: {waited:?}");
            sleep(secs(15)).await;
            store.assert_all_released();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hung_run_ends_after_five_minutes_unless_it_states_finish() {
    for ((outer, hold), (inner, call, is_limited)) in
        [OUTER[0], OUTER[5]].iter().flat_map(|it| INNER.map(|call| (it, call)))
    {
        let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
        let call = call(store.client(), FIVE_MINUTES * 2, ends.clone());
        _ = spawn(impatient(hold(store.client(), call))).await;
        let waited = wait_for_account(&store).await;
        // The lock lingers for 2 s behind work that was cut off.
        let least = if is_limited { FIVE_MINUTES + secs(2) } else { FIVE_MINUTES * 2 - secs(1) };
        assert!((least..least + secs(4)).contains(&waited), "{inner} under {outer}: {waited:?}");
        assert_eq!(ends.count(), u32::from(!is_limited), "{inner} under {outer}");
        if is_limited {
            assert_unknown(next_run(&store).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn max_hold_and_on_cancel_replace_the_limit_and_reruns_do_not() {
    #[run_once(key = "k", keep = "24h", on_error = retry, max_hold = "20m", using = client)]
    async fn long(client: Client) -> Outcome {
        pending().await
    }
    #[run_once(key = "k", keep = "24h", rerun_unknown = true, using = client)]
    async fn repeatable(client: Client) -> Outcome {
        pending().await
    }
    #[run_once(key = "k", keep = "24h", on_error = retry, rerun_unknown_after = "1m", using = client)]
    async fn repeatable_later(client: Client) -> Outcome {
        pending().await
    }
    #[run_once(key = "k", keep = "24h", rerun_unknown = true, on_cancel = drop, using = client)]
    async fn dropped(client: Client) -> Outcome {
        pending().await
    }
    #[run_once(key = "k", keep = "24h", on_error = retry, max_hold = "1m", using = client)]
    async fn restless(client: Client) -> Outcome {
        loop {
            sleep(secs(7)).await;
        }
    }
    type Hung = fn(Client) -> Call;
    let runs: [(Hung, u64); 5] = [
        (|it| long(it).boxed(), 1_201),
        (|it| repeatable(it).boxed(), 302),
        (|it| repeatable_later(it).boxed(), 302),
        (|it| dropped(it).boxed(), 2),
        (|it| restless(it).boxed(), 61),
    ];
    for (run, seconds) in runs {
        let store = TestStore::with_tokio_time();
        _ = spawn(impatient(locked(store.client(), run(store.client())).boxed())).await;
        assert_eq!(wait_for_account(&store).await.as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn five_minutes_count_from_the_last_step_of_a_run() {
    async fn steps(step: Duration) -> Outcome {
        for _ in 0..4 {
            sleep(step).await;
        }
        pending().await
    }
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    async fn stepping(client: Client, step: Duration) -> Outcome {
        steps(step).await
    }
    for step in [10, 100, 150, 299] {
        let store = TestStore::with_tokio_time();
        let run = stepping(store.client(), secs(step)).boxed();
        _ = spawn(impatient(locked(store.client(), run).boxed())).await;
        assert_eq!(wait_for_account(&store).await.as_secs(), 4 * step + 301, "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_default_run_stops_when_the_lock_of_a_function_is_lost() {
    for (hold, call, ends_after_loss) in [(0, 0, 0), (0, 1, 1), (0, 3, 0), (3, 0, 0), (5, 0, 1)] {
        for has_caller in [false, true] {
            let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
            let whole =
                OUTER[hold].1(store.client(), INNER[call].1(store.client(), WORK, ends.clone()));
            spawn(if has_caller { whole } else { impatient(whole) });
            sleep(secs(5)).await;
            store.lose("account", LossReason::Expired);
            sleep(WORK).await;
            assert_eq!(ends.count(), ends_after_loss, "{hold} {call} {has_caller}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unrelated_locks_do_not_wait_for_an_orphan() {
    let store = TestStore::with_tokio_time();
    let client = store.client();
    let of_other_task = client.lock("other").acquire().await.unwrap();
    let caller = spawn(async move {
        let older = client.lock("older").acquire().await.unwrap();
        let beside = locked(client.clone(), work(secs(2), Runs::default()).boxed());
        _ = tokio::join!(beside, impatient(plain(client.clone(), WORK, Runs::default()).boxed()));
        let newer = client.lock("newer").acquire().await.unwrap();
        (older.release().await.unwrap(), newer.release().await.unwrap())
    });
    assert_eq!(caller.await.unwrap(), (ReleaseOutcome::StillHeld, ReleaseOutcome::Released));
    assert_eq!(of_other_task.release().await.unwrap(), ReleaseOutcome::Released);
    store.assert_released("account");
    store.assert_held("older");
    sleep(WORK).await;
    store.assert_all_released();
}

#[tokio::test(start_paused = true)]
async fn orphan_does_not_keep_the_guard_for_which_it_waits() {
    #[run_once(key = "k", keep = "24h", on_error = unknown, using = client)]
    async fn pay(client: Client, delay: Duration) -> Outcome {
        sleep(delay).await;
        locked(client, async { Ok(7) }.boxed()).await
    }
    for delay in [0, 5] {
        let store = TestStore::with_tokio_time();
        let sibling = guarded(store.client(), work(secs(2), Runs::default()).boxed());
        _ = tokio::join!(sibling, impatient(pay(store.client(), secs(delay)).boxed()));
        sleep(secs(delay + 1)).await;
        assert_eq!(next_run(&store).await.unwrap(), 7, "{delay}");
    }
}

#[tokio::test(start_paused = true)]
async fn orphan_that_waits_for_a_second_permit_keeps_the_first() {
    let store = TestStore::with_tokio_time();
    let partner = |machine| store.machine(machine).semaphore("partner", 2);
    let (first, other) = (partner("test").acquire().await, partner("b"));
    // A guard of this task would pass to the orphan too.
    let other = spawn(async move { other.acquire().await }).await.unwrap().unwrap();
    let second = partner("test").wait(WORK);
    let body = async move {
        second.acquire().await.map(drop).map(|()| work(WORK, Runs::default()))?.await
    };
    _ = impatient(around(store.client(), "k", body.boxed()).boxed()).await;
    drop(first);
    sleep(secs(5)).await;
    spawn(async move { drop(other) }).await.unwrap();
    let _third = partner("c").acquire().await.unwrap();
    assert!(partner("d").acquire().await.is_err_and(|error| error.is_busy()));
}

#[tokio::test(start_paused = true)]
async fn guard_keeps_its_orphan_when_both_are_spawned_in_the_middle_of_the_call() {
    let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
    let run = impatient(plain(store.client(), WORK, ends.clone()).boxed());
    let mut caller = guarded(store.client(), run).boxed();
    timeout(ms(500), &mut caller).await.unwrap_err();
    _ = spawn(caller).await;
    wait_for_account(&store).await;
    assert_eq!(ends.count(), 1);
}

/// Each timer of `lost` wakes the run, and the stream then wakes it once more.
#[tokio::test(start_paused = true)]
async fn hung_run_ends_although_it_watches_a_lease_in_a_stream() {
    let store = TestStore::with_tokio_time();
    let guard = store.client().lock("watched").acquire().await.unwrap();
    let watch = async move { FuturesUnordered::from_iter([guard.lost()]).next().await };
    let run = around(store.client(), "k", watch.map(|_| Ok(0)).boxed());
    _ = spawn(impatient(locked(store.client(), run.boxed()).boxed())).await;
    assert_eq!(wait_for_account(&store).await.as_secs(), 302);
}

#[run_once(key = key, keep = "24h", on_error = retry, using = client)]
async fn around(client: Client, key: &'static str, body: Call) -> Outcome {
    body.await
}

/// A job holds `account` for 3 s. Its task begins a hung run meanwhile, but not under that guard.
#[tokio::test(start_paused = true)]
async fn guard_inside_a_call_is_not_kept_by_a_hung_run_beside_it() {
    type Job = fn(Client, Call) -> Call;
    let jobs: [(&str, Job); 4] = [
        ("run", |c, work| around(c.clone(), "job", guarded(c, work).boxed()).boxed()),
        ("orphan", |c, work| impatient(around(c.clone(), "job", guarded(c, work).boxed()).boxed())),
        ("argument", |c, work| {
            async {
                let guard = c.lock("account").acquire().await?;
                impatient(around(c, "job", work.inspect(|_| drop(guard)).boxed()).boxed()).await
            }
            .boxed()
        }),
        ("cancelled term", |c, _| {
            async move {
                let election = c.election("leader");
                let lead = election.run_while_leader(|_| guarded(c.clone(), pending().boxed()));
                timeout(secs(3), lead).await.map_or(Ok(0), |it| it?)
            }
            .boxed()
        }),
    ];
    for (name, job) in jobs {
        let store = TestStore::with_tokio_time();
        let job = job(store.client(), work(secs(3), Runs::default()).boxed());
        let hung = sleep(ms(500))
            .then(|()| impatient(plain(store.client(), ETERNITY, Runs::default()).boxed()));
        _ = tokio::join!(job, hung);
        assert!(wait_for_account(&store).await < secs(2), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn guard_does_not_cover_a_run_that_began_while_it_was_queued() {
    let store = TestStore::with_tokio_time();
    let elsewhere = store.hold("account");
    let hung = impatient(plain(store.client(), ETERNITY, Runs::default()).boxed());
    _ = tokio::join!(
        guarded(store.client(), async { Ok(0) }.boxed()),
        hung.map(|_| drop(elsewhere))
    );
    assert!(wait_for_account(&store).await < secs(1));
}

#[tokio::test(start_paused = true)]
async fn guard_that_enters_or_leaves_a_call_keeps_its_earlier_orphan() {
    #[distributed_lock(key = "own", on_cancel = finish, using = client)]
    async fn begin(client: Client, run: Call) -> Result<LockGuard, tairlock::Error> {
        let guard = client.lock("account").acquire().await?;
        _ = impatient(run).await;
        Ok(guard)
    }
    for is_handed_on in [false, true] {
        let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
        let run = plain(store.client(), WORK, ends.clone()).boxed();
        let guard = begin(store.client(), run).await.unwrap();
        let end = async { Ok(0) }.inspect(|_| drop(guard)).boxed();
        if is_handed_on { around(store.client(), "job", end).await } else { end.await }.unwrap();
        wait_for_account(&store).await;
        assert_eq!(ends.count(), 1, "{is_handed_on}");
    }
}

#[tokio::test(start_paused = true)]
async fn guard_keeps_its_orphan_when_its_own_function_moves() {
    for hang_up in [ms(500), secs(2)] {
        let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
        let run = impatient(plain(store.client(), WORK, ends.clone()).boxed());
        let body = guarded(store.client(), run.then(|_| work(secs(2), Runs::default())).boxed());
        #[distributed_lock(key = "own", on_cancel = finish, using = client)]
        async fn moving(client: Client, body: Call) -> Outcome {
            body.await
        }
        _ = spawn(timeout(hang_up, moving(store.client(), body.boxed()))).await;
        wait_for_account(&store).await;
        assert_eq!(ends.count(), 1, "{hang_up:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_downgrade_nor_close_takes_the_lock_from_an_orphan() {
    let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
    let client = store.client();
    let writer = client.rw_lock("account").write().await.unwrap();
    _ = impatient(stated(client.clone(), WORK, ends.clone()).boxed()).await;
    drop(writer.downgrade().await.unwrap());
    client.close().await;
    let reader = store.machine("rival").rw_lock("account").wait(ETERNITY).read().await;
    assert!(reader.is_ok() && ends.count() == 1);
}

#[tokio::test(start_paused = true)]
async fn orphan_finds_the_lock_of_its_caller() {
    #[run_once(key = "k", keep = "24h", on_error = retry, using = client)]
    async fn reentering(client: Client) -> Outcome {
        sleep(secs(5)).await;
        sharing(client, async { Ok(7) }.boxed()).await
    }
    let store = TestStore::with_tokio_time();
    _ = impatient(locked(store.client(), reentering(store.client()).boxed()).boxed()).await;
    sleep(secs(5)).await;
    assert_eq!(next_run(&store).await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_an_orphan_and_its_locks() {
    let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
    let client = store.client();
    _ = impatient(
        locked(client.clone(), plain(client.clone(), WORK, ends.clone()).boxed()).boxed(),
    )
    .await;
    assert!(client.shutdown(WORK * 2).await);
    assert_eq!(next_run(&store).await.unwrap(), 1);
    store.assert_all_released();
}

#[tokio::test(start_paused = true)]
async fn cancelled_function_is_named_once_a_minute() {
    #[distributed_lock(key = "account", using = client)]
    async fn change_plan(client: Client) -> Outcome {
        pending().await
    }
    let (store, log) = (TestStore::with_tokio_time(), Log::start());
    for _ in 0..3 {
        _ = timeout(secs(1), change_plan(store.client())).await;
        sleep(secs(3)).await;
    }
    log.assert(&[
        "`on_cancel = finish`, or with `on_cancel = drop` if that is harmless name=\"change_plan\"",
    ]);
    sleep(secs(60)).await;
    _ = timeout(secs(3), change_plan(store.client())).await;
    log.assert(&["change_plan"]);
}

#[tokio::test(start_paused = true)]
async fn loss_of_any_enclosing_lock_ends_the_work_and_the_locks_inside_linger() {
    #[distributed_lock(key = key, using = client)]
    async fn locked(client: Client, key: &str, body: Call) -> Outcome {
        body.await
    }
    let forms = |lost| [(lost, false, false), (lost, true, false), (lost, true, true)];
    for (lost, is_run, hangs_up) in ["a", "b", "c"].into_iter().flat_map(forms) {
        let (store, ends) = (TestStore::with_tokio_time(), Runs::default());
        let (client, counted) = (store.client(), ends.clone());
        let guarded = async move {
            let _guard = client.lock("guard").acquire().await?;
            if is_run { plain(client, WORK, counted).await } else { work(WORK, counted).await }
        };
        let wrap = |body, key| locked(store.client(), key, body).boxed();
        let caller = spawn(["c", "b", "a"].into_iter().fold(guarded.boxed(), wrap));
        sleep(secs(1)).await;
        if hangs_up {
            caller.abort();
            sleep(secs(5)).await;
        }
        store.lose(lost, LossReason::Expired);
        sleep(secs(1)).await;
        store.assert_held("guard");
        sleep(secs(2)).await;
        store.assert_all_released();
        sleep(WORK).await;
        assert_eq!(ends.count(), 0, "{lost}, {is_run}, {hangs_up}");
    }
}
