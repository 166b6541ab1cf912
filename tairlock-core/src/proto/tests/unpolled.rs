//! Callers whose futures are kept and not polled: they cost the others a moment, and never hold the lock beside them.

use super::{
    outages::end_on_silent_server,
    server_queue::{Enqueued, HOUR, channel, client, facts},
    *,
};

/// Runs a lease manager of the client from `now` to `end`, and returns the time of its first request.
fn work(
    keys: &Arc<Keys>,
    store: &mut Store,
    mut now: Timestamp,
    end: Timestamp,
) -> Option<Timestamp> {
    let mut manager = LeaseManager::<()>::new(LIMIT).with_keys(Arc::clone(keys));
    let mut first = None;
    while now <= end {
        let until = run(&mut manager, now, |op| {
            first.get_or_insert(now);
            store.apply(op, now)
        });
        now = until.unwrap_err();
    }
    first
}

#[test]
fn offer_to_an_unpolled_waiter_lapses() {
    let mut of = Enqueued::new(&request(HOUR, 60_000));
    of.leave("holder", at(100));
    assert_eq!((of.holder(at(349)), of.holder(at(350))), (Some(token("me")), None));
}

/// The future stopped while it connected.
#[test]
fn request_that_is_sent_after_its_token_was_released_is_undone() {
    let (keys, mut store) = (client(Some(channel())), Store::new());
    let mut machine = caller(&keys, &request(HOUR, 60_000), "me", at(0));
    let Step::Send { id, op, .. } = machine.poll(at(0)) else { panic!("an attempt") };
    assert_eq!(work(&keys, &mut store, at(0), at(5_000)), Some(at(1_250)));
    machine.handle(Event::Reply(id, store.apply(&op, at(5_000))), at(5_000));
    let granted = facts(run(&mut machine, at(5_000), |op| store.apply(op, at(5_000))));
    assert_ne!(granted.token, token("me"));
}

#[test]
fn grant_that_nobody_takes_is_released_and_grants_nothing_later() {
    let (keys, mut store) = (client(Some(channel())), Store::new());
    let mut machine = caller(&keys, &request(HOUR, 60_000), "me", at(0));
    let Step::Send { id, op, .. } = machine.poll(at(0)) else { panic!("an attempt") };
    let reply = store.apply(&op, at(0));
    assert_eq!(work(&keys, &mut store, at(0), at(1_500)), Some(at(1_250)));
    let other = Op::Acquire { key: key(), token: token("other"), ttl: Ttl::DEFAULT };
    assert_eq!(store.apply(&other, at(1_500)), Ok(Response::Granted));

    // The future is polled again, and finds the reply from before that release.
    machine.handle(Event::Reply(id, reply), at(2_000));
    let until = run(&mut machine, at(2_000), |op| {
        assert!(!matches!(op, Op::Enter(entry) if entry.token == token("me")));
        store.apply(op, at(2_000))
    });
    assert!(until.is_err(), "{until:?}");
}

#[test]
fn waiter_that_is_polled_keeps_its_token() {
    let mut of = Enqueued::new(&request(HOUR, 60_000));
    for second in 0..5 {
        let (from, end) = (at(second * 1_000), at(second * 1_000 + 999));
        assert!(of.run(from, end).is_none());
        assert_eq!(work(&of.keys, &mut of.store, from, end), None);
    }
    of.leave("holder", at(5_000));
    assert_eq!(facts(of.poll(at(5_000))).token, token("me"));
    assert_eq!(work(&of.keys, &mut of.store, at(5_000), at(9_000)), None);
}

#[test]
fn waiter_that_comes_back_has_its_place_and_another_token() {
    let mut of = Enqueued::new(&request(HOUR, 60_000));
    assert_eq!(work(&of.keys, &mut of.store, at(0), at(1_000)), Some(at(255)));
    assert_eq!(of.apply(&Op::CountWaiters(key()), at(1_000)), Response::Waiters(0));
    assert!(of.poll(at(1_000)).is_err());
    let [(_, Op::Leave { token: left, .. }), (_, Op::Enter(entry))] = &of.sent[..] else {
        panic!("{:?}", of.sent)
    };
    assert_eq!(*left, token("me"));
    assert!(
        entry.token != token("me") && matches!(entry.mode, crate::op::EnterMode::Join(Some(_)))
    );
}

