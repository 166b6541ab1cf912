//! Tests of single requests, releases and resumptions: their second attempts, and their results.

use super::{lease_manager::Leases, *};
use crate::{
    Error, LossReason, Operation, Permits, ReleaseOutcome,
    lease::{detached::DetachedLease, downgrade, holder::Holder, holders::on_resized},
    op::KeyState,
    options::HoldLimits,
};

fn refused() -> BackendError {
    BackendError::new(BackendErrorKind::Unreachable, "refused")
}

fn broken() -> BackendError {
    BackendError::ambiguous(BackendErrorKind::Unreachable, "broken pipe")
}

/// Returns the number of attempts of `machine`, three at most. Each fails with `error` at `now`.
fn attempts(mut machine: impl StateMachine, error: &BackendError, now: Timestamp) -> usize {
    let mut count = 0;
    let mut step = machine.poll(at(0));
    while let (Step::Send { id, .. }, 0..3) = (step, count) {
        count += 1;
        let stray = Event::Reply(RequestId(99), Ok(Response::Released));
        assert!(matches!(machine.advance(Some(stray), now), Step::Wait(Timestamp::NEVER)));
        step = machine.advance(Some(Event::Reply(id, Err(error.clone()))), now);
    }
    assert!(matches!(machine.poll(now), Step::Wait(Timestamp::NEVER)), "it ends only once");
    count
}

fn release(leases: &mut Leases, name: &str) -> Release {
    let (lease, handle) = leases.hold(name, 10_000, HoldLimits::default(), at(0));
    leases.manager.start_release(&lease, handle, at(0))
}

#[test]
fn request_is_repeated_once_if_safe_and_in_time() {
    let replica =
        BackendError::from_server("READONLY", "You can't write against a read only replica.");
    for (error, now, if_idempotent, otherwise) in [
        (refused(), at(999), 2, 2),
        (refused(), at(0) + LIMIT, 1, 1),
        (replica, at(1), 2, 2),
        (broken(), at(1), 2, 1),
        (lost_reply(), at(1), 1, 1),
    ] {
        let single = |idempotent| SingleRequest::new(Op::Inspect(key()), LIMIT, idempotent);
        assert_eq!(attempts(single(true), &error, now), if_idempotent, "{error}");
        assert_eq!(attempts(single(false), &error, now), otherwise, "{error}");
        let release = release(&mut Leases::new(), "a");
        assert_eq!(attempts(release, &error, now), if_idempotent, "{error}");
    }
}

#[test]
fn release_after_a_refused_attempt_reports_a_loss() {
    let mut release = release(&mut Leases::new(), "a");
    let mut replies = [Err(refused()), Ok(Response::KeyMissing)].into_iter();
    let done = run(&mut release, at(0), |_| replies.next().unwrap()).unwrap();
    assert_eq!(done.reply, Ok(Response::KeyMissing), "the first attempt removed nothing");
}

#[test]
fn release_batch_repeats_only_the_failed_part() {
    let mut leases = Leases::new();
    let mut batch = ReleaseBatch::new(["a", "b"].map(|name| release(&mut leases, name)).into());
    let Step::Send { id: first, op, .. } = batch.poll(at(0)) else { panic!("sends") };
    assert!(matches!(&op, Op::ReleaseBatch(both) if both.len() == 2), "{op:?}");
    let replies = Ok(Response::Batch(vec![Err(refused()), Ok(Response::Released)]));
    batch.handle(Event::Reply(first, replies), at(1));

    let Step::Send { id, op, .. } = batch.poll(at(1)) else { panic!("sends again") };
    assert_eq!(op.key(), Some(&Key::new("a").unwrap()), "a single release is no batch");
    // A reply to the first request does not answer the second.
    batch.handle(Event::Reply(first, Err(lost_reply())), at(2));
    assert!(matches!(batch.poll(at(2)), Step::Wait(Timestamp::NEVER)));
    batch.handle(Event::Reply(id, Ok(Response::Released)), at(2));
    let Step::Done(replies) = batch.poll(at(2)) else { panic!("done") };
    let finish = |reply| leases.manager.finish_release(reply, at(2)).unwrap();
    assert_eq!(replies.into_iter().map(finish).collect::<Vec<_>>(), [ReleaseOutcome::Released; 2]);
}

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
