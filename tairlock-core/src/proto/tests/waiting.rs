//! The wait for a busy lock: its start, its last attempt, and what it tells the caller and the waiters behind.

use super::{
    server_queue::{channel, waiter},
    *,
};
use crate::{
    Error,
    keys::{LeaseTerms, QueuePlace},
    token::permits::Permits,
};

/// Returns a machine that found the lock busy at `at(0)`, and whose query found the TTL `left`.
fn listening(options: &LockOptions, ticket: Option<&Ticket>, left: Option<Duration>) -> Acquire {
    let mut machine = acquire(options, at(0)).with_ticket(ticket.map(Ticket::view));
    for reply in [Response::Busy, Response::Ttl(left)] {
        let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("a request") };
        machine.handle(Event::Reply(id, Ok(reply)), at(0));
    }
    machine
}

fn no_quorum() -> BackendError {
    BackendError::ambiguous(BackendErrorKind::NoQuorum, "1 of 3")
}

fn polling(interval: Duration, wait: u64) -> LockOptions {
    request(30_000, wait).poll_interval(interval).unwrap()
}

#[test]
fn poller_only_asks_after_its_pauses_and_at_the_deadline() {
    let (mut machine, mut now) = (waiter(&polling(ms(100), 60_000), at(0)), at(0));
    let mut attempts = Vec::new();
    let outcome = loop {
        match machine.poll(now) {
            Step::Send { id, op, .. } => {
                assert!(matches!(op, Op::Acquire { .. }), "{op:?}");
                attempts.push(now);
                machine.handle(Event::Reply(id, Ok(Response::Busy)), now);
                machine.handle(Event::KeyChanged, now);
            }
            Step::Wait(until) => now = until,
            Step::Done(outcome) => break outcome,
        }
    };
    assert!(matches!(outcome, AcquireOutcome::TimedOut { .. }) && machine.has_waited());
    assert_eq!(attempts.pop(), Some(at(60_000)));
    let pauses = || attempts.windows(2).map(|pair| pair[1].since(pair[0]));
    let (least, most) = (pauses().min().unwrap(), pauses().max().unwrap());
    assert!((ms(50)..ms(55)).contains(&least) && (ms(145)..ms(150)).contains(&most));
}

#[test]
fn pollers_neither_wait_for_local_callers_nor_delay_them() {
    let queue = Arc::<WaitQueue>::default();
    let (poller, plain) = (polling(ms(5_000), 60_000), request(30_000, 60_000));
    let mut tickets = Vec::new();
    for (options, asks) in [(&poller, true), (&plain, true), (&poller, true), (&plain, false)] {
        let ticket = queue.join_lock(options).unwrap();
        let mut machine = acquire(options, at(0)).with_ticket(Some(ticket.view()));
        assert_eq!(matches!(machine.poll(at(0)), Step::Send { .. }), asks, "{}", tickets.len());
        tickets.push(ticket);
    }
    // The last caller stands behind the second one, and would not learn of a lease.
    let terms = LeaseTerms { ttl: plain.ttl, confirm: None };
    let place = QueuePlace { token: token("poller"), lease_start: at(0) };
    assert!(!tickets[2].view().transfer_place(terms, place));
}

#[test]
fn endless_poll_interval_ends_with_the_wait() {
    let mut machine = waiter(&polling(Duration::MAX, 500), at(0));
    assert_eq!(run(&mut machine, at(0), |_| Ok(Response::Busy)).err(), Some(at(500)));
}

#[test]
fn streak_pauses_only_for_waiters_outside_a_queue() {
    let plain = request(30_000, 60_000);
    let poller = polling(ms(100), 60_000);
    let reader = plain.clone().with_permits(Permits::READ);
    for (options, channel, support, is_subscribed, pauses) in [
        (&plain, None, QueueSupport::Full, false, true),
        (&plain, Some(channel()), QueueSupport::Full, false, true),
        (&plain, Some(channel()), QueueSupport::Full, true, false),
        (&plain, Some(channel()), QueueSupport::Full, false, false),
        (&reader, None, QueueSupport::None, false, false),
        (&poller, None, QueueSupport::None, false, false),
    ] {
        let (queue, tracker) = (Arc::<WaitQueue>::default(), Arc::<ContentionTracker>::default());
        queue.set_support(support);
        queue.set_subscribed(is_subscribed);
        let waits_until = |now| {
            let ticket = queue.join(&key());
            let mut machine = acquire(options, now)
                .with_contention(Arc::clone(&tracker))
                .with_ticket(Some(ticket.view()))
                .with_server_queue(channel.clone());
            run(&mut machine, now, |_| Ok(Response::Granted)).err()
        };
        assert_eq!(waits_until(at(0)), None);
        tracker.record_release(&key(), at(20));
        assert_eq!(waits_until(at(20)), pauses.then(|| at(21)), "{support:?} {is_subscribed}");
    }
}

