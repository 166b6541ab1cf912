//! Tests of the state machines on the embedded store, in virtual time. Each test sets every reply, loss and delay.

mod cluster_queue;
mod confirm;
mod extension;
mod hold_limits;
#[cfg(tairlock_loom)]
mod interleavings;
mod isolation;
mod leader_watch;
mod lease_manager;
mod outages;
mod properties;
mod queue_hints;
mod releases;
mod renewals;
mod repetitions;
mod requests;
mod server_queue;
#[cfg(feature = "test-util")]
mod test_kit;
mod together;
mod transfer;
mod unpolled;
mod waiting;
mod watch;

use std::{sync::Arc, time::Duration};

use super::*;
use crate::{
    BackendErrorKind, Confirm, Key, Token, Ttl,
    memory::Store,
    op::{ConfirmedOp, MemberSet, Renewal},
    options::LockOptions,
    proto::callers::{Keys, QueueSupport, Ticket},
};

const LIMIT: Duration = Duration::from_secs(1);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_nanos(0) + ms(1_000_000 + millis)
}

fn key() -> Key {
    Key::new("k").unwrap()
}

fn token(name: &str) -> Token {
    Token::from_bytes(name)
}

fn request(ttl: u64, wait: u64) -> LockOptions {
    LockOptions { wait: ms(wait), ..LockOptions::new(key()).ttl(ms(ttl)).unwrap() }
}

/// Returns an acquisition with the token `name` in the client that has these `keys`.
fn caller(keys: &Arc<Keys>, request: &LockOptions, name: &str, now: Timestamp) -> Acquire {
    Acquire::new(keys, request, token(name), LIMIT, 7, now)
}

/// Returns the only acquisition of a client whose server has no queues.
fn acquire(request: &LockOptions, now: Timestamp) -> Acquire {
    caller(&Arc::default(), request, "me", now)
}

/// Returns the place of a caller that has held the lock `name` since `at(0)`.
fn holders_ticket(keys: &Arc<Keys>, name: &str) -> Ticket {
    let options = LockOptions { key: Key::new(name).unwrap(), ..request(30_000, 60_000) };
    let mut machine = caller(keys, &options, "holder", at(0));
    run(&mut machine, at(0), |_| Ok(Response::Granted)).unwrap();
    machine.take_ticket()
}

/// The facts of a lock that the server granted at `now`.
fn granted(token: Token, ttl: Ttl, now: Timestamp) -> GrantFacts {
    GrantFacts {
        token,
        sent: now,
        held_since: now,
        valid_until: now + ttl.validity(),
        fence: None,
        was_queued: false,
        partial: MemberSet::NONE,
        tenure: None,
    }
}

fn lost_reply() -> BackendError {
    BackendError::ambiguous(BackendErrorKind::Timeout, "no reply")
}

/// Polls until the machine waits or is done. Replies come from `answer`, at the time of the send.
fn run<M: StateMachine>(
    machine: &mut M,
    now: Timestamp,
    mut answer: impl FnMut(&Op) -> Result<Response, BackendError>,
) -> Result<M::Output, Timestamp> {
    loop {
        match machine.poll(now) {
            // There is no listener.
            Step::Send { id, op: Op::QueryTtl { .. }, .. } => {
                let error = BackendError::new(BackendErrorKind::Unsupported, "no tracking");
                machine.handle(Event::Reply(id, Err(error)), now);
            }
            Step::Send { id, op, .. } => machine.handle(Event::Reply(id, answer(&op)), now),
            Step::Wait(until) => return Err(until),
            Step::Done(output) => return Ok(output),
        }
    }
}

/// The lease counts from the send, not from the reply.
#[test]
fn lease_counts_from_before_the_send_minus_drift() {
    let mut machine = acquire(&request(10_000, 0), at(0));
    let Step::Send { id, timeout, .. } = machine.poll(at(5)) else { panic!("asks") };
    assert_eq!(timeout, LIMIT);
    machine.handle(Event::Reply(id, Ok(Response::Granted)), at(900));
    match machine.poll(at(900)) {
        Step::Done(AcquireOutcome::Granted(GrantFacts { sent, valid_until, .. })) => {
            assert_eq!((sent, valid_until), (at(5), at(5) + ms(10_000 - 102)));
        }
        other => panic!("{other:?}"),
    }
    assert!(machine.orphaned_tokens().is_empty());
}

