//! Without any option, a client waits for the replicas, and pauses while one is missing.

use std::{fmt::Debug, time::Duration};

use tairlock_core::{Key, op::Op};

use super::api::{
    Client, ClientBuilder, Confirm, Error, Lock, LossReason, OnceStatus, Operation, Values,
    WaitMode, distributed_lock, run_once,
    testing::{Fault, TestStore},
};
use crate::{
    options::{BY_ONE, confirmed_ttl, ttl},
    secs,
};

const NONE: Confirm = Confirm::none();
const SHORT: Duration = secs(10);
const GROWN: Duration = secs(130);
/// The time between two renewals of a lease with the default TTL.
const RENEWAL: Duration = Duration::from_millis(3_333);

type ClientOptions = fn(ClientBuilder) -> ClientBuilder;
type LockOptions = fn(Lock) -> Lock;

fn replicated() -> TestStore {
    let store = TestStore::new();
    store.replicate();
    store
}

const fn add_one(n: &mut i64) -> Result<i64, Error> {
    *n += 1;
    Ok(*n)
}

/// Asserts that `result` is an error that names the missing replica, the way out, and `detail`.
#[track_caller]
fn assert_explained<T: Debug>(result: Result<T, Error>, detail: &str) {
    let text = result.unwrap_err().to_string();
    for part in ["the replica replica-1:6379 is missing", "`Confirm::none()`", detail] {
        assert!(text.contains(part), "{part:?} is not in: {text}");
    }
}

functions! {
    fn stored(store: &TestStore) -> Option<i64> {
        call!(store.client().versioned::<i64>("n").read()).unwrap().map(|it| it.value)
    }

    #[run_once(key = "run", keep = "24h", on_error = retry, using = client)]
    fn pay(client: Client, receipt: u32) -> Result<u32, Error> {
        Ok(receipt)
    }

    /// Ends after its client has missed the replica.
    #[run_once(key = "run", keep = "24h", on_error = retry, using = store.client())]
    fn pay_into_a_pause(store: TestStore) -> Result<u32, Error> {
        store.set_replicas(0);
        assert!(call!(store.client().lock("other").try_acquire()).is_err());
        Ok(7)
    }

    #[distributed_lock(key = "k", ttl = 5, using = store.client())]
    fn work_into_a_pause(store: &TestStore) -> Result<(), Error> {
        call!(store.advance(secs(5)));
        store.set_replicas(0);
        call!(store.advance(secs(6)));
        Ok(())
    }
}

#[tokio::test]
async fn default_switches_on_with_the_first_replica() {
    let store = TestStore::new();
    let client = store.client();
    let _old = call!(client.lock("old").acquire()).unwrap();
    call!(store.advance(RENEWAL));
    assert_eq!(ttl(store.server(), "old"), Some(SHORT));

    store.replicate();
    let _new = call!(client.lock("new").acquire()).unwrap();
    assert_eq!(confirmed_ttl(store.server(), "new"), Some(SHORT));
    call!(client.versioned("n").default(0).update(add_one)).unwrap();
    store.fail_over();
    assert_eq!(call!(stored(&store)), Some(1));
    call!(pay(client.clone(), 7)).unwrap();
    store.fail_over();
    assert_eq!(call!(pay(store.machine("other"), 8)).unwrap(), 7);
    call!(store.advance(RENEWAL));
    assert_eq!(confirmed_ttl(store.server(), "old"), Some(GROWN));
}

#[tokio::test]
async fn pause_lasts_for_a_minute_and_explains_itself() {
    let store = replicated();
    let lock = store.client().lock("k");
    store.set_replicas(0);
    for (at, left) in [(0, "up to 60 s more"), (20, "up to 40 s more"), (59, "up to 1 s more")] {
        call!(store.advance(secs(at) - store.elapsed()));
        let refused = run!(store, lock.try_acquire());
        assert!(matches!(&refused, Err(it @ Error::NotReplicated { .. }) if it.is_transient()));
        assert_explained(refused, left);
        store.assert_released("k");
    }
    assert_eq!(store.elapsed(), secs(60));
    for _ in 0..2 {
        drop(run!(store, lock.try_acquire()).unwrap().unwrap());
    }
    assert_eq!(store.elapsed(), secs(60), "the missing replica costs nothing more");

    store.set_replicas(1);
    store.set_replicas(0);
    assert_explained(run!(store, lock.try_acquire()), "up to 60 s more");
}

