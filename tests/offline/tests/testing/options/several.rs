//! A rule over several locks holds if only the last of them breaks it.

use tairlock_core::{Key, key::slot::fence_key, op::Op};

use super::api::{
    BackendErrorKind, Error, LossReason, Operation, WaitMode, distributed_lock,
    testing::{Fault, TestStore, set_default},
};
use crate::{
    options::{BY_ONE, confirmed_ttl, ttl},
    secs,
};

functions! {
    #[distributed_lock(keys = ["a", "k"], when = true, using = store.client())]
    fn lose_the_last(store: &TestStore) -> Result<(), Error> {
        store.lose("k", LossReason::HeldByOther);
        Ok(())
    }

    #[distributed_lock(keys = ["a", "k"], on_busy = skip)]
    fn lose_the_last_or_skip(store: &TestStore) -> Result<(), Error> {
        store.lose("k", LossReason::HeldByOther);
        Ok(())
    }

    /// The first lock is shared with this function, so only the last one is sent to the server.
    #[distributed_lock(key = "a", using = store.client())]
    fn release_in_vain(store: &TestStore) -> Result<(), Error> {
        let guards = call!(store.client().lock_all(["a", "k"]).reentrant(true).acquire()).unwrap();
        store.inject(Fault::refused(BackendErrorKind::Permission).on("k"));
        call!(guards.release()).map(drop)
    }
}

#[tokio::test]
async fn invalid_last_lock_fails_the_call() {
    let store = TestStore::new();
    let client = store.client();
    for last in [store.machine("other").lock("k"), client.lock("k").ttl(secs(9)).max_hold(secs(1))]
    {
        let all = client.lock_all([client.lock("a"), last]);
        for refused in [call!(all.acquire()).map(Some), call!(all.try_acquire())] {
            assert!(matches!(refused, Err(Error::Config(_))), "{refused:?}");
        }
    }
}

#[tokio::test]
async fn busy_last_lock_frees_all_others() {
    let store = TestStore::new();
    let elsewhere = store.hold("k");
    let locks = ["a", "b", "k"].map(|key| store.client().lock(key));
    let all = store.client().lock_all(&locks);
    assert!(call!(all.try_acquire()).unwrap().is_none());
    store.assert_released("a");
    store.assert_released("b");
    drop(elsewhere);
    let _guards = call!(all.try_acquire()).unwrap().unwrap();
    for key in ["a", "b", "k"] {
        store.assert_held(key);
    }
}

#[tokio::test]
async fn loss_of_the_last_lock_at_the_end_fails_a_conditional_call() {
    let lost = call!(lose_the_last(&TestStore::new()));
    assert!(matches!(lost, Err(Error::Lost { .. })), "{lost:?}");
}

#[tokio::test]
async fn missing_default_client_or_lost_lock_is_no_skip() {
    let store = TestStore::new();
    assert!(matches!(call!(lose_the_last_or_skip(&store)), Err(Error::NoDefaultClient)));
    let _default = set_default(store.client());
    assert!(matches!(call!(lose_the_last_or_skip(&store)), Err(Error::Lost { .. })));
}

#[tokio::test]
async fn refused_release_of_the_last_lock_is_reported() {
    let error = call!(release_in_vain(&TestStore::new())).unwrap_err();
    assert!(matches!(error, Error::Backend { operation: Operation::Release, .. }), "{error}");
}

#[tokio::test]
async fn last_renewal_is_confirmed_although_the_first_lock_is_gone() {
    let store = TestStore::new();
    store.set_replicas(1);
    // Without notifications, only the renewal finds the loss.
    let client = store.machine_with("test", |it| it.wait_mode(WaitMode::Poll).confirm(BY_ONE));
    let _guards = call!(client.lock_all(["a", "k"]).ttl(secs(30)).acquire()).unwrap();
    store.server().store().execute(&Op::ForceRelease(Key::new("a").unwrap())).unwrap();
    call!(store.advance(secs(10)));
    assert_eq!(confirmed_ttl(store.server(), "k"), Some(secs(30)));
}

#[tokio::test]
async fn every_held_lock_keeps_the_record_of_its_fence() {
    let store = TestStore::new();
    let client = store.machine_with("test", |it| it.ttl(secs(3_600)).fence_retention(secs(7_200)));
    let guards = call!(client.lock_all(["a", "k"]).fence(true).acquire()).unwrap();
    call!(store.advance(secs(4 * 3_600)));
    for lease in guards.leases() {
        let record = fence_key(lease.key()).to_string();
        assert!(ttl(store.server(), &record).is_some(), "{record}");
    }
}
