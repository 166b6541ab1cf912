//! Cases of leases that are extended by hand, or passed on to another client.

use std::time::Duration;

use tairlock::{ConfigError, DetachedLease, Error, LeaseState, LossReason, ReleaseOutcome};

use super::{Context, assert_busy, take};
use crate::{
    HANG_TIMEOUT,
    driver::{Part, TestClient},
};

const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn extension_outlives_the_ttl(context: Context<'_>) {
    let client = context.client();
    let renewed = context.options("renewed");
    for options in [renewed.clone(), context.options("fixed").fixed()] {
        let guard = take(&*client, &options);
        let held = guard.extend(MINUTE).expect("extended");
        assert!(held > MINUTE / 2 && held < MINUTE, "{held:?}");
        let left = context.test_server.ttl(&options.key).expect("the key is there");
        assert!(left > MINUTE / 2, "{left:?}");
        // No extension shortens a lease.
        let still = guard.extend(Duration::from_millis(10)).expect("extended");
        assert!(still > MINUTE / 2, "{still:?}");
        let error = guard.extend(Duration::ZERO).unwrap_err();
        assert!(matches!(error, Error::Config(ConfigError::TtlOutOfRange { .. })), "{error}");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    let guard = take(&*client, &renewed);
    context.test_server.delete(&renewed.key);
    let error = guard.extend(MINUTE).unwrap_err();
    assert!(matches!(error, Error::Lost { reason: LossReason::KeyMissing, .. }), "{error}");
}

pub(super) fn detached_lease_is_resumed_once(context: Context<'_>) {
    let (first, second) = (context.client(), context.client());
    let options = context.options("k").ttl(30_000);
    let guard = take(&*first, &options);
    let lease = guard.lease().clone();
    let detached = guard.detach().expect("it is held");
    assert_eq!(lease.state(), LeaseState::Released);
    assert_eq!(detached.key().as_bytes(), context.stored(&options.key));
    assert_busy(&*first, &options);
    assert!(first.close(), "there is nothing to release");
    let copy: DetachedLease = detached.to_secret().parse().expect("the same");

    let guard = second.resume(copy).expect("it is held still");
    assert!(guard.lease().is_held() && guard.lease().remaining() > Duration::from_secs(20));
    assert_ne!(guard.lease().token(), lease.token(), "the old token opens nothing");
    assert_busy(&*context.client(), &options);
    for client in [&second, &context.client()] {
        let error = client.resume(detached.clone()).map(drop).unwrap_err();
        assert!(matches!(error, Error::Lost { reason: LossReason::HeldByOther, .. }), "{error}");
    }
    assert!(matches!(first.resume(detached), Err(Error::Closed)));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert!(context.test_server.is_released(&options.key));
}

pub(super) fn detached_lease_ends_with_its_ttl(context: Context<'_>) {
    let (client, other) = (context.client(), context.client());
    let options = context.options("k").ttl(context.ttl(600)).wait(10_000);
    let detached = take(&*client, &options).detach().expect("it is held");
    // Nobody renews it, and the next waiter gets the lock.
    let next = take(&*other, &options.clone().ttl(context.ttl(1_200)).wait(60_000));
    let error = client.resume(detached).map(drop).unwrap_err();
    assert!(matches!(error, Error::Lost { reason: LossReason::HeldByOther, .. }), "{error}");
    assert!(next.lease().is_held());
    context.test_server.delete(&options.key);
    assert_eq!(next.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
    let error = next.detach().unwrap_err();
    assert!(matches!(error, Error::Lost { reason: LossReason::KeyMissing, .. }), "{error}");
}

/// A writer that has become a reader is detached as a reader. Resumed as a writer, it would work beside other
/// readers.
pub(super) fn detached_permits_are_resumed_once(context: Context<'_>) {
    let (first, second) = (context.client(), context.client());
    let two_of_three = Part::Permits { of: 3, count: 2 };
    for (key, part, rest) in [
        ("read", Part::Read, Part::Write),
        ("write", Part::Write, Part::Read),
        ("semaphore", two_of_three, two_of_three),
    ] {
        let (options, rest) = (context.options(key).part(part), context.options(key).part(rest));
        let guard = take(&*first, &options.clone().ttl(30_000).fenced());
        let fence = guard.fence();
        let detached = guard.detach().expect("it is held");
        let text = detached.to_secret();
        assert_busy(&*first, &rest);

        let resume = |client: &dyn TestClient| {
            let lease: DetachedLease = text.parse().expect("the same");
            assert_eq!((lease.kind(), lease.permits()), (detached.kind(), detached.permits()));
            client.resume(lease)
        };
        let guard = resume(&*second).expect("it is held still");
        assert_eq!(guard.fence(), fence);
        assert!(guard.lease().remaining() > Duration::from_secs(20));
        assert_busy(&*first, &rest);
        let holders = second.holders(&options).expect("holders");
        let held: Vec<_> = holders.iter().map(|one| (one.is_own(), one.permits())).collect();
        assert_eq!(held, [(true, detached.permits())], "one holder, with the same permits");
        let error = resume(&*first).map(drop).unwrap_err();
        assert!(matches!(error, Error::Lost { reason: LossReason::KeyMissing, .. }), "{error}");
        assert!(guard.extend(MINUTE).expect("extended") > MINUTE / 2);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        assert!(!context.test_server.exists(&options.key), "nothing remains");
    }
    let detach = |part| take(&*first, &context.options("k").part(part)).detach().expect("held");
    let writer = second.resume_writer(detach(Part::Write)).expect("a writer");
    let reader = writer.downgrade().expect("a reader");
    for detached in [detach(Part::Read), reader.detach().expect("held")] {
        let error = second.resume_writer(detached).map(drop).unwrap_err();
        assert!(matches!(error, Error::Config(ConfigError::NoWriter { .. })), "{error}");
    }
}
