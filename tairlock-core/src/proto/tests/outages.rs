//! Tests of the time that a call takes while its server is silent or gone.

use super::{lease_manager::Leases, *};
use crate::{ReleaseOutcome, options::HoldLimits};

/// Runs `machine` on a server that is silent: each operation takes all of its timeout. Returns when it ended.
pub(super) fn end_on_silent_server<M: StateMachine>(
    machine: &mut M,
    mut now: Timestamp,
) -> (M::Output, Timestamp) {
    loop {
        match machine.poll(now) {
            Step::Send { id, timeout, .. } => {
                now = now + timeout;
                machine.handle(Event::Reply(id, Err(lost_reply())), now);
            }
            Step::Wait(until) => now = until,
            Step::Done(output) => return (output, now),
        }
    }
}

#[test]
fn acquire_on_a_silent_server_ends_in_time() {
    for (ttl, wait) in
        [(10_000, 0), (10_000, 500), (10_000, 3_000), (300, 0), (300, 500), (60, 700)]
    {
        let mut machine = acquire(&request(ttl, wait), at(0));
        let (outcome, ended) = end_on_silent_server(&mut machine, at(0));
        assert!(matches!(outcome, AcquireOutcome::Failed(_)), "{outcome:?}");
        assert!(ended <= at(wait) + LIMIT, "ttl {ttl}, wait {wait}: {:?}", ended.since(at(0)));
        assert!(!machine.orphaned_tokens().is_empty(), "the background releases what may be there");
    }
}

#[test]
fn failed_attempt_to_connect_ends_an_acquire_after_its_wait() {
    let mut machine = acquire(&request(10_000, 500), at(0));
    let Step::Send { id, timeout, .. } = machine.poll(at(0)) else { panic!("connects") };
    let now = at(0) + timeout;
    let error = BackendError::new(BackendErrorKind::Unreachable, "no connection");
    machine.handle(Event::Reply(id, Err(error)), now);
    assert!(matches!(machine.poll(now), Step::Done(AcquireOutcome::Failed(_))));
}

#[test]
fn late_grant_at_the_end_is_released_in_the_background() {
    let mut machine = acquire(&request(300, 0), at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    machine.handle(Event::Reply(id, Ok(Response::Granted)), at(1_000));
    assert!(matches!(machine.poll(at(1_000)), Step::Done(AcquireOutcome::Failed(_))));
    assert_eq!(machine.orphaned_tokens(), [token("me")]);
}

/// On a quorum, a renewal has acquired the lock again on a member that had lost it.
#[test]
fn late_partial_renewal_sends_no_release_ahead_of_the_guards() {
    let mut kept = Leases::new();
    let (lease, handle) = kept.hold("a", 3_000, HoldLimits::default(), at(0));
    let Step::Send { id, .. } = kept.manager.poll(at(1_000)) else { panic!("a renewal") };
    let release = kept.manager.start_release(&lease, handle, at(1_000));
    let renewed = Response::Renewed.except_on(MemberSet::of([2]));
    kept.manager.handle(Event::Reply(id, Ok(renewed)), at(1_000));
    let Step::Wait(until) = kept.manager.poll(at(1_000)) else { panic!("too early") };
    let outcome =
        kept.manager.finish_release(release.with_reply(Ok(Response::Released)), at(1_001));
    assert!(matches!(outcome, Ok(ReleaseOutcome::Released)));
    assert!(matches!(kept.manager.poll(until), Step::Send { op: Op::Release { .. }, .. }));
}

/// The acquire may be under way on another connection. A second release must follow before a short lease ends.
#[test]
fn orphan_with_a_short_ttl_is_released_twice() {
    let mut manager: LeaseManager<()> = LeaseManager::new(LIMIT);
    let (key, token, expires_at) = (key(), token("me"), at(300));
    let orphan = OrphanedToken { key, token, expires_at, channel: None, resend: true };
    manager.release_orphan(orphan, at(0));
    let again = run(&mut manager, at(0), |_| Ok(Response::KeyMissing)).unwrap_err();
    assert_eq!(again, at(150));
    let mut releases = 0;
    let rest = run(&mut manager, again, |_| {
        releases += 1;
        Ok(Response::Released)
    });
    assert!(rest.is_err() && releases == 1 && manager.is_idle());
}

/// The first attempt on a quorum left its key on a member, and that member is busy for the next attempts.
#[test]
fn own_key_on_a_quorum_is_not_reported_as_busy() {
    let no_quorum = || BackendError::ambiguous(BackendErrorKind::NoQuorum, "2 of 3 servers failed");
    let last_reply = |ttl| {
        let (mut machine, mut now) = (acquire(&request(ttl, 900), at(0)), at(0));
        let mut replies =
            std::iter::once(Err(no_quorum())).chain(std::iter::repeat(Ok(Response::Busy)));
        loop {
            match run(&mut machine, now, |_| replies.next().expect("endless")) {
                Err(until) => now = until,
                Ok(outcome) => break outcome,
            }
        }
    };
    assert!(matches!(last_reply(1_000), AcquireOutcome::Failed(_)));
    // By now that key has expired, so another client holds the lock.
    assert!(matches!(last_reply(500), AcquireOutcome::TimedOut { .. }));
}

/// The process was stopped before it read the reply, for longer than the key of its first attempt lived.
#[test]
fn own_key_is_not_reported_as_busy_after_a_pause() {
    let mut machine = acquire(&request(900, 500), at(0));
    let no_quorum = BackendError::ambiguous(BackendErrorKind::NoQuorum, "2 of 3 servers failed");
    let again = run(&mut machine, at(0), |_| Err(no_quorum.clone())).expect_err("a pause");
    let Step::Send { id, .. } = machine.poll(again) else { panic!("another attempt") };
    machine.handle(Event::Reply(id, Ok(Response::Busy)), at(1_400));
    assert!(matches!(machine.poll(at(1_400)), Step::Done(AcquireOutcome::Failed(_))));
}
