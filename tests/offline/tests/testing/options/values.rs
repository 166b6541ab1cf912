//! The options of versioned and fenced values.

use std::time::Duration;

use super::api::{
    After, Client, Confirm, Error, Lease, Operation, Values, optimistic_retry,
    testing::{Fault, TestStore},
};
use crate::{
    options::{BY_ONE, confirmed_ttl, ttl},
    secs,
};

const LIFETIME: Duration = secs(90);

/// The ways to update the value `k`. Where there are several values, it is the last one.
#[derive(Clone, Copy, Debug)]
enum Way {
    Single,
    Optional,
    Attribute,
    Guarded,
    GuardedSeveral,
    GuardedAttribute,
}

const GUARDED: [Way; 3] = [Way::Guarded, Way::GuardedSeveral, Way::GuardedAttribute];

const fn add_one(n: &mut i64) -> Result<(), Error> {
    *n += 1;
    Ok(())
}

functions! {
    #[optimistic_retry(
        key = "k", default = 0, expire = LIFETIME, after = access, confirm = BY_ONE, max_attempts = 1,
        using = client
    )]
    fn single(client: &Client, #[value] n: &mut i64) -> Result<(), Error> {
        add_one(n)
    }

    #[optimistic_retry(
        keys = ["a", "k"], default = 0, confirm = BY_ONE, max_attempts = 1, guard = lease,
        using = client
    )]
    fn guarded(
        client: &Client,
        lease: &Lease,
        #[value] _first: &mut i64,
        #[value(expire = LIFETIME, after = access)] n: &mut i64,
    ) -> Result<(), Error> {
        add_one(n)
    }
}

async fn update(way: Way, client: &Client, lease: &Lease) -> Result<(), Error> {
    let first = client.versioned::<i64>("a").default(0).max_attempts(1);
    // The options come first, because another codec must keep them.
    let value = client.versioned::<()>("k").expire(After::Access(LIFETIME)).confirm(BY_ONE);
    let value = value.max_attempts(1).integer().default(0);
    match way {
        Way::Single => call!(value.update(add_one)),
        Way::Optional => {
            call!(Values::new(value.optional()).update(|n| add_one(n.get_or_insert(0))))
        }
        Way::Attribute => call!(single(client)),
        Way::Guarded => call!(value.guarded_by(lease).update(add_one)),
        Way::GuardedSeveral => {
            call!(Values::new((first, value)).guarded_by(lease).update(|(_, n)| add_one(n)))
        }
        Way::GuardedAttribute => call!(guarded(client, lease)),
    }
}

#[tokio::test]
async fn every_way_to_update_obeys_its_options() {
    for way in [Way::Single, Way::Optional, Way::Attribute].into_iter().chain(GUARDED) {
        let store = TestStore::new();
        let client = store.client();
        let guard = call!(client.lock("lock").acquire()).unwrap();
        store.set_replicas(1);
        update(way, &client, guard.lease()).await.unwrap();
        assert_eq!(confirmed_ttl(store.server(), "k"), Some(LIFETIME), "{way:?}");
        store.inject(Fault::conflict());
        let beaten = update(way, &client, guard.lease()).await;
        assert!(matches!(beaten, Err(Error::Exhausted { .. })), "{way:?}: {beaten:?}");
    }
}

#[tokio::test]
async fn guarded_update_needs_its_lock() {
    for way in GUARDED {
        let store = TestStore::new();
        let client = store.client();
        store.set_replicas(1);
        let guard = call!(client.lock("lock").confirm(Confirm::none()).acquire()).unwrap();
        store.fail_over();
        let refused = update(way, &client, guard.lease()).await;
        assert!(matches!(refused, Err(Error::Lost { .. })), "{way:?}: {refused:?}");
        assert_eq!(ttl(store.server(), "k"), None, "{way:?}");
    }
}

#[tokio::test]
async fn option_or_key_that_cannot_work_fails_each_write() {
    let (store, other) = (TestStore::new(), TestStore::new());
    let value = |key| store.client().versioned::<i64>(key).default(0);
    for (value, remedy) in [
        (value("k").integer(), "choose the codec first"),
        (value("k").expire(super::api::Expiry::Keep), "no expiry to keep"),
        (value("cart:"), "has an empty value"),
        (value("cart:%_:items"), "has an empty value"),
    ] {
        for written in [
            call!(value.update(add_one)).map(drop),
            call!(value.update_option(|n| Ok::<_, Error>(n.replace(1)))).map(drop),
            call!(Values::new(value.clone()).update(add_one)).map(drop),
            call!(value.create(&1)).map(drop),
            call!(value.overwrite(&1)).map(drop),
        ] {
            assert!(
                matches!(&written, Err(it @ Error::Config(_)) if it.to_string().contains(remedy)),
                "{written:?}"
            );
        }
    }
    assert!(matches!(call!(value("cart:").compare_and_set(&1, 1)), Err(Error::Config(_))));
    assert!(matches!(
        call!(store.client().fenced::<i64>("cart:").set(&1, 1)),
        Err(Error::Config(_))
    ));
    assert_eq!(call!(value("cart:").read()).unwrap().or(call!(value("k").read()).unwrap()), None);

    let kept = other.client().versioned::<i64>("k").expire(After::Access(LIFETIME));
    call!(kept.create(&1)).unwrap();
    run!(other, kept.clone().expire(super::api::Expiry::Keep).overwrite(&2)).unwrap();
    assert_eq!(
        (call!(kept.read()).unwrap().unwrap().value, ttl(other.server(), "k")),
        (2, Some(LIFETIME))
    );
}

