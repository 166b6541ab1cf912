//! Cases of `inspect` and `force_release`.

use std::{
    thread,
    time::{Duration, SystemTime},
};

use tairlock::{
    BackendErrorKind, ConfigError, Error, LeaseState, LockKind, LossReason, Operation,
    ReleaseOutcome,
};

use super::{Context, take};
use crate::{
    driver::{Config, Part, TestClient},
    real_time::wait_until,
};

const SOON: Duration = Duration::from_secs(10);

pub(super) fn inspect_shows_the_holder(context: Context<'_>) {
    let config = Config { label: Some("worker@3/a"), ..Config::default() };
    let (holder, other) = (context.client_with(&config), context.client());
    assert_eq!(other.inspect(&context.key("k")).expect("free"), None);
    let before = SystemTime::now() - Duration::from_millis(1);
    let guard = take(&*holder, &context.options("k").ttl(20_000));
    for (client, own) in [(&holder, true), (&other, false), (&holder.another(), true)] {
        let seen = client.inspect(&context.key("k")).expect("inspect").expect("it is held");
        assert_eq!((seen.label(), seen.foreign()), (Some("worker@3/a"), None));
        assert_eq!(seen.is_own(), own);
        let since = seen.since().expect("its token says so");
        assert!(before <= since && since <= SystemTime::now());
        let left = seen.remaining().expect("it dies of itself");
        assert!(left <= Duration::from_secs(20) && left > Duration::from_secs(12), "{left:?}");
        let token = String::from_utf8_lossy(guard.lease().token().as_bytes()).into_owned();
        let secret = token.rsplit_once('/').expect("a label").1;
        assert!(!format!("{seen:?}").contains(secret));
    }
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert_eq!(holder.inspect(&context.key("k")).expect("free again"), None);
}

pub(super) fn waiting_clients_are_counted(context: Context<'_>) {
    let (holder, waiter) = (context.client(), context.client());
    let key = context.key("k");
    let count = || holder.waiters(&key).expect("a number");
    let guard = take(&*holder, &context.options("k"));
    assert_eq!(count(), 0);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.acquire(&context.options("k").wait(60_000)).map(drop));
        // No event tells when the other client waits.
        while count() == 0 {}
        drop(guard);
        waiting.join().expect("no panic").expect("its turn");
    });
    assert_eq!(count(), 0);
}

/// Another library's token, or any other string, is reported and causes no panic.
pub(super) fn inspect_shows_a_foreign_value(context: Context<'_>) {
    let client = context.client();
    for text in ["", "OK", "42", "locked by hand\r\n", "a@b/c", "é\0"] {
        context.test_server.steal(&context.key("k"), text);
        let seen = client.inspect(&context.key("k")).expect("inspect").expect("held");
        assert!(seen.foreign().is_some() && !seen.is_own(), "{text:?}: {seen:?}");
        assert_eq!((seen.label(), seen.since()), (None, None));
        assert!(seen.remaining().is_some_and(|left| left <= Duration::from_secs(60)));
        assert!(client.force_release_holder(&context.key("k"), &seen).expect("taken"), "{text:?}");
        context.test_server.steal(&context.key("k"), text);
        let taken = client.force_release(&context.key("k")).expect("taken").expect("held");
        assert_eq!(taken.foreign(), seen.foreign());
        assert!(!context.test_server.exists(&context.key("k")));
    }
}

pub(super) fn force_release_ends_the_lease(context: Context<'_>) {
    let config = Config { label: Some("stuck"), ..Config::default() };
    let (holder, operator) = (context.client_with(&config), context.client());
    assert_eq!(operator.force_release(&context.key("k")).expect("free"), None);
    let ttl = context.ttl(600);
    let guard = take(&*holder, &context.options("k").ttl(ttl));
    let was = operator.force_release(&context.key("k")).expect("taken").expect("it was held");
    assert_eq!((was.label(), was.is_own()), (Some("stuck"), false));
    assert!(was.remaining().is_some_and(|left| left <= Duration::from_millis(ttl)));
    assert!(!context.test_server.exists(&context.key("k")));
    assert_eq!(guard.lease().wait_lost(SOON), Some(LossReason::KeyMissing));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Expired);
    drop(take(&*operator, &context.options("k")));

    // The client's own lease is lost at once, and the next waiter waits neither for a renewal nor for a hold.
    let guard = take(&*operator, &context.options("own").ttl(60_000).wait(1_000));
    let was = operator.force_release(&context.key("own")).expect("taken").expect("it was held");
    assert!(was.is_own());
    assert_eq!(guard.lease().state(), LeaseState::Lost(LossReason::KeyMissing));
    let next = take(&*operator, &context.options("own").ttl(60_000).min_hold(60_000).wait(5_000));
    assert!(matches!(next.release(), Ok(ReleaseOutcome::Retained { .. })));
    let was = operator.force_release(&context.key("own")).expect("taken").expect("it is kept");
    assert!(!was.is_own(), "it was released, and only the server keeps it");
    drop(take(&*operator, &context.options("own").wait(5_000)));
    drop(guard);
}

