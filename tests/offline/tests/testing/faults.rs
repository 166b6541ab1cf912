//! Faults happen to the commands that they name, and clients react as on a real server.

use tairlock::{
    BackendErrorKind, Confirm, Error, LossReason, Operation, ReleaseOutcome, distributed_lock,
    testing::{Fault, TestStore, with_default},
};

use crate::secs;

#[tokio::test]
async fn lost_grant_is_found_again() {
    let store = TestStore::new();
    store.inject(Fault::reply_lost().during(Operation::Acquire));
    let lock = store.client().lock("k").wait(secs(10));
    let acquiring = tokio::spawn(async move { lock.acquire().await });
    store.advance(secs(5)).await;
    let _guard = acquiring.await.unwrap().unwrap();
    store.assert_held_by("k", "test");
}

#[tokio::test]
async fn refused_command_names_its_error() {
    let store = TestStore::new();
    let refused = Fault::refused(BackendErrorKind::Permission);
    store.inject(refused.on("k").from_machine("b").times(2));
    let lock = store.client().lock("k").wait(secs(0));
    drop(lock.acquire().await.unwrap());
    for _ in 0..2 {
        let error = store.machine("b").lock("k").acquire().await.unwrap_err();
        assert_eq!(error.backend_error().unwrap().kind(), BackendErrorKind::Permission);
    }
    assert!(store.machine("b").lock("k").acquire().await.is_ok());
}

/// A loop on `is_transient` would release the lock of the next holder.
#[tokio::test]
async fn forced_release_that_may_have_happened_is_not_transient() {
    let store = TestStore::new();
    for (fault, is_transient) in [(Fault::disconnected(), false), (Fault::outage(), true)] {
        store.inject(fault.during(Operation::ForceRelease));
        let error = store.run(store.client().force_release("k")).await.unwrap_err();
        assert_eq!(error.is_transient(), is_transient, "{error}");
    }
}

#[tokio::test]
async fn release_is_sent_again_after_a_disconnect() {
    let store = TestStore::new();
    let guard = store.client().lock("k").acquire().await.unwrap();
    store.inject(Fault::disconnected().during(Operation::Release));
    assert_eq!(guard.release().await.unwrap(), ReleaseOutcome::Unknown);
    store.assert_released("k");
}

#[tokio::test]
async fn slow_server_delays_replies_until_it_is_healed() {
    let store = TestStore::new();
    store.inject(Fault::slow(secs(1) / 2).always());
    let lock = store.client().lock("k");
    let acquiring = tokio::spawn(async move { lock.acquire().await });
    store.advance(secs(1) / 4).await;
    assert!(!acquiring.is_finished());
    store.advance(secs(1) / 4).await;
    assert!(acquiring.await.unwrap().unwrap().is_held());
    store.heal();
    drop(store.client().lock("l").acquire().await.unwrap());
}

#[distributed_lock(key = "import")]
async fn import() -> Result<(), Error> {
    std::future::pending().await
}

#[tokio::test]
async fn body_is_cut_off_for_every_reason_of_a_loss() {
    let reasons = [
        LossReason::Expired,
        LossReason::HeldByOther,
        LossReason::KeyMissing,
        LossReason::Unreachable,
        LossReason::MaxHold,
    ];
    for expected in reasons {
        let store = TestStore::new();
        let importing = tokio::spawn(with_default(store.client(), import()));
        store.advance(secs(60)).await;
        store.lose("import", expected);
        store.advance(secs(0)).await;
        assert!(importing.is_finished(), "{expected:?}");
        let error = importing.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::Lost { reason, .. } if reason == expected), "{error}");
        let is_held = expected == LossReason::HeldByOther;
        if is_held {
            store.assert_held_by("import", "elsewhere")
        } else {
            store.assert_released("import")
        }
    }
}

#[tokio::test]
async fn forced_release_knows_its_own_holder_whose_loss_precedes_the_reply() {
    for (machine, is_own) in [("holder", true), ("operator", false)] {
        let store = TestStore::new();
        let guard = store.machine("holder").lock("k").acquire().await.unwrap();
        store.advance(secs(1)).await;
        store.inject(Fault::slow(secs(1) / 2).during(Operation::ForceRelease));
        let holder = store.run(store.machine(machine).force_release("k")).await.unwrap();
        assert_eq!(holder.unwrap().is_own(), is_own);
        assert!(!guard.is_held());
    }
}

/// After a later attempt had succeeded, the lost one could still replace the caller's next write.
#[tokio::test]
async fn fenced_write_is_not_repeated_after_a_lost_second_attempt() {
    let store = TestStore::new();
    store.set_replicas(0);
    store.inject(Fault::command_lost().after(1));
    let value = store.client().fenced::<u32>("k").confirm(Confirm::replicas(1));
    let writing = tokio::spawn(async move { value.set(&7, 1).await });
    store.advance(secs(1) / 2).await;
    store.set_replicas(1);
    let written = store.run(writing).await.unwrap();
    assert!(matches!(written, Err(Error::MaybeCommitted { .. })), "{written:?}");
}

/// The next value of the key has the same version, so a late copy of the write would match it.
#[tokio::test]
async fn lost_write_is_not_repeated_if_versions_are_fixed() {
    let store = TestStore::new();
    // This version looks like one from the server's clock.
    let value = store.client().versioned::<u32>("k").initial_version(1_800_000_000_000_000);
    let version = value.create(&0).await.unwrap();
    store.inject(Fault::command_lost());
    let written = store.run(value.compare_and_set(&1, version)).await;
    assert!(matches!(written, Err(Error::MaybeCommitted { .. })), "{written:?}");
}