/// The first caller has sent a request. Nobody polls it when the reply arrives.
#[test]
fn caller_behind_an_unpolled_one_asks_after_its_timeout() {
    let (keys, options) = (Arc::default(), request(10_000, 60_000));
    let [mut head, mut next] = ["head", "next"].map(|name| caller(&keys, &options, name, at(0)));
    assert!(matches!(head.poll(at(0)), Step::Send { .. }));
    let mut now = at(0);
    while let Step::Wait(until) = next.poll(now) {
        now = until;
    }
    assert_eq!(now, at(0) + LIMIT + callers::GRACE);
}

/// Returns a caller that gets the `reply` to its first attempt at `now`, after the withdrawal of its token.
fn withdrawn(
    options: &LockOptions,
    reply: Result<Response, BackendError>,
    now: Timestamp,
) -> Acquire {
    let keys = Arc::default();
    let mut machine = caller(&keys, options, "me", at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("an attempt") };
    assert!(work(&keys, &mut Store::new(), at(0), now).is_some());
    machine.handle(Event::Reply(id, reply), now);
    machine
}

/// Lets every request time out, and returns the time at which the caller fails.
fn end_in_silence(mut machine: Acquire, now: Timestamp) -> Timestamp {
    let (outcome, end) = end_on_silent_server(&mut machine, now);
    assert!(matches!(outcome, AcquireOutcome::Failed(_)), "{outcome:?}");
    assert!(machine.orphaned_tokens().contains(&token("me")));
    end
}

#[test]
fn caller_that_comes_back_to_a_silent_server_fails_after_one_timeout() {
    for (ttl, wait) in [(HOUR, 0), (HOUR, 3_000), (2_400, 0)] {
        let machine = withdrawn(&request(ttl, wait), Ok(Response::Granted), at(5_000));
        assert_eq!(end_in_silence(machine, at(5_000)), at(5_000) + LIMIT, "{ttl} {wait}");
    }
}

/// The request has waited 900 ms for a connection of a pool, and then timed out.
#[test]
fn timeout_that_is_reported_late_does_not_put_off_the_end() {
    let machine = withdrawn(&request(HOUR, 1_000), Err(lost_reply()), at(1_900));
    assert_eq!(end_in_silence(machine, at(1_900)), at(1_000) + LIMIT);
}

#[test]
fn caller_that_comes_back_gets_its_attempt_unless_the_server_is_silent() {
    let slow_server = (Ok(Response::Released), 600, LIMIT);
    let broken_connection = (Err(lost_reply()), 10, LIMIT - ms(10));
    let blocked_again = (Err(lost_reply()), 2_000, LIMIT);
    for (reply, took, expected) in [slow_server, broken_connection, blocked_again] {
        let mut machine = withdrawn(&request(HOUR, 0), Ok(Response::Granted), at(5_000));
        let Step::Send { id, op: Op::Release { .. }, .. } = machine.poll(at(5_000)) else {
            panic!("a rollback")
        };
        machine.handle(Event::Reply(id, reply), at(5_000 + took));
        let Step::Send { op: Op::Acquire { .. }, timeout, .. } = machine.poll(at(5_000 + took))
        else {
            panic!("no attempt after {took} ms")
        };
        assert_eq!(timeout, expected);
    }
}

/// The rollback shows that the server is not silent, although the caller reads its reply after the first end.
#[test]
fn answered_rollback_gives_the_retry_its_whole_time() {
    let mut machine = withdrawn(&request(HOUR, 1_000), Err(lost_reply()), at(1_500));
    let Step::Send { id, op: Op::Release { .. }, .. } = machine.poll(at(1_500)) else {
        panic!("a rollback")
    };
    machine.handle(Event::Reply(id, Ok(Response::KeyMissing)), at(2_100));
    let Step::Send { op: Op::Acquire { .. }, timeout, .. } = machine.poll(at(2_100)) else {
        panic!("no attempt")
    };
    assert_eq!(timeout, LIMIT);
}