#[test]
fn invalidation_is_followed_by_a_query() {
    let mut machine = listening(&request(30_000, 60_000), None, Some(ms(500)));
    assert!(matches!(machine.poll(at(0)), Step::Wait(until) if until == at(502)));
    let step = machine.advance(Some(Event::KeyChanged), at(1));
    assert!(matches!(step, Step::Send { op: Op::QueryTtl { .. }, .. }), "{step:?}");
}

#[test]
fn lock_with_permits_is_polled_whatever_its_ttl() {
    let reader = request(30_000, 60_000).with_permits(Permits::READ);
    let step = listening(&reader, None, Some(ms(500))).poll(at(8));
    assert!(matches!(step, Step::Send { op: Op::Acquire { .. }, .. }), "{step:?}");
}

#[test]
fn invalidation_at_the_deadline_gets_an_attempt() {
    let mut machine = listening(&request(30_000, 500), None, None);
    let step = machine.advance(Some(Event::KeyChanged), at(500));
    assert!(matches!(step, Step::Send { op: Op::Acquire { .. }, .. }), "{step:?}");
}

#[test]
fn timeout_tells_whether_the_key_never_expires() {
    let options = request(30_000, 500);
    for holder_ttl in [None, Some(ms(10_000))] {
        let answer = |op: &Op| match op {
            Op::Enter(_) => Ok(Response::Queued { position: 5, holder_ttl }),
            Op::Leave { .. } => Ok(Response::HeldByOther),
            _ => Ok(Response::Busy),
        };
        let mut queued = waiter(&options, at(0));
        run(&mut queued, at(0), answer).unwrap_err();
        for mut machine in [queued, listening(&options, None, holder_ttl)] {
            let out = run(&mut machine, at(500), answer);
            let Ok(AcquireOutcome::TimedOut { never_expires, .. }) = out else { panic!("{out:?}") };
            assert_eq!(never_expires, holder_ttl.is_none());
        }
    }
}

#[test]
fn reply_to_another_request_changes_nothing() {
    let mut machine = acquire(&request(1_000, 0), at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("asks") };
    for ((mut machine, id), reply) in
        [((machine, id), Response::Granted), (late(1_000), Response::Released)]
    {
        let step = machine.advance(Some(Event::Reply(RequestId(id.0 - 1), Ok(reply))), at(98));
        assert!(matches!(step, Step::Wait(Timestamp::NEVER)), "{step:?}");
    }
}

#[test]
fn grant_hands_over_for_a_second_after_contention() {
    let tracker = Arc::<ContentionTracker>::default();
    let new = |now| acquire(&request(30_000, 60_000), now).with_contention(Arc::clone(&tracker));
    let grant = |mut machine: Acquire, now| {
        let out = run(&mut machine, now, |_| Ok(Response::Granted));
        let Ok(AcquireOutcome::Granted(facts)) = out else { panic!("{out:?}") };
        (machine.has_waited(), facts.hands_over)
    };
    let mut first = new(at(0));
    run(&mut first, at(0), |_| Ok(Response::Busy)).unwrap_err();
    assert_eq!(grant(new(at(999)), at(999)), (false, true));
    assert_eq!(grant(new(at(1_000)), at(1_000)), (false, false));
    assert_eq!(grant(first, at(5_000)), (true, true), "a caller that has waited always does");
}

#[test]
fn head_is_passed_only_after_it_should_have_acted() {
    for (is_listening, due) in [(false, 1_000), (true, 502)] {
        let (queue, options) = (Arc::<WaitQueue>::default(), request(30_000, 60_000));
        let (first, second) = (queue.join(&key()), queue.join(&key()));
        let mut head = if is_listening {
            listening(&options, Some(&first), Some(ms(500)))
        } else {
            acquire(&options, at(0)).with_ticket(Some(first.view()))
        };
        _ = head.poll(at(0));
        for (now, is_passed) in [(0, false), (due + 9, false), (due + 10, true)] {
            _ = second.view().check_heads(ms(10), at(now));
            assert_eq!(second.is_head(), is_passed, "due at {due}, checked at {now}");
        }
    }
}

/// The members may be busy with the key that the failed attempt has left.
#[test]
fn own_key_on_a_quorum_is_not_busy_for_others() {
    let [(mut first, _a), (mut second, _b)] = two_waiters(&Arc::default(), 500);
    first.handle(Event::Reply(RequestId(1), Err(no_quorum())), at(1));
    run(&mut first, at(100), |_| Ok(Response::Busy)).unwrap_err();
    let out = run(&mut second, at(500), |op| panic!("{op:?}"));
    assert!(matches!(out, Ok(AcquireOutcome::Failed(_))), "{out:?}");
}

#[test]
fn missing_quorum_has_an_error_of_its_own() {
    let error = |error| AcquireOutcome::Failed(error).into_grant(&request(1_000, 0));
    assert!(matches!(error(no_quorum()), Err(Error::NoQuorum { .. })));
    assert!(matches!(error(lost_reply()), Err(Error::Backend { .. })));
}
