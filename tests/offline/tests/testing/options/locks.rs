//! The options of locks, elections and clients.

use std::{cell::OnceCell, time::Duration};

use tairlock_core::key::slot::fence_key;

use super::api::{
    Client, ConfigError, Error, Lease, LeaseState, LossReason, distributed_lock, testing::TestStore,
};
use crate::{
    messages::message,
    options::{BY_ONE, confirmed_ttl, ttl},
    recipes::log::take_log,
    secs,
};

const TTL: Duration = secs(30);
const MIN_HOLD: Duration = secs(40);
const MAX_HOLD: Duration = secs(60);

/// The ways to hold the key `k`. Where there are several keys, it is the last one.
#[derive(Clone, Copy, Debug)]
enum Way {
    Lock,
    Several,
    Reader,
    Writer,
    Permits,
    Resumed,
    ResumedByLock,
    Attribute,
    AttributeWithKeys,
}

struct Case {
    store: TestStore,
    way: Way,
    renews: bool,
    work: Duration,
    lease: OnceCell<Lease>,
}

macro_rules! with_options {
    ($builder:expr, $case:expr) => {{
        let limited = $builder.min_hold(MIN_HOLD).max_hold(MAX_HOLD);
        limited.ttl(TTL).renew($case.renews).fence(true).confirm(BY_ONE)
    }};
}

functions! {
    fn work(case: &Case, lease: &Lease) -> Result<(), Error> {
        let Case { store, way, .. } = case;
        case.lease.set(lease.clone()).unwrap();
        assert!(lease.fence().is_some(), "{way:?}");
        assert_eq!(confirmed_ttl(store.server(), "k"), Some(TTL), "{way:?}");
        call!(store.advance(TTL / 3));
        let left = match way {
            _ if !case.renews => TTL - TTL / 3,
            // These have just had their third renewal, after 3,333 ms each.
            Way::Reader | Way::Writer | Way::Permits => TTL - Duration::from_millis(1),
            _ => TTL,
        };
        assert_eq!(confirmed_ttl(store.server(), "k"), Some(left), "{way:?}");
        call!(store.advance(case.work - TTL / 3));
        Ok(())
    }

    #[distributed_lock(
        key = "k", ttl = TTL, renew = case.renews, min_hold = MIN_HOLD, max_hold = MAX_HOLD,
        fence = true, confirm = BY_ONE, lease = lease, using = client
    )]
    fn under_key(client: &Client, case: &Case) -> Result<(), Error> {
        call!(work(case, &lease))
    }

    #[distributed_lock(
        keys = ["a", "k"], ttl = TTL, renew = case.renews, min_hold = MIN_HOLD, max_hold = MAX_HOLD,
        fence = true, confirm = BY_ONE, lease = leases, using = client
    )]
    fn under_keys(client: &Client, case: &Case) -> Result<(), Error> {
        call!(work(case, leases.get("k").unwrap()))
    }
}

async fn hold(case: &Case) -> Result<(), Error> {
    let client = case.store.client();
    let lock = match case.way {
        Way::Lock | Way::Resumed => with_options!(client.lock("k"), case),
        Way::ResumedByLock => client.lock("k").fence(true).ttl(2 * MAX_HOLD).renew(!case.renews),
        Way::Reader => with_options!(client.rw_lock("k"), case).reader(),
        Way::Writer => with_options!(client.rw_lock("k"), case).writer(),
        Way::Permits => with_options!(client.semaphore("k", 3), case).permits(2),
        Way::Several => {
            let guards = call!(with_options!(client.lock_all(["a", "k"]), case).acquire())?;
            call!(work(case, guards.leases().get("k").unwrap()))?;
            return call!(guards.release()).map(drop);
        }
        Way::Attribute => return call!(under_key(&client, case)),
        Way::AttributeWithKeys => return call!(under_keys(&client, case)),
    };
    let mut guard = call!(lock.acquire())?;
    if let Way::Resumed = case.way {
        guard = call!(case.store.machine("next").resume(guard.detach()?))?;
    } else if let Way::ResumedByLock = case.way {
        let lock = with_options!(case.store.machine("next").lock("k"), case);
        guard = call!(lock.resume(&guard.detach()?.to_secret()))?;
    }
    call!(work(case, guard.lease()))?;
    call!(guard.release()).map(drop)
}

#[tokio::test]
async fn every_way_to_hold_a_lock_obeys_its_options() {
    for way in [
        Way::Lock,
        Way::Several,
        Way::Reader,
        Way::Writer,
        Way::Permits,
        Way::Resumed,
        Way::ResumedByLock,
        Way::Attribute,
        Way::AttributeWithKeys,
    ] {
        for (renews, work, end) in [
            (true, TTL / 2, LeaseState::Released),
            (true, MAX_HOLD, LeaseState::Lost(LossReason::MaxHold)),
            (false, TTL, LeaseState::Lost(LossReason::Expired)),
        ] {
            let case = Case { store: TestStore::new(), way, renews, work, lease: OnceCell::new() };
            case.store.set_replicas(1);
            let held = hold(&case).await;
            assert_eq!(case.lease.get().map(Lease::state), Some(end), "{way:?}: {held:?}");
            if end == LeaseState::Released {
                assert_eq!(ttl(case.store.server(), "k"), Some(MIN_HOLD - work), "{way:?}");
            }
        }
    }
}