#[tokio::test]
async fn long_wait_outlasts_a_pause() {
    let store = replicated();
    store.set_replicas(0);
    let _guard = run!(store, store.client().lock("k").wait(secs(70)).acquire()).unwrap();
    assert!((secs(60)..secs(62)).contains(&store.elapsed()), "{:?}", store.elapsed());
}

#[tokio::test]
async fn health_check_passes_during_a_pause() {
    let store = replicated();
    store.set_replicas(0);
    for _ in 0..2 {
        let began = store.elapsed();
        run!(store, store.client().check_health(secs(1) / 2)).unwrap();
        assert_eq!(store.elapsed(), began);
        assert!(run!(store, store.client().lock("k").acquire()).is_err());
    }
}

#[tokio::test]
async fn job_with_the_default_ttl_keeps_its_lock_through_a_pause() {
    let store = replicated();
    let guard = call!(store.client().lock("k").acquire()).unwrap();
    call!(store.advance(secs(5)));
    store.set_replicas(0);
    call!(store.advance(GROWN * 2));
    assert!(guard.is_held());
    store.assert_held_by("k", "test");
}

#[tokio::test]
async fn crashed_holder_blocks_for_longer_once_it_has_renewed() {
    for (work, end) in [(secs(3), SHORT), (secs(5), RENEWAL + GROWN)] {
        let store = replicated();
        let _guard = call!(store.machine("crashed").lock("k").acquire()).unwrap();
        call!(store.advance(work));
        store.crash("crashed");
        let lock = store.client().lock("k");
        call!(store.advance(end - work - secs(1) / 100));
        assert!(call!(lock.try_acquire()).unwrap().is_none(), "{work:?}");
        call!(store.advance(secs(1) / 50));
        assert!(call!(lock.try_acquire()).unwrap().is_some(), "{work:?}");
    }
}

#[tokio::test]
async fn chosen_ttl_does_not_grow_and_is_lost_in_a_pause() {
    let cases: [(ClientOptions, LockOptions, _); 3] = [
        (|it| it, |it| it.ttl(secs(5)), secs(5)),
        (|it| it, |it| it.ttl(SHORT), SHORT),
        (|it| it.ttl(SHORT), |it| it, SHORT),
    ];
    for (of_client, of_lock, chosen) in cases {
        let store = replicated();
        let guard = call!(of_lock(store.machine_with("a", of_client).lock("k")).acquire()).unwrap();
        call!(store.advance(secs(20)));
        let left = confirmed_ttl(store.server(), "k").expect("confirmed renewals");
        assert!(left <= chosen, "{left:?} exceeds {chosen:?}");
        store.set_replicas(0);
        call!(store.advance(chosen));
        assert!(!guard.is_held(), "{chosen:?}");
    }
}

#[tokio::test]
async fn term_of_a_leader_does_not_grow() {
    let store = replicated();
    let _term = call!(store.client().election("k").campaign()).unwrap();
    call!(store.advance(RENEWAL));
    assert_eq!(confirmed_ttl(store.server(), "k"), Some(SHORT));
}

#[tokio::test]
async fn lease_that_a_pause_has_ended_names_the_replica_and_its_ttl() {
    let lost = call!(work_into_a_pause(&replicated()));
    assert!(matches!(lost, Err(Error::Lost { reason: LossReason::Unreachable, .. })), "{lost:?}");
    assert_explained(lost, "a TTL of 5s does not outlast; set `ttl` to 130s");
}