#[tokio::test]
async fn stated_expiry_is_set_on_a_value_that_stays_the_same() {
    for (is_alone, expiry) in
        [true, false].into_iter().flat_map(|it| [(it, None), (it, Some(LIFETIME * 2))])
    {
        let store = TestStore::new();
        let seat = store.client().versioned::<i64>("k").expire(After::Access(LIFETIME));
        call!(seat.create(&7)).unwrap();
        let seat =
            seat.expire(After::Access(expiry.map_or(super::api::Expiry::Persist, Into::into)));
        call!(seat.update(|_| Err::<(), _>(Error::Closed))).unwrap_err();
        assert_eq!(ttl(store.server(), "k"), Some(LIFETIME));
        match is_alone {
            true => call!(seat.update(|_| Ok::<_, Error>(()))).unwrap(),
            false => call!(Values::new(seat).update(|_| Ok::<_, Error>(()))).unwrap(),
        }
        assert_eq!(ttl(store.server(), "k"), expiry.or(Some(Duration::MAX)));
    }
}

#[tokio::test]
async fn chosen_calls_set_the_expiry_under_a_guard_and_after_a_lost_reply() {
    let long = LIFETIME * 2;
    for (after, is_set) in [
        (After::Creation(long), [false, false]),
        (After::Change(long), [false, true]),
        (After::Access(long), [true, true]),
    ] {
        for (way, (new, is_set)) in
            (0..4).flat_map(|way| [7, 8].into_iter().zip(is_set).map(move |it| (way, it)))
        {
            let store = TestStore::new();
            let value = store.client().versioned::<i64>("k");
            let version = call!(value.clone().expire(After::Access(LIFETIME)).create(&7)).unwrap();
            let (value, guard) =
                (value.expire(after), call!(store.client().lock("g").acquire()).unwrap());
            let guarded = Values::new(value.clone()).guarded_by(guard.lease());
            let change = |n: &mut i64| {
                *n = new;
                Ok::<_, Error>(())
            };
            store.inject(Fault::disconnected().during(Operation::Write));
            match way {
                0 => run!(store, value.update(change)).unwrap(),
                1 => run!(store, guarded.update(change)).unwrap(),
                2 => _ = run!(store, value.overwrite(&new)).unwrap(),
                _ => _ = run!(store, value.compare_and_set(&new, version)).unwrap(),
            }
            let remaining = call!(guarded.read()).unwrap().unwrap().remaining;
            assert_eq!(remaining, ttl(store.server(), "k"));
            assert_eq!(remaining > Some(LIFETIME), is_set, "{after:?}, way {way}, {new}");
        }
    }
}

#[tokio::test]
async fn window_begins_anew_at_the_moment_of_its_expiry() {
    let store = TestStore::new();
    let window = store.client().versioned::<i64>("k").default(0).expire(After::Creation(LIFETIME));
    let tick = Duration::from_millis(1);
    for (wait, count, left) in
        [(tick, 1, LIFETIME), (LIFETIME - tick, 2, tick), (tick, 1, LIFETIME)]
    {
        call!(store.advance(wait));
        call!(window.update(add_one)).unwrap();
        let read = call!(window.read()).unwrap().unwrap();
        assert_eq!((read.value, read.remaining), (count, Some(left)));
    }
}

#[tokio::test]
async fn missing_value_stays_missing_after_a_failed_change() {
    let value = Client::in_memory().versioned::<i64>("k").integer();
    assert!(matches!(call!(value.update(add_one)), Err(Error::NotFound { .. })));
    let failed = call!(value.update_option(|n| n.replace(1).ok_or(Error::Closed)));
    assert!(matches!(failed, Err(Error::Closed)), "{failed:?}");
    assert_eq!(call!(Values::new(value.optional()).read()).unwrap(), None);
}

#[tokio::test]
async fn store_that_checks_slots_demands_one_hash_tag() {
    let store = TestStore::new();
    store.check_slots();
    let both = Values::new(["a", "k"].map(|key| store.client().versioned::<i64>(key)));
    let error = call!(both.read()).unwrap_err().to_string();
    assert!(error.contains("one hash tag"), "{error}");
}

#[tokio::test]
async fn fenced_value_keeps_its_confirm_in_a_clone_with_another_codec() {
    let store = TestStore::new();
    store.set_replicas(1);
    let value = store.client().fenced::<i64>("k").confirm(BY_ONE);
    call!(value.clone().integer().set(&1, 7)).unwrap();
    store.fail_over();
    assert!(matches!(call!(value.set(&2, 6)), Err(Error::StaleFence { .. })));
    // The same write of another machine has the same fence, which is not stale.
    store.inject(Fault::conflict());
    call!(value.clone().text().set(&"2".to_owned(), 7)).unwrap();
    assert_eq!(call!(value.get()).unwrap().unwrap().value, 2);
}