/// The rollback must first connect, and nothing suggests a silent server.
#[test]
fn caller_that_comes_back_to_a_closed_connection_has_a_whole_timeout() {
    let closed = BackendError::ambiguous(BackendErrorKind::Unreachable, "closed");
    let machine = withdrawn(&request(HOUR, 1_000), Err(closed), at(1_500));
    assert_eq!(end_in_silence(machine, at(1_500)), at(1_500) + LIMIT);
}

/// The error named the rest of the timeout that the retry had.
#[test]
fn timeout_of_a_late_retry_names_the_time_that_the_caller_has_waited() {
    let mut machine = caller(&Arc::default(), &request(HOUR, 0), "me", at(0));
    let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("an attempt") };
    let closed = BackendError::ambiguous(BackendErrorKind::Unreachable, "closed");
    machine.handle(Event::Reply(id, Err(closed)), at(999));
    let Step::Send { id, timeout, .. } = machine.poll(at(999)) else { panic!("a retry") };
    assert_eq!(timeout, ms(1));
    machine.handle(Event::Reply(id, Err(BackendError::no_reply(timeout))), at(1_000));
    let Step::Done(AcquireOutcome::Failed(error)) = machine.poll(at(1_000)) else {
        panic!("a failure")
    };
    assert_eq!(error.to_string(), "no reply within 1s");
}

/// A frozen server executes the first attempt after its rollback, and more than a TTL late. The key
/// outlasts the caller's wait, unless the caller releases it. Another holder still means "busy".
#[test]
fn own_key_that_a_frozen_server_stores_late_is_released() {
    let ways = ["polls", "may queue", "begins in the queue"];
    let cases = |way| [(way, 0, "me"), (way, 1, "me"), (way, 0, "other"), (way, 1, "other")];
    for (way, lost_sweeps, holder) in ways.into_iter().flat_map(cases) {
        let keys = if way == "polls" { Arc::default() } else { client(Some(channel())) };
        if way == "begins in the queue" {
            let mut earlier = caller(&keys, &request(3_000, 0), "earlier", at(0));
            run(&mut earlier, at(0), |_| Ok(Response::Busy)).unwrap();
        }
        let mut machine = caller(&keys, &request(3_000, 10_000), "me", at(0));
        let Step::Send { id, op: first, .. } = machine.poll(at(0)) else { panic!("an attempt") };
        assert_eq!(matches!(first, Op::Enter(_)), way == "begins in the queue");
        let (mut store, mut now, thaw) = (Store::new(), at(2_000), at(7_500));
        store.subscribe(channel());
        assert!(work(&keys, &mut store, at(0), now).is_some(), "the token is withdrawn");
        machine.handle(Event::Reply(id, Err(lost_reply())), now);
        while now < thaw {
            now = run(&mut machine, now, |_| Err(lost_reply())).unwrap_err();
        }
        let other = Op::Acquire { key: key(), token: token("other"), ttl: Ttl::DEFAULT };
        assert_eq!(
            store.apply(if holder == "me" { &first } else { &other }, thaw),
            Ok(Response::Granted)
        );
        let mut losses = 0..lost_sweeps;
        let outcome = loop {
            let answer = |op: &Op| match op {
                Op::ReleaseBatch(_) if losses.next().is_some() => Err(lost_reply()),
                _ => store.apply(op, now),
            };
            match run(&mut machine, now, answer) {
                Ok(outcome) => break outcome,
                Err(until) => now = until,
            }
        };
        match (holder, outcome) {
            ("me", AcquireOutcome::Granted(facts)) => assert_ne!(facts.token, token("me")),
            ("other", AcquireOutcome::TimedOut { .. }) => {}
            wrong => panic!("{way}, lost sweeps: {lost_sweeps}: {wrong:?}"),
        }
    }
}