#[test]
fn response_timeout_is_a_third_of_a_short_ttl() {
    let mut machine = acquire(&request(300, 0), at(0));
    assert!(matches!(machine.poll(at(0)), Step::Send { timeout, .. } if timeout == ms(100)));
}

#[test]
fn busy_without_wait_and_timed_out_with_wait() {
    let mut machine = acquire(&request(1_000, 0), at(0));
    assert!(matches!(run(&mut machine, at(0), |_| Ok(Response::Busy)), Ok(AcquireOutcome::Busy)));

    let mut machine = acquire(&request(1_000, 500), at(0));
    let mut now = at(0);
    let mut sent_ops = 0;
    let waited = loop {
        let busy = |_: &Op| {
            sent_ops += 1;
            Ok(Response::Busy)
        };
        match run(&mut machine, now, busy) {
            Err(until) => {
                assert!(until > now, "no hot loop");
                now = until;
            }
            Ok(AcquireOutcome::TimedOut { waited, .. }) => break waited,
            Ok(other) => panic!("{other:?}"),
        }
    };
    assert_eq!(waited, ms(500));
    assert!((5..=60).contains(&sent_ops), "{sent_ops} commands in 500 ms");
    assert!(machine.orphaned_tokens().is_empty());
}

#[test]
fn backend_error_is_not_reported_as_busy() {
    let down = || BackendError::new(BackendErrorKind::Unreachable, "down");
    let mut machine = acquire(&request(1_000, 0), at(0));
    let mut sent_ops = 0;
    let out = run(&mut machine, at(0), |_| {
        sent_ops += 1;
        Err(down())
    });
    assert!(
        matches!(out, Ok(AcquireOutcome::Failed(error)) if error.kind() == BackendErrorKind::Unreachable)
    );
    assert_eq!(sent_ops, 2, "a dead idle connection is no outage: one try more, at once");

    let mut machine = acquire(&request(1_000, 400), at(0));
    let mut now = at(0);
    let error = loop {
        match run(&mut machine, now, |_| Err(down())) {
            Err(until) => now = until,
            Ok(AcquireOutcome::Failed(error)) => break error,
            Ok(other) => panic!("{other:?}"),
        }
    };
    assert_eq!(error.kind(), BackendErrorKind::Unreachable);
    assert_eq!(now, at(400));
    assert!(machine.orphaned_tokens().is_empty(), "nothing was ever sent");
}

#[test]
fn permanent_error_fails_at_once() {
    let mut machine = acquire(&request(1_000, 60_000), at(0));
    let out = run(&mut machine, at(0), |_| Err(BackendError::new(BackendErrorKind::Auth, "no")));
    assert!(
        matches!(out, Ok(AcquireOutcome::Failed(error)) if error.kind() == BackendErrorKind::Auth)
    );
}

#[test]
fn lost_grant_is_found_and_counts_from_first_send() {
    let mut store = Store::new();
    let mut machine = acquire(&request(1_000, 0), at(0));
    let Step::Send { id, op, .. } = machine.poll(at(0)) else { panic!("asks") };
    store.apply(&op, at(10)).unwrap();
    machine.handle(Event::Reply(id, Err(lost_reply())), at(333));
    assert!(!machine.orphaned_tokens().is_empty(), "the grant may stand");
    match run(&mut machine, at(333), |op| store.apply(op, at(340))) {
        Ok(AcquireOutcome::Granted(GrantFacts { sent, valid_until, .. })) => {
            assert_eq!((sent, valid_until), (at(0), at(0) + ms(1_000 - 12)));
        }
        other => panic!("{other:?}"),
    }
}

/// A lease that has ended at its reply is not granted.
#[test]
fn late_grant_is_released() {
    let mut store = Store::new();
    let mut machine = acquire(&request(100, 1_000), at(0));
    let Step::Send { id, op, .. } = machine.poll(at(0)) else { panic!("asks") };
    let granted = store.apply(&op, at(0));
    // Equality counts as expired: 100 ms less 3 ms of drift.
    machine.handle(Event::Reply(id, granted), at(97));
    let Step::Send { id, op, .. } = machine.poll(at(97)) else { panic!("gives back") };
    assert!(matches!(op, Op::Release { .. }));
    let released = store.apply(&op, at(98));
    assert_eq!(released, Ok(Response::Released));
    machine.handle(Event::Reply(id, released), at(98));
    let Err(until) = run(&mut machine, at(98), |_| panic!("pauses first")) else { panic!() };
    let out = run(&mut machine, until, |op| store.apply(op, until));
    assert!(matches!(out, Ok(AcquireOutcome::Granted(GrantFacts { sent, .. })) if sent == until));
}

