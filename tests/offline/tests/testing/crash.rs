//! A machine that crashes at any moment does nothing more, and the others go on after its TTL.

#![allow(clippy::disallowed_methods, reason = "sleeps are on a virtual clock")]

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use futures_util::FutureExt as _;
use tairlock::{
    Client, Error, OnceStatus, distributed_lock, run_once,
    testing::{Fault, TestStore, set_default, with_default},
};

use crate::{jobs::Jobs as _, secs};

type Effects = Arc<AtomicU32>;

const HOP: Duration = Duration::from_millis(10);

async fn work(effects: &Effects) -> Result<(), Error> {
    for _ in 0..2 {
        tokio::time::sleep(HOP).await;
        effects.fetch_add(1, SeqCst);
    }
    Ok(())
}

#[run_once(key = "k", keep = "1h", on_error = retry, using = client)]
async fn run(client: Client, effects: Effects) -> Result<(), Error> {
    work(&effects).await
}

#[distributed_lock(key = "k", on_lost = finish, on_cancel = finish, using = client)]
async fn locked(client: Client, effects: Effects) -> Result<(), Error> {
    work(&effects).await
}

async fn guarded(client: Client, effects: Effects) -> Result<(), Error> {
    let guarded = async {
        let _guards = client.lock_all(["k", "l"]).acquire().await?;
        work(&effects).await
    };
    with_default(client.clone(), guarded).await
}

#[tokio::test(start_paused = true)]
async fn async_call_stops_at_each_step_with_or_without_its_caller() {
    let mut unknown = 0;
    for (form, hops, hangs_up) in (0..60).map(|it| (it % 3, it / 6, it / 3 % 2 == 1)) {
        let (store, effects) = (TestStore::with_tokio_time(), Effects::default());
        let (client, counted) = (store.machine("a"), Arc::clone(&effects));
        store.inject(Fault::slow(HOP).from_machine("a").always());
        let call = tokio::spawn(match form {
            0 => run(client, counted).boxed(),
            1 => locked(client, counted).boxed(),
            _ => guarded(client, counted).boxed(),
        });
        tokio::time::sleep(HOP * hops + HOP / 4).await;
        if hangs_up {
            call.abort();
        }
        tokio::time::sleep(HOP / 4).await;
        let (has_ended, case) = (call.is_finished(), (form, hops, hangs_up));
        store.crash("a");
        let before = (effects.load(SeqCst), store.history().len());
        assert!(call.await.is_err() || has_ended, "{case:?}");
        store.advance(secs(60)).await;
        assert_eq!((effects.load(SeqCst), store.history().len()), before, "{case:?}");
        store.assert_all_released();
        let status = store.machine("a").once::<()>("k").status().await.unwrap();
        let is_unknown = matches!(status, OnceStatus::Unknown { .. });
        assert!(is_unknown || (form, before.0) != (0, 1), "{case:?}: {status:?}");
        unknown += u32::from(is_unknown);
    }
    assert!(unknown > 2, "{unknown}");
}

#[tokio::test(start_paused = true)]
async fn crash_of_the_default_client_spares_the_calls_of_other_machines() {
    let store = TestStore::with_tokio_time();
    let _default = set_default(store.client());
    let call = tokio::spawn(run(store.machine("b"), Effects::default()));
    tokio::time::sleep(HOP).await;
    store.crash("test");
    call.await.unwrap().unwrap();
}

/// Calls the client from a destructor, which must neither wait nor panic again.
struct Cleanup(tairlock_sync::Client);

impl Drop for Cleanup {
    fn drop(&mut self) {
        _ = self.0.lock("account").acquire().map(drop);
        _ = self.0.shutdown(secs(5));
    }
}

#[test]
fn blocking_body_stops_in_its_own_crash_or_at_its_next_call() {
    for crashes_itself in [true, false] {
        let store = &tairlock_sync::testing::TestStore::new();
        let (client, effects) = (store.machine("a"), Effects::default());
        let job = || {
            let _guard = client.lock("account").acquire()?;
            let _cleanup = Cleanup(client.clone());
            client.job::<u32>("k").run(|_| {
                match crashes_itself {
                    true => store.crash("a"),
                    false => thread::scope(|it| _ = it.spawn(|| store.crash("a"))),
                }
                effects.fetch_add(1, SeqCst);
                client.versioned("paid").create(&1)?;
                Ok::<_, Error>(effects.fetch_add(1, SeqCst))
            })
        };
        let panic = thread::scope(|it| it.spawn(job).join()).unwrap_err();
        assert!(panic.downcast::<String>().unwrap().contains("crashed the machine \"a\""));
        assert_eq!(effects.load(SeqCst), u32::from(!crashes_itself));
        store.assert_held_by("account", "a");
        store.advance(secs(11));
        store.assert_all_released();
        assert!(store.client().versioned::<u32>("paid").read().unwrap().is_none());
        let again = store.machine("a").job("k").run(|_| Ok(1));
        assert_matches!(again, Err(Error::OutcomeUnknown { .. }));
    }
}

#[test]
fn crashed_waiter_stops_and_is_passed_over() {
    let store = tairlock_sync::testing::TestStore::new();
    let (holder, client) = (store.hold("k"), store.machine("a"));
    let waiting = thread::spawn(move || client.lock("k").wait(secs(600)).acquire().map(drop));
    store.wait_for_waiter("k");
    store.advance(secs(1));
    store.crash("a");
    waiting.join().unwrap_err();
    drop(holder);
    assert!(store.client().lock("k").try_acquire().unwrap().is_some());
}

#[test]
fn no_command_of_a_busy_thread_lands_after_the_crash() {
    for _ in 0..200 {
        let store = tairlock_sync::testing::TestStore::new();
        let client = store.machine("a");
        let busy = thread::spawn(move || while client.lock("k").acquire().is_ok() {});
        while store.history().is_empty() {}
        store.crash("a");
        let commands = store.history().len();
        busy.join().unwrap_err();
        assert_eq!(store.history().len(), commands);
    }
}

#[tokio::test]
#[should_panic = "to be released"]
async fn lock_under_the_prefix_of_a_crashed_machine_is_not_released() {
    let store = TestStore::new();
    let _guard = store.machine_with("a", |it| it.prefix("p:")).lock("k").acquire().await;
    store.crash("a");
    store.assert_released("k");
}

#[test]
#[should_panic = "no machine \"b\" runs"]
fn unknown_machine_cannot_crash() {
    TestStore::new().crash("b");
}