pub(super) fn inspect_and_force_release_refuse_foreign_types(context: Context<'_>) {
    let client = context.client();
    context.test_server.put_foreign(&context.key("k"));
    let key = context.key("k");
    for (result, operation) in [
        (client.inspect(&key), Operation::Inspect),
        (client.force_release(&key), Operation::ForceRelease),
    ] {
        let error = result.expect_err("no lock");
        assert_eq!(
            error.backend_error().expect("a fault").kind(),
            BackendErrorKind::WrongType,
            "{error}"
        );
        assert!(error.to_string().contains(context.name), "names the key: {error}");
        assert!(matches!(error, Error::Backend { operation: of, .. } if of == operation));
    }
    assert!(context.test_server.exists(&key), "nothing is lost");
    context.test_server.delete(&key);
    let empty = client.inspect(b"").expect_err("empty");
    assert!(matches!(empty, Error::Config(ConfigError::EmptyKey)));
    assert!(matches!(client.force_release(b""), Err(Error::Config(ConfigError::EmptyKey))));
    client.close();
    assert!(matches!(client.inspect(&key), Err(Error::Closed)));
    assert!(matches!(client.force_release(&key), Err(Error::Closed)));
}

fn named(context: Context<'_>, label: &'static str) -> Box<dyn TestClient> {
    context.client_with(&Config { label: Some(label), ..Config::default() })
}

pub(super) fn status_shows_holders_and_waiters_in_order(context: Context<'_>) {
    let [holder, early, late] = ["holder", "z-early", "a-late"].map(|it| named(context, it));
    let permits = |count| Some(Part::Permits { of: 3, count });
    for (name, kind, parts, counts) in [
        ("plain", LockKind::Exclusive, [None; 3], [1, 1, 1]),
        (
            "rw",
            LockKind::ReadWrite,
            [Part::Read, Part::Write, Part::Read].map(Some),
            [1, u32::MAX, 1],
        ),
        ("permits", LockKind::Semaphore { permits: 3 }, [2, 3, 1].map(permits), [2, 3, 1]),
    ] {
        let status = || holder.status(&context.key(name)).expect("a status");
        let free = status();
        assert_eq!((free.kind(), free.holders().len(), free.waiting()), (None, 0, Some(0)));
        let options = parts.map(|part| {
            part.into_iter()
                .fold(context.options(name).ttl(60_000).wait(120_000), |it, part| it.part(part))
        });
        let guard = take(&*holder, &options[0]);
        thread::scope(|scope| {
            let began = SystemTime::now();
            for (place, client) in [(1, &early), (2, &late)] {
                let options = &options[place];
                scope.spawn(move || drop(take(&**client, options)));
                wait_until("it stands in the queue", || status().waiters().len() == place);
            }
            let mut seen = status();
            // On a busy machine, a waiter may miss a refresh, and be absent for a moment.
            wait_until("both have waited for a while", || {
                seen = status();
                seen.waiters().get(1).is_some_and(|it| it.waited() >= Duration::from_millis(20))
            });
            let elapsed = began.elapsed().expect("a clock") + Duration::from_millis(5);
            drop(guard);
            let holders: Vec<_> =
                seen.holders().iter().map(|it| (it.label(), it.is_own())).collect();
            assert_eq!((seen.kind(), holders), (Some(kind), vec![(Some("holder"), true)]));
            assert_eq!((seen.permits_in_use(), seen.waiting()), (counts[0].into(), Some(2)));
            let waiters: Vec<_> =
                seen.waiters().iter().map(|it| (it.label(), it.permits())).collect();
            assert_eq!(waiters, [(Some("z-early"), counts[1]), (Some("a-late"), counts[2])]);
            let [first, second] = [0, 1].map(|place| seen.waiters()[place].waited());
            assert!(second <= first && first <= elapsed, "{seen:?} within {elapsed:?}");
        });
    }
}

pub(super) fn release_of_one_holder_spares_the_next(context: Context<'_>) {
    let [stuck, next, operator] = ["stuck", "next", "operator"].map(|it| named(context, it));
    let (key, options) = (context.key("k"), context.options("k").ttl(600_000).wait(120_000));
    let _stuck = take(&*stuck, &options);
    let seen = operator.inspect(&key).expect("inspect").expect("it is held");
    let guard = thread::scope(|scope| {
        let waiting = scope.spawn(|| take(&*next, &options));
        wait_until("the next one waits", || {
            operator.status(&key).expect("a status").waiting() == Some(1)
        });
        assert!(operator.force_release_holder(&key, &seen).expect("a release"));
        waiting.join().expect("its turn")
    });
    assert!(!operator.force_release_holder(&key, &seen).expect("a release"));
    let holder = operator.inspect(&key).expect("inspect").expect("it is held");
    assert_eq!(holder.label(), Some("next"));
    // The client's own lease is lost at once.
    assert!(next.force_release_holder(&key, &holder).expect("a release"));
    assert_eq!(guard.lease().state(), LeaseState::Lost(LossReason::KeyMissing));
}

pub(super) fn release_of_one_holder_spares_the_others(context: Context<'_>) {
    let [client, operator] = ["same label", "operator"].map(|it| named(context, it));
    for (name, part) in [("rw", Part::Read), ("permits", Part::Permits { of: 2, count: 1 })] {
        let (key, options) = (context.key(name), context.options(name).part(part).ttl(600_000));
        let _guards = [take(&*client, &options), take(&*client, &options)];
        let ids = || {
            Vec::from_iter(
                operator.status(&key).expect("a status").holders().iter().map(|it| it.id()),
            )
        };
        let seen = operator.status(&key).expect("a status");
        let [first, second] = seen.holders() else { panic!("{seen:?}") };
        assert_ne!(first.id(), second.id());
        assert!(operator.force_release_holder(&key, first).expect("a release"));
        assert!(!operator.force_release_holder(&key, first).expect("a release"));
        assert_eq!(ids(), [second.id()]);
        drop(take(&*operator, &options.wait(0)));
    }
}
