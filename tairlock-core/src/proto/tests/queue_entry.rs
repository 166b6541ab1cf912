//! The entry in the server's queue: the callers that have none, its errors, and hand-overs that need a second command.

use super::{
    server_queue::{enqueued, waiter},
    *,
};
use crate::op::{QueueEvent, WaiterId};

#[test]
fn unfair_waiter_joins_no_queue() {
    let mut machine = waiter(&LockOptions { fair: false, ..request(30_000, 60_000) }, at(0));
    let until = run(&mut machine, at(0), |op| {
        assert!(matches!(op, Op::Acquire { .. }), "{op:?}");
        Ok(Response::Busy)
    });
    assert!(until.is_err());
}

/// The user may lack the permission for the queue's scripts.
#[test]
fn late_grant_without_an_entry_is_plainly_released() {
    let mut machine = waiter(&request(100, 1_000), at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    let step = machine.advance(Some(Event::Reply(id, Ok(Response::Granted))), at(97));
    assert!(matches!(step, Step::Send { op: Op::Release { .. }, .. }), "{step:?}");
}

#[test]
fn permanent_error_of_a_refresh_fails_at_once() {
    let (_, mut machine) = enqueued(&request(30_000, 60_000));
    let error = BackendError::new(BackendErrorKind::Auth, "no");
    let out = run(&mut machine, at(1_000), |_| Err(error.clone()));
    assert!(matches!(out, Ok(AcquireOutcome::Failed(_))), "{out:?}");
}

/// A listener can be lost without a sign.
#[test]
fn tracked_key_is_queried_again_after_two_seconds() {
    let (mut store, mut machine) = enqueued(&request(30_000, 60_000));
    let Step::Send { id, op: Op::QueryTtl { .. }, .. } = machine.poll(at(5)) else { panic!() };
    machine.handle(Event::Reply(id, Ok(Response::Ttl(None))), at(5));
    let mut refresh = |now| run(&mut machine, now, |op| store.apply(op, now)).unwrap_err();
    assert_eq!(refresh(at(1_000)), at(2_000), "the next refresh");
    assert_eq!(refresh(at(2_005)), at(2_010), "the query");
}

/// The message arrives while a refresh is in flight. A plain acquire then waits for the replicas, or issues the fence.
#[test]
fn incomplete_handover_is_held_since_its_message() {
    let plain = request(30_000, 60_000);
    let fence = Response::GrantedFenced { fence: 7, already_held: true };
    for (options, reply) in [
        (plain.clone().confirm(Confirm::replicas(1)), Response::AlreadyHeld),
        (LockOptions { fence: true, ..plain }, fence),
    ] {
        let mut machine = waiter(&options, at(0));
        let queued = Response::Queued { position: 5, holder_ttl: None };
        let mut replies = vec![Ok(queued), Ok(Response::Busy)];
        let refresh = run(&mut machine, at(0), |_| replies.pop().unwrap()).unwrap_err();
        assert!(matches!(machine.poll(refresh), Step::Send { op: Op::Enter(_), .. }));
        let event = QueueEvent::HandedOver { fence: None };
        let message = Event::Queue(WaiterId::new(&token("me")), event);
        let step = machine.advance(Some(message), at(1_009));
        let Step::Send { id, op: Op::Confirmed(_) | Op::AcquireFenced { .. }, .. } = step else {
            panic!("{step:?}")
        };
        let step = machine.advance(Some(Event::Reply(id, Ok(reply))), at(1_020));
        let Step::Done(AcquireOutcome::Granted(facts)) = step else { panic!("{step:?}") };
        assert_eq!((facts.sent, facts.held_since), (at(0), at(1_009)));
    }
}