#[tokio::test]
async fn grown_lease_notices_a_deleted_key_within_one_usual_renewal() {
    let limits = [Duration::MAX, secs(60)];
    for (max_hold, deleted_at) in limits.into_iter().flat_map(|it| [(it, 4), (it, 45)]) {
        let store = replicated();
        // Without notifications, only a renewal finds the loss.
        let client = store.machine_with("a", |it| it.wait_mode(WaitMode::Poll));
        let guard = call!(client.lock("k").max_hold(max_hold).acquire()).unwrap();
        call!(store.advance(secs(deleted_at)));
        assert!(guard.remaining() > SHORT, "the lease has grown");
        store.server().store().execute(&Op::ForceRelease(Key::new("k").unwrap())).unwrap();
        call!(store.advance(RENEWAL));
        assert!(!guard.is_held(), "{max_hold:?}, {deleted_at} s");
    }
}

#[tokio::test]
async fn downgrade_keeps_the_grown_ttl() {
    // The pause begins before or after the reader's first renewal.
    for reading in [Duration::ZERO, RENEWAL] {
        let store = replicated();
        let writer = call!(store.client().rw_lock("k").write()).unwrap();
        call!(store.advance(secs(5)));
        let reader = call!(writer.downgrade()).unwrap();
        call!(store.advance(reading));
        assert!(ttl(store.server(), "k") >= Some(GROWN - RENEWAL), "{reading:?}");
        store.set_replicas(0);
        call!(store.advance(GROWN * 2));
        assert!(reader.is_held(), "{reading:?}");
    }
}

#[tokio::test]
async fn failing_update_stores_nothing_after_the_first_miss() {
    for options in [(|it| it) as ClientOptions, |it| it.confirm(BY_ONE)] {
        let store = replicated();
        let value = store.machine_with("a", options).versioned::<i64>("n").default(0);
        store.set_replicas(0);
        let first = run!(store, value.update(add_one));
        assert!(matches!(first, Err(Error::MaybeCommitted { .. })), "{first:?}");
        let update = run!(store, value.update(add_one)).map(drop);
        let overwrite = run!(store, value.overwrite(&7)).map(drop);
        for later in [update, overwrite] {
            assert!(matches!(&later, Err(it @ Error::Backend { .. }) if it.is_transient()));
        }
        assert_eq!(call!(stored(&store)), Some(1));
        store.set_replicas(1);
        assert_eq!(call!(value.update(add_one)).unwrap(), 2);
    }
}