/// The text of one seat bought another, and an invented text deleted an application's string.
#[tokio::test]
async fn text_of_another_lock_is_refused_before_anything_is_sent() {
    let store = TestStore::new();
    let shop = store.machine_with("shop", |it| it.prefix("shop:"));
    let unlabelled = store.machine_with("quiet", |it| it.prefix("shop:").label(None));
    let text_of = async |client: &Client, key| {
        call!(client.lock(key).acquire()).unwrap().detach().unwrap().to_secret()
    };
    let seat = text_of(&shop, "a").await;
    let foreign = text_of(&store.client(), "a").await;
    let bare = text_of(&unlabelled, "b").await;
    let reader = call!(shop.rw_lock("c").read()).unwrap().detach().unwrap().to_secret();
    let invented = format!("{}:ada", seat.rsplit_once(':').unwrap().0);
    let fence = fence_key(&tairlock::Key::new("a").unwrap()).to_string().replace(':', "%3A");
    let of_fence = foreign.replace(":a:", &format!(":{fence}:"));

    let sent = store.history().len();
    for (refused, reason) in [
        (call!(shop.lock("b").resume(&seat)), "another key"),
        (call!(shop.lock("a").resume(&foreign)), "another key"),
        (call!(shop.lock("c").resume(&reader)), "another kind"),
        (call!(shop.lock("a").resume(&invented)), "no guard has made it"),
        (call!(shop.resume(foreign.parse().unwrap())), "lacks this client's prefix"),
        (call!(shop.resume(invented.parse().unwrap())), "no guard has made it"),
        (call!(shop.resume(bare.parse().unwrap())), "use `Lock::resume`"),
        (call!(store.client().resume(of_fence.parse().unwrap())), "no guard has made it"),
    ] {
        let error = refused.unwrap_err();
        assert!(matches!(error, Error::Config(ConfigError::OtherLease { .. })), "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert_eq!(store.history().len(), sent);

    let _seat = call!(shop.lock("a").resume(&seat)).unwrap();
    assert!(call!(shop.lock("a").resume(&seat)).unwrap_err().is_lost());
    let _reader = call!(shop.resume(reader.parse().unwrap())).unwrap();
    let bare = call!(unlabelled.resume(bare.parse().unwrap())).unwrap().detach().unwrap();
    let _bare = call!(shop.lock("b").resume(&bare.to_secret())).unwrap();
}

#[tokio::test]
async fn election_obeys_its_options() {
    let store = TestStore::new();
    store.set_replicas(1);
    let election = store.client().election("k").ttl(TTL).confirm(BY_ONE).name("scheduler");
    let guard = call!(election.campaign()).unwrap();
    assert_eq!(confirmed_ttl(store.server(), "k"), Some(TTL));
    take_log();
    store.lose("k", LossReason::KeyMissing);
    assert_eq!(guard.term().state(), LeaseState::Lost(LossReason::KeyMissing));
    assert!(take_log().contains("scheduler"));
}

#[test]
fn builder_needs_exactly_one_server() {
    for (builder, expected) in [
        (Client::builder(), "no server was set; call `.url(…)` or `.in_memory()`"),
        (Client::builder().in_memory().in_memory(), "more than one server was set; set one"),
    ] {
        let error = builder.build_lazy().unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[tokio::test]
async fn closed_client_is_shutting_down() {
    let client = TestStore::default().client();
    assert!(!client.is_shutting_down());
    assert!(call!(client.close()) && client.is_shutting_down());
}

#[test]
fn only_a_lock_of_the_stores_machines_can_be_lost() {
    let store = TestStore::new();
    let lose = || message(|| store.lose("k", LossReason::Expired));
    assert_eq!(lose(), "expected a machine to hold `k`, but it is free");
    let _elsewhere = store.hold("k");
    assert_eq!(lose(), "no machine of this store holds `k`");
}

#[tokio::test]
async fn locks_terms_and_values_inherit_the_options_of_their_client() {
    const RETENTION: Duration = secs(7_200);
    let store = TestStore::new();
    store.set_replicas(1);
    let client = store.machine_with("test", |builder| {
        builder.ttl(TTL).confirm(BY_ONE).confirm_writes(true).fence_retention(RETENTION)
    });
    assert_eq!(client.ttl(), TTL);

    let guard = call!(client.lock("lock").fence(true).acquire()).unwrap();
    assert_eq!(confirmed_ttl(store.server(), "lock"), Some(TTL));
    let kept = ttl(store.server(), &fence_key(guard.key()).to_string()).unwrap();
    assert_eq!(kept, RETENTION + TTL);

    let _term = call!(client.election("term").campaign()).unwrap();
    assert_eq!(confirmed_ttl(store.server(), "term"), Some(TTL));

    call!(client.versioned("value").create(&1)).unwrap();
    assert_eq!(confirmed_ttl(store.server(), "value"), Some(Duration::MAX));
}

#[tokio::test]
async fn attribute_adopts_another_number_of_permits_only_on_request() {
    functions! {
        #[distributed_lock(key = "k", permits = 5, adopt_permits = adopts, using = client)]
        fn limited(client: &Client, adopts: bool) -> Result<(), Error> {
            Ok(())
        }
    }
    let store = TestStore::new();
    let _permit = call!(store.machine("other").semaphore("k", 2).try_acquire()).unwrap().unwrap();
    for adopts in [false, true] {
        assert_eq!(call!(limited(&store.client(), adopts)).is_ok(), adopts);
    }
}

#[tokio::test]
async fn lock_adopts_permits_only_as_a_permit() {
    let store = TestStore::new();
    let _permit = call!(store.machine("other").semaphore("k", 2).try_acquire()).unwrap().unwrap();
    let permit = store.client().semaphore("k", 5).permits(1);
    for adopts in [false, true] {
        assert_eq!(call!(permit.clone().adopt_permits(adopts).try_acquire()).is_ok(), adopts);
    }
    // With the flag, a plain lock would be acquired by a script, which a quorum lacks.
    let plain = store.client().lock("k");
    assert_eq!(format!("{:?}", plain.clone().adopt_permits(true)), format!("{plain:?}"));
}
