//! Tests of single reads and writes, and of the budget of a body that repeats them.

use super::*;
use crate::{
    ConfigError, Error,
    proto::{Backoff, RetryBudget, fenced_read, fenced_write},
    value::FencedValue,
};

/// Lets `access` send a request at `now`, and hands it `reply`. Returns the id of the request.
fn reply(
    access: &mut ValueAccess,
    reply: Result<Response, BackendError>,
    now: Timestamp,
) -> RequestId {
    let Step::Send { id, .. } = access.poll(now) else { panic!("sends") };
    access.handle(Event::Reply(id, reply), now);
    id
}

/// Returns the outcome of `op` after these replies.
fn outcome<const N: usize>(
    op: &ValueOp,
    replies: [Result<Response, BackendError>; N],
) -> ValueOutcome {
    let mut access = access(op.clone(), 1, at(0));
    for next in replies {
        reply(&mut access, next, at(0));
    }
    let Step::Done(outcome) = access.poll(at(0)) else { panic!("ends") };
    assert!(matches!(access.poll(at(0)), Step::Wait(Timestamp::NEVER)), "it ends only once");
    outcome
}

fn refused(kind: BackendErrorKind) -> Result<Response, BackendError> {
    Err(BackendError::new(kind, "no"))
}

#[test]
fn lost_write_is_judged_by_the_stored_value() {
    let (ours, theirs) = (Some(WriteId(1)), Some(WriteId(2)));
    const READ: u64 = crate::value::FIRST_CLOCK_VERSION;
    let [swap, fixed] = [READ, 7].map(|version| request().swap(bytes("new"), version, WriteId(1)));
    let (remove, overwrite) =
        (request().remove(READ), request().overwrite(bytes("new"), WriteId(1)));
    for (op, version, value, write_id, expected) in [
        (&swap, READ + 1, "new", ours, Ok(READ + 1)),
        (&swap, READ + 1, "new", theirs, Err("conflict")),
        (&fixed, 8, "new", ours, Ok(8)),
        (&fixed, 8, "new", theirs, Err("unknown")),
        (&remove, READ + 1, "other", theirs, Err("conflict")),
        (&remove, READ + 2, "other", theirs, Err("unknown")),
        (&overwrite, 9, "new", ours, Ok(9)),
        (&overwrite, 9, "new", None, Err("unknown")),
        (&overwrite, 9, "new", theirs, Err("unknown")),
        (&overwrite, 9, "other", None, Err("unknown")),
    ] {
        let stored = StoredValue::new(bytes(value), version, write_id);
        let written = outcome(op, [Err(lost()), Ok(Response::Current(stored))]).written(op);
        let written = written.map_err(|error| match error {
            Error::Conflict { expected: Some(READ), found, .. } if found == Some(version) => {
                "conflict"
            }
            Error::MaybeCommitted { .. } => "unknown",
            other => panic!("{other:?}"),
        });
        assert_eq!(written, expected, "{op:?} finds {value} at {version} by {write_id:?}");
    }
}

#[test]
fn unexpected_reply_leaves_only_a_write_unknown() {
    let (read, remove) = (request().read(), request().remove(7));
    let error = outcome(&read, [Ok(Response::Busy)]).read(&read).unwrap_err();
    assert!(matches!(error, Error::Backend { operation: Operation::Read, .. }), "{error:?}");
    let error = outcome(&remove, [Ok(Response::Busy)]).written(&remove).unwrap_err();
    assert!(matches!(error, Error::MaybeCommitted { .. }), "{error:?}");
}

#[test]
fn read_and_removal_make_the_content_known() {
    let (read, remove) = (request().read(), request().remove(7));
    let stored = StoredValue::new(bytes("5"), 7, None);
    let found = outcome(&read, [Ok(Response::Current(stored.clone()))]);
    assert!(matches!(found.known(&read), CachedValue::Present(known) if known == stored));
    assert_eq!(found.read(&read).unwrap(), Some(stored));
    let removed = outcome(&remove, [Ok(Response::Removed)]);
    assert!(matches!(removed.known(&remove), CachedValue::Absent));
}

#[test]
fn broken_connection_is_retried_at_once_only_once() {
    let mut access = access(request().read(), 1, at(0));
    for _ in 0..2 {
        reply(&mut access, refused(BackendErrorKind::Unreachable), at(0));
    }
    assert!(matches!(access.poll(at(0)), Step::Wait(until) if until > at(0)));
}

#[test]
fn retry_begins_before_the_deadline_or_never() {
    let pause = Backoff::polling(1).next().unwrap();
    for (kind, time, again) in [
        (BackendErrorKind::NotReady, pause * 2, Some(at(0) + pause)),
        (BackendErrorKind::NotReady, pause, None),
        (BackendErrorKind::Unreachable, Duration::ZERO, None),
    ] {
        let mut access = ValueAccess::new(request().read(), LIMIT, at(0) + time, 1, at(0));
        reply(&mut access, refused(kind), at(0));
        match access.poll(at(0)) {
            Step::Wait(until) => assert_eq!(Some(until), again, "{kind:?}"),
            Step::Done(ValueOutcome::Failed(_)) => assert_eq!(None, again, "{kind:?}"),
            other => panic!("{kind:?}: {other:?}"),
        }
    }
}

#[test]
fn late_reply_to_an_earlier_attempt_is_ignored() {
    let mut access = access(request().read(), 1, at(0));
    let first = reply(&mut access, Err(lost()), at(0));
    assert!(matches!(access.poll(at(0)), Step::Send { .. }));
    let step = access.advance(Some(Event::Reply(first, Ok(Response::KeyMissing))), at(0));
    assert!(matches!(step, Step::Wait(Timestamp::NEVER)), "{step:?}");
}

#[test]
fn fenced_replies_become_results() {
    let write = |reply| fenced_write(request().key, 3, reply);
    assert!(write(Ok(Response::FencedWritten)).is_ok());
    let stale = write(Ok(Response::StaleFence(4)));
    assert!(matches!(stale, Err(Error::StaleFence { fence: 3, newest: 4, .. })));
    assert!(matches!(write(Err(lost())), Err(Error::MaybeCommitted { .. })));
    assert!(matches!(write(refused(BackendErrorKind::Permission)), Err(Error::Backend { .. })));

    let value = FencedValue { value: bytes("5"), fence: 3 };
    let read = fenced_read(request().key, Ok(Response::Fenced(value.clone())));
    assert_eq!(read.unwrap(), Some(value));
}

#[test]
fn retry_budget_ends_with_its_attempts_or_time() {
    let budget = |attempts| RetryBudget::try_new(attempts, ms(100), 1, at(0));
    assert_eq!(budget(0).unwrap_err(), ConfigError::ZeroAttempts);

    let mut three = budget(3).unwrap();
    assert_eq!(three.after_conflict(at(1), None).unwrap(), at(1));
    let again = three.after_conflict(at(2), None).unwrap();
    assert!(at(2) < again && again <= at(26), "{again:?}");
    let error = three.after_conflict(at(30), None).unwrap_err();
    assert!(matches!(error, Error::Exhausted { attempts: 3, elapsed, .. } if elapsed == ms(30)));

    assert!(budget(3).unwrap().after_conflict(at(99), None).is_ok());
    assert!(budget(3).unwrap().after_conflict(at(100), None).is_err());
}
