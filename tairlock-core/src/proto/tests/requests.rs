//! Tests of resumptions, and of replies that fit no request.

use super::{lease_manager::Leases, *};
use crate::{
    Error, LossReason, Operation, Permits,
    lease::{detached::DetachedLease, downgrade, holder::Holder, holders::on_resized},
    op::KeyState,
    options::HoldLimits,
};

/// Returns the lease of a reader, none of whose options is the default.
fn detached() -> DetachedLease {
    DetachedLease {
        key: key(),
        token: token("old").for_permits(Some(Permits::READ)),
        ttl: Ttl::new(ms(300)).unwrap(),
        renew: false,
        fence: None,
        confirm: Some(Confirm::replicas(1)),
        hold: HoldLimits { min: None, max: Some(ms(9_000)) },
        detached_at: 0,
    }
}

#[test]
fn resumption_has_the_terms_of_the_detached_lease() {
    let lease = detached();
    let resumption = Resumption::new(lease.clone(), token("new"), at(0), 0);
    let LockOptions { ttl, renew, confirm, hold, permits, .. } = resumption.options();
    assert_eq!((ttl, renew, confirm), (lease.ttl, lease.renew, lease.confirm));
    assert_eq!((hold.max, permits), (lease.hold.max, Some(Permits::READ)));
    let orphan = resumption.orphan::<()>(at(50));
    assert_eq!((orphan.token, orphan.expires_at), (token("new"), at(350)));
}

#[test]
fn late_or_failed_resumption_grants_nothing() {
    let resumption = Resumption::new(detached(), token("new"), at(0), 0);
    // Equality counts as expired.
    let late = resumption.grant(Ok(Response::Renewed), at(0) + detached().ttl.validity());
    assert!(matches!(late, Err(Error::Lost { reason: LossReason::Expired, .. })), "{late:?}");
    let failed = |kind| resumption.grant(Err(BackendError::new(kind, "no")), at(1));
    assert!(matches!(failed(BackendErrorKind::NoQuorum), Err(Error::NoQuorum { .. })));
    assert!(matches!(failed(BackendErrorKind::Timeout), Err(Error::Backend { .. })));
}

#[test]
fn unexpected_reply_is_an_ambiguous_error_of_its_operation() {
    let odd = || Ok(Response::AckedReplicas(1));
    let (lease, _) = Leases::new().hold("k", 10_000, HoldLimits::default(), crate::time::now());
    let inspect = |reply| Holder::from_reply(key(), Operation::Inspect, reply, |_| false);
    let held = Response::Holder(KeyState { token: token("other"), ttl: None });
    let holder = inspect(Ok(held)).unwrap().unwrap();
    let resumption = Resumption::new(detached(), token("new"), at(0), 0);
    for (error, expected, subject) in [
        (downgrade::on_reply(&lease, odd()).err(), Operation::Renew, "a downgrade"),
        (inspect(odd()).err(), Operation::Inspect, "an inspection"),
        (holder.on_released(key(), odd(), |_| panic!("held")).err(), Operation::ForceRelease, ""),
        (on_resized(&request(300, 0), odd()).err(), Operation::Write, "about permits"),
        (fenced_read(key(), odd()).err(), Operation::Read, "a fenced value"),
        (resumption.grant(odd(), at(1)).err(), Operation::Resume, "resumption of a lease"),
    ] {
        let Some(Error::Backend { operation, error, .. }) = error else { panic!("{error:?}") };
        assert_eq!((operation, error.kind()), (expected, BackendErrorKind::UnexpectedReply));
        let text = format!("{subject} got an unexpected reply");
        assert!(error.is_ambiguous() && error.to_string().contains(&text), "{error}");
    }
}