/// Returns a machine whose grant came too late, and the request that releases the grant.
fn late(wait: u64) -> (Acquire, RequestId) {
    let mut machine = acquire(&request(100, wait), at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    machine.handle(Event::Reply(id, Ok(Response::Granted)), at(97));
    let Step::Send { id, op: Op::Release { .. }, .. } = machine.poll(at(97)) else { panic!() };
    (machine, id)
}

#[test]
fn token_with_late_grant_is_not_reused() {
    let (mut machine, id) = late(1_000);
    machine.handle(Event::Reply(id, Err(lost_reply())), at(130));
    let Err(until) = run(&mut machine, at(130), |_| panic!("pauses first")) else { panic!() };
    let Ok(AcquireOutcome::Granted(facts)) = run(&mut machine, until, |_| Ok(Response::Granted))
    else {
        panic!("the wait goes on")
    };
    assert_ne!(facts.token, token("me"), "the release would delete this grant");
    assert_eq!(machine.orphaned_tokens(), [token("me")]);

    let (mut machine, id) = late(120);
    machine.handle(Event::Reply(id, Err(lost_reply())), at(130));
    let out = run(&mut machine, at(130), |_| panic!("the wait is over"));
    assert!(
        matches!(out, Ok(AcquireOutcome::Failed(error)) if error.kind() == BackendErrorKind::Timeout)
    );
    assert!(!machine.orphaned_tokens().is_empty());
}

#[test]
fn own_token_after_release_counts_from_first_send() {
    let (mut machine, id) = late(1_000);
    machine.handle(Event::Reply(id, Ok(Response::Released)), at(98));
    let Err(until) = run(&mut machine, at(98), |_| panic!("pauses first")) else { panic!() };
    let Step::Send { id, .. } = machine.poll(until) else { panic!("asks") };
    // An earlier acquire was in flight on another connection, and has arrived meanwhile.
    machine.handle(Event::Reply(id, Ok(Response::AlreadyHeld)), until);
    assert!(matches!(machine.poll(until), Step::Send { op: Op::Release { .. }, .. }));
}

#[test]
fn unexpected_own_token_counts_from_the_start() {
    let mut machine = acquire(&request(1_000, 1_000), at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    machine.handle(Event::Reply(id, Ok(Response::Busy)), at(1));
    let Err(until) = run(&mut machine, at(1), |_| panic!("pauses first")) else { panic!() };
    let out = run(&mut machine, until, |_| Ok(Response::AlreadyHeld));
    assert!(matches!(out, Ok(AcquireOutcome::Granted(GrantFacts { sent, .. })) if sent == at(0)));
}

#[test]
fn drop_at_any_step_reports_orphaned_tokens() {
    let mut machine = acquire(&request(1_000, 1_000), at(0));
    assert!(machine.orphaned_tokens().is_empty(), "before anything was sent");
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    assert!(!machine.orphaned_tokens().is_empty(), "under way");
    machine.handle(Event::Reply(id, Ok(Response::Busy)), at(1));
    assert!(machine.orphaned_tokens().is_empty(), "refused");
    let Err(until) = run(&mut machine, at(1), |_| panic!()) else { panic!() };
    let Step::Send { id, .. } = machine.poll(until) else { panic!("asks") };
    machine.handle(Event::Reply(id, Err(lost_reply())), until);
    assert!(!machine.orphaned_tokens().is_empty(), "unknown");
}

#[test]
fn ambiguous_failure_leaves_orphaned_token() {
    let mut machine = acquire(&request(3_000, 0), at(0));
    let out = run(&mut machine, at(0), |_| Err(lost_reply()));
    assert!(matches!(out, Ok(AcquireOutcome::Failed(_))));
    assert!(!machine.orphaned_tokens().is_empty(), "both tries may have won");

    let mut machine = acquire(&request(3_000, 0), at(0));
    let mut replies = [Err(lost_reply()), Ok(Response::AlreadyHeld)].into_iter();
    let out = run(&mut machine, at(0), |_| replies.next().unwrap());
    assert!(matches!(out, Ok(AcquireOutcome::Granted(_))));
    assert!(machine.orphaned_tokens().is_empty(), "it is held: undoing it would free it");
}

#[test]
fn caller_behind_a_holder_sends_nothing_until_its_release() {
    let keys = Arc::default();
    let holder = holders_ticket(&keys, "k");
    let mut machine = caller(&keys, &request(1_000, 300), "me", at(0));
    assert_eq!(run(&mut machine, at(0), |_| panic!("sent")).unwrap_err(), at(250));
    drop(holder);
    let out = run(&mut machine, at(5), |_| Ok(Response::Granted));
    assert!(matches!(out, Ok(AcquireOutcome::Granted(_))), "{out:?}");
}

/// Two waiters of one client. The first has just sent its acquire, at `at(0)`.
fn two_waiters(keys: &Arc<Keys>, wait: u64) -> [Acquire; 2] {
    let mut both = ["first", "second"].map(|name| caller(keys, &request(9_000, wait), name, at(0)));
    assert!(matches!(both[0].poll(at(0)), Step::Send { .. }));
    assert!(matches!(both[1].poll(at(0)), Step::Wait(_)));
    both
}

#[test]
fn fault_is_never_busy_for_waiters_behind() {
    let keys = Arc::default();
    let [mut first, mut second] = two_waiters(&keys, 2_000);
    first.handle(Event::Reply(RequestId(1), Err(lost_reply())), at(1_000));
    _ = first.poll(at(1_999));
    let out = run(&mut second, at(2_000), |_| panic!("sent"));
    assert!(matches!(out, Ok(AcquireOutcome::Failed(_))), "{out:?}");

    // The server is silent and no timeout has passed: the second asks by itself.
    let keys = Arc::default();
    let [_first, mut second] = two_waiters(&keys, 500);
    let out = run(&mut second, at(500), |_| Err(lost_reply()));
    assert!(matches!(out, Ok(AcquireOutcome::Failed(_))), "{out:?}");

    // The server said that the lock is held.
    let keys = Arc::default();
    let [mut first, mut second] = two_waiters(&keys, 500);
    first.handle(Event::Reply(RequestId(1), Ok(Response::Busy)), at(1));
    let out = run(&mut second, at(500), |_| panic!("sent"));
    assert!(matches!(out, Ok(AcquireOutcome::TimedOut { .. })), "{out:?}");
}

#[test]
fn unpolled_waiter_keeps_no_free_lock_from_others() {
    let keys = Arc::default();
    let [mut first, mut second] = two_waiters(&keys, 30_000);
    first.handle(Event::Reply(RequestId(1), Ok(Response::Busy)), at(1));
    _ = first.poll(at(1));
    // The lock is released now, and the first waiter is polled no more.
    let mut now = at(100);
    let out = loop {
        match run(&mut second, now, |_| Ok(Response::Granted)) {
            Err(until) => now = until,
            Ok(out) => break out,
        }
    };
    assert!(matches!(out, AcquireOutcome::Granted(_)), "{out:?}");
    assert!(now < at(4_000), "{now:?}");
}

#[test]
fn close_ends_a_wait_and_reports_the_token() {
    let keys = Arc::<Keys>::default();
    let [mut first, mut second] = two_waiters(&keys, 30_000);
    keys.close();
    for machine in [&mut first, &mut second] {
        let out = run(machine, at(5), |_| panic!("sent"));
        assert!(matches!(out, Ok(AcquireOutcome::Closed)), "{out:?}");
    }
    assert!(!first.orphaned_tokens().is_empty(), "its acquire is under way");
    assert!(second.orphaned_tokens().is_empty());
}

/// The wait would end while the caller's own key may still be stored, and would report that as another holder.
#[test]
fn lost_release_of_a_late_grant_ends_a_wait_that_is_shorter_than_the_ttl() {
    let (mut machine, id) = late(200);
    machine.handle(Event::Reply(id, Err(lost_reply())), at(130));
    assert!(matches!(machine.poll(at(130)), Step::Done(AcquireOutcome::Failed(_))));
}