#[tokio::test]
async fn executed_write_ends_within_its_timeout_in_a_pause() {
    for (form, is_reply_lost) in (0..5).flat_map(|form| [(form, false), (form, true)]) {
        let store = replicated();
        let client = store.client();
        let [value, other] = ["n", "m"].map(|key| client.versioned::<i64>(key).default(0));
        call!(value.update(add_one)).unwrap();
        call!(other.update(add_one)).unwrap();
        store.set_replicas(0);
        if is_reply_lost && form != 2 && form != 3 {
            store.inject(Fault::reply_lost().during(Operation::Write));
        }
        let written = match form {
            0 => run!(store, value.update(add_one)).map(drop),
            1 => run!(store, Values::new([value.clone(), other]).update(|it| add_one(&mut it[0])))
                .map(drop),
            2 => run!(store, value.overwrite(&2)).map(drop),
            3 => run!(store, client.fenced::<i64>("f").set(&2, 1)),
            _ => {
                let patient = value.clone().timeout(Duration::from_secs(130));
                run!(store, patient.update(add_one)).unwrap();
                assert!((60..70).contains(&store.elapsed().as_secs()), "{:?}", store.elapsed());
                assert_eq!(call!(stored(&store)), Some(2));
                continue;
            }
        };
        let error = written.unwrap_err();
        assert!(matches!(error, Error::MaybeCommitted { .. }), "{form} {is_reply_lost}: {error}");
        assert!(error.to_string().contains(r#"`timeout = "130s"`"#), "{error}");
        assert!(store.elapsed() <= Duration::from_secs(6), "{form}: {:?}", store.elapsed());
    }
}

#[tokio::test]
async fn result_of_a_run_is_stored_during_a_pause() {
    let store = replicated();
    assert_eq!(run!(store, pay_into_a_pause(store.clone())).unwrap(), 7);
    let value = store.client().versioned::<i64>("n").default(0);
    assert_explained(run!(store, value.update(add_one)), "nothing was written");
    assert_eq!(call!(stored(&store)), None);
    let status = call!(store.machine("other").once::<u32>("run").status()).unwrap();
    assert!(matches!(status, OnceStatus::Done { .. }), "{status:?}");
}

#[tokio::test]
async fn client_lock_or_value_that_opts_out_waits_for_no_replica() {
    let store = replicated();
    store.set_replicas(0);
    assert!(run!(store, store.client().lock("k").try_acquire()).is_err());
    let careless = store.machine_with("a", |it| it.confirm(NONE));
    let careful = store.client();
    for (lock, value) in [
        (careless.lock("k"), careless.versioned("n")),
        (careful.lock("k").confirm(NONE), careful.versioned("n").confirm(NONE)),
    ] {
        let began = store.elapsed();
        let _guard = run!(store, lock.acquire()).unwrap();
        run!(store, value.overwrite(&1_i64)).unwrap();
        assert_eq!(store.elapsed(), began);
        call!(store.advance(RENEWAL));
        assert_eq!(ttl(store.server(), "k"), Some(SHORT));
        assert_eq!((confirmed_ttl(store.server(), "k"), call!(stored(&store))), (None, None));
    }
}

#[tokio::test]
async fn resumed_lease_has_the_default_of_its_new_client() {
    for (work, resumed_ttl) in [(secs(1), SHORT), (secs(5), GROWN)] {
        let store = replicated();
        let guard = call!(store.machine("a").lock("k").acquire()).unwrap();
        call!(store.advance(work));
        let detached = guard.detach().unwrap().to_secret().parse().unwrap();
        let guard = call!(store.machine("b").resume(detached)).unwrap();
        assert_eq!(confirmed_ttl(store.server(), "k"), Some(resumed_ttl));
        store.assert_held_by("k", "b");
        call!(store.advance(secs(5)));
        store.set_replicas(0);
        call!(store.advance(GROWN * 2));
        assert!(guard.is_held(), "{work:?}");
    }
}

#[tokio::test]
async fn only_a_client_that_opts_out_resumes_a_lease_during_a_pause() {
    let store = replicated();
    let guards = [
        call!(store.client().lock("a").acquire()),
        call!(store.client().lock("b").acquire()),
        call!(store.client().lock("c").acquire()),
    ];
    let [first, second, third] = guards.map(|guard| guard.unwrap().detach().unwrap());
    store.set_replicas(0);
    assert_explained(run!(store, store.machine("careful").resume(first)), "up to 60 s more");
    let stating = store.machine_with("stating", |it| it.confirm(BY_ONE));
    let refused = run!(store, stating.resume(second));
    assert!(matches!(refused, Err(Error::NotReplicated { .. })), "{refused:?}");
    let careless = store.machine_with("careless", |it| it.confirm(NONE));
    let _guard = run!(store, careless.resume(third)).unwrap();
}

#[tokio::test]
async fn several_locks_are_confirmed_in_one_batch_or_not_at_all() {
    const KEYS: [&str; 3] = ["a", "b", "c"];
    let store = replicated();
    let all = store.client().lock_all(KEYS);
    store.inject(Fault::slow(secs(1) / 10).always());
    let guards = run!(store, all.acquire()).unwrap();
    assert_eq!(store.elapsed(), secs(1) / 10);
    store.heal();
    store.fail_over();
    KEYS.into_iter().for_each(|key| store.assert_held(key));
    _ = call!(guards.release()).unwrap();

    store.set_replicas(0);
    let refused = run!(store, all.acquire());
    assert!(matches!(refused, Err(Error::NotReplicated { .. })), "{refused:?}");
    assert_explained(refused, "writes pause");
    store.assert_all_released();
}
