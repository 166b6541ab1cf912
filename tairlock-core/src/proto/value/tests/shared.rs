//! Tests of updates that share a commit.

use super::{
    client::{Client, server, text},
    *,
};
use crate::value::CachedValue::Unknown;

#[test]
fn queued_updates_share_one_write() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let mut updates = ["a", "b", "c"].map(|text| (text, client.update(&request())));
    let copies = updates.each_mut().map(|(text, update)| client.append(update, text, at(0)));
    assert_eq!(copies, ["-", "-a", "-ab"], "each continues on the copy of the one ahead");
    client.commit(&mut server, at(0));
    assert!(updates.iter_mut().all(|(_, update)| client.is_committed(update)));
    assert_eq!((text(&mut server).as_str(), server.sent_ops.len()), ("-abc", 1));
    assert_eq!(client.poll(&mut updates[0].1, at(0)).err(), Some(Timestamp::NEVER), "it has ended");
}

#[test]
fn group_that_creates_and_removes_a_value_only_reads() {
    let mut server = Server::default();
    let mut client = Client::new(&mut server);
    let [mut creating, mut removing] = [(); 2].map(|()| client.update(&request()));
    client.compute(&mut creating, Change::Write(bytes("a")));
    client.compute(&mut removing, Change::Remove);
    client.read_for(&mut removing, &mut server, at(0));
    assert!(client.is_committed(&mut creating) && client.is_committed(&mut removing));
}

#[test]
fn failed_computation_leaves_no_trace_in_the_copy() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let [mut first, mut failed, mut last] = [(); 3].map(|()| client.update(&request()));
    client.append(&mut first, "a", at(0));
    assert!(matches!(client.poll(&mut failed, at(0)), Ok(UpdateStep::Compute(_))));
    failed.computed(Change::Nothing);
    assert!(client.poll(&mut failed, at(0)).is_err(), "its error may be due to the first change");
    assert_eq!(client.append(&mut last, "b", at(0)), "-a");
    client.commit(&mut server, at(0));
    assert!(matches!(client.poll(&mut failed, at(0)), Ok(UpdateStep::Unchanged)));
    assert!(client.is_committed(&mut first) && client.is_committed(&mut last));
    assert_eq!(text(&mut server), "-ab");
}

#[test]
fn conflict_runs_all_members_again_in_order() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let mut updates = [(); 3].map(|()| client.update(&request()));
    for update in &mut updates {
        client.append(update, "x", at(0));
    }
    server.do_now(request().overwrite(bytes("+"), write_id()));
    client.commit(&mut server, at(0));
    // The last is polled first, and waits for its turn.
    assert!(client.poll(&mut updates[2], at(0)).is_err());
    let copies = updates.each_mut().map(|update| client.append(update, "y", at(0)));
    assert_eq!(copies, ["+", "+y", "+yy"]);
    client.commit(&mut server, at(0));
    assert!(updates.iter_mut().all(|update| client.is_committed(update)));
    assert_eq!(text(&mut server), "+yyy");
    let summary = updates[0].summary();
    assert_eq!((summary.writes, summary.conflicts), (2, 1));
}

/// The client itself writes the value by other means, and each time so. Only attempts count towards `max_attempts`.
#[test]
fn value_that_the_client_writes_during_a_computation_costs_an_attempt() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let mut update = client.update(&request());
    assert!(matches!(client.poll(&mut update, at(0)), Ok(UpdateStep::Compute(_))));
    server.do_now(request().overwrite(bytes("+"), write_id()));
    client.entry.observe(&server.there().into());
    update.computed(Change::Write(bytes("x")));
    assert!(client.poll(&mut update, at(0)).is_err(), "it is sent");
    client.commit(&mut server, at(0));
    assert!(matches!(client.poll(&mut update, at(0)), Ok(UpdateStep::Compute(_))));
    let summary = update.summary();
    assert_eq!((summary.writes, summary.conflicts), (1, 1));
}

#[test]
fn updates_with_other_terms_are_committed_apart() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let expiring = request().expire(Expiry::After(ms(100))).unwrap();
    let (mut plain, mut other) = (client.update(&request()), client.update(&expiring));
    client.append(&mut plain, "a", at(0));
    assert!(client.poll(&mut other, at(0)).is_err(), "it waits until the write is sent");
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = commit.poll(at(0)) else { panic!("sends") };
    // The next group forms on top of the write under way.
    assert_eq!(client.append(&mut other, "b", at(0)), "-a");
    let reply = server.answer(&op, at(0));
    commit.handle(Event::Reply(id, reply), at(0));
    client.commit = Some(commit);
    client.commit(&mut server, at(0));
    assert!(client.is_committed(&mut plain));
    assert!(client.poll(&mut other, at(0)).is_err(), "it starts the next commit");
    client.commit(&mut server, at(0));
    assert!(client.is_committed(&mut other));
    assert_eq!((text(&mut server).as_str(), server.sent_ops.len()), ("-ab", 2));
    assert_eq!(server.store.expires(&request().key, at(0)), Some(at(100)));
}

#[test]
fn updates_with_other_choices_for_one_expiry_are_committed_apart() {
    let with =
        |trigger| ValueRequest { trigger, ..request().expire(Expiry::After(ms(100))).unwrap() };
    for triggers in [[Trigger::Creation, Trigger::Change], [Trigger::Change, Trigger::Creation]] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let [mut first, mut second] = triggers.map(|it| client.update(&with(it)));
        client.append(&mut first, "a", at(0));
        assert!(client.poll(&mut second, at(0)).is_err(), "it waits until the write is sent");
        client.commit(&mut server, at(0));
        client.append(&mut second, "b", at(7));
        assert!(client.poll(&mut second, at(7)).is_err(), "it starts the next commit");
        client.commit(&mut server, at(7));
        let changed_at = if triggers[0] == Trigger::Change { 0 } else { 7 };
        assert_eq!(server.store.expires(&request().key, at(7)), Some(at(changed_at + 100)));
    }
}

#[test]
fn slow_computation_is_passed_and_runs_again() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let [mut slow, mut fast, mut last] = [(); 3].map(|()| client.update(&request()));
    assert!(matches!(client.poll(&mut slow, at(0)), Ok(UpdateStep::Compute(_))));
    assert_eq!(client.poll(&mut fast, at(0)).err(), Some(at(1)));
    client.append(&mut fast, "f", at(1));
    client.commit(&mut server, at(1));
    assert!(client.is_committed(&mut fast));

    // Its result is of an older copy. Now the others leave it more time, because it would always lose otherwise.
    slow.computed(Change::Write(bytes("-s")));
    assert!(
        matches!(client.poll(&mut slow, at(9)), Ok(UpdateStep::Compute(Some(copy))) if *copy == *b"-f")
    );
    assert_eq!(client.poll(&mut last, at(9)).err(), Some(at(509)));
    slow.computed(Change::Write(bytes("-fs")));
    assert!(client.poll(&mut slow, at(20)).is_err());
    client.append(&mut last, "l", at(20));
    client.commit(&mut server, at(20));
    assert_eq!(text(&mut server), "-fsl");
}

#[test]
fn few_of_many_waiting_updates_check_those_ahead() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let mut updates = Vec::from_iter((0..1_000).map(|_| client.update(&request())));
    assert!(matches!(client.poll(&mut updates[0], at(0)), Ok(UpdateStep::Compute(_))));
    let mut count = || {
        let checks = updates[1..].iter_mut().map(|update| client.poll(update, at(0)).unwrap_err());
        checks.filter(|&until| until < at(10)).count()
    };
    count();
    assert!((1..=20).contains(&count()), "one is enough, and all would take the processor");
}

#[test]
fn dropped_update_does_not_hold_up_the_others() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let [mut computing, mut queued, mut joined, mut last] =
        [(); 4].map(|()| client.update(&request()));
    assert!(matches!(client.poll(&mut computing, at(0)), Ok(UpdateStep::Compute(_))));
    for update in [&mut queued, &mut joined] {
        assert!(client.poll(update, at(0)).is_err());
    }
    drop(computing);
    drop(queued);
    client.append(&mut joined, "j", at(0));
    drop(joined);
    client.read_for(&mut last, &mut server, at(0));
    assert_eq!(client.append(&mut last, "l", at(0)), "-", "its change was not sent");
    client.commit(&mut server, at(0));
    assert!(client.is_committed(&mut last));
    assert_eq!(text(&mut server), "-l");
}

#[test]
fn write_without_a_waiting_caller_is_not_repeated() {
    for is_commit_dropped in [false, true] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let [mut dropped, mut next] = [(); 2].map(|()| client.update(&request()));
        client.append(&mut dropped, "d", at(0));
        let mut commit = client.commit.take().expect("a commit");
        let Step::Send { id, .. } = commit.poll(at(0)) else { panic!("sends") };
        drop(dropped);
        if !is_commit_dropped {
            commit.handle(Event::Reply(id, Err(lost())), at(0));
            assert!(matches!(commit.poll(at(0)), Step::Done(CommitProgress::Ended)));
        }
        drop(commit);
        assert!(client.poll(&mut next, at(0)).is_err(), "the value must be read");
        client.commit(&mut server, at(0));
        assert_eq!(client.append(&mut next, "n", at(0)), "-");
        client.commit(&mut server, at(0));
        assert!(client.is_committed(&mut next));
        assert_eq!(text(&mut server), "-n");
    }
}

#[test]
fn lost_reply_is_unknown_for_members_of_the_write_only() {
    let mut server = Server { markless: true, ..server() };
    let mut client = Client::new(&mut server);
    let [mut first, mut failed, mut next] = [(); 3].map(|()| client.update(&request()));
    client.append(&mut first, "a", at(0));
    assert!(matches!(client.poll(&mut failed, at(0)), Ok(UpdateStep::Compute(_))));
    failed.computed(Change::Nothing);
    assert!(client.poll(&mut failed, at(0)).is_err());
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = commit.poll(at(0)) else { panic!("sends") };
    client.append(&mut next, "b", at(0));
    server.deliveries = vec![Delivery::ReplyLost];
    let reply = server.answer(&op, at(0));
    commit.handle(Event::Reply(id, reply), at(0));
    // The repeated swap finds the written value, which another client may have written too.
    let mut now = at(0);
    while let Err(until) = run(&mut commit, &mut server, now) {
        now = until;
    }
    assert!(matches!(client.poll(&mut first, now), Ok(UpdateStep::Unknown(_))));
    for update in [&mut failed, &mut next] {
        let step = client.poll(update, now);
        assert!(matches!(&step, Ok(UpdateStep::Compute(_)) | Err(_)), "{step:?}");
    }
}

#[test]
fn dropped_commit_is_taken_over() {
    for is_executed in [false, true] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let mut updates = [(); 2].map(|()| client.update(&request()));
        for update in &mut updates {
            client.append(update, "x", at(0));
        }
        let mut commit = client.commit.take().expect("a commit");
        let Step::Send { op, .. } = commit.poll(at(0)) else { panic!("sends") };
        if is_executed {
            _ = server.answer(&op, at(0));
        }
        drop(commit);
        assert!(client.poll(&mut updates[1], at(0)).is_err());
        client.commit(&mut server, at(0));
        assert!(updates.iter_mut().all(|update| client.is_committed(update)));
        assert_eq!(text(&mut server), "-xx", "once each");
    }
}

#[test]
fn stuck_commit_is_taken_over_from_another_runtime() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let mut update = client.update(&request());
    client.append(&mut update, "x", at(0));
    let mut stuck = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = stuck.poll(at(0)) else { panic!("sends") };
    let Err(until) = client.poll(&mut update, at(1)) else { panic!("it waits") };
    assert_eq!(until, at(1_500), "the timeout of the reply, and half a second");
    let options = UpdateOptions { timeout: LIMIT, scope: CommitScope::All, runtime: 1, grants: 0 };
    let mut elsewhere = Update::new(Arc::clone(&client.entry), &request(), options, 1, until);
    client.append(&mut elsewhere, "y", until);
    client.commit(&mut server, until);
    assert!(client.is_committed(&mut update) && client.is_committed(&mut elsewhere));
    // The late request changes nothing, and neither does its reply.
    let reply = server.answer(&op, until);
    stuck.handle(Event::Reply(id, reply), until);
    assert!(matches!(stuck.poll(until), Step::Done(CommitProgress::Ended)));
    assert_eq!(text(&mut server), "-xy");
}

#[test]
fn late_update_makes_one_attempt_of_its_own() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let brief = request().timeout(ms(5)).unwrap();
    let [mut ahead, mut late] = [request(), brief].map(|request| client.update(&request));
    client.append(&mut ahead, "a", at(0));
    assert!(client.poll(&mut late, at(0)).is_err_and(|until| until <= at(5)));
    client.commit = None;
    assert!(client.poll(&mut late, at(5)).is_err(), "the value must be read");
    client.commit(&mut server, at(5));
    assert_eq!(client.append(&mut late, "l", at(5)), "-", "the stored value");
    client.commit(&mut server, at(5));
    assert!(client.is_committed(&mut late));
}

/// An update that waited for the silent write ahead of it would take three response timeouts.
#[test]
fn update_behind_a_silent_write_looks_after_its_own_time() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let brief = request().timeout(ms(5)).unwrap();
    let [mut ahead, mut late] = [request(), brief].map(|request| client.update(&request));
    client.append(&mut ahead, "a", at(0));
    // A blocking commit is not polled during its request.
    let mut blocked = client.commit.take().expect("a commit");
    assert!(matches!(blocked.poll(at(0)), Step::Send { .. }));
    client.append(&mut late, "l", at(0));
    assert_eq!(client.poll(&mut late, at(4)).unwrap_err(), at(5));
    assert!(client.commit.is_none());
    assert!(client.poll(&mut late, at(5)).is_err());
    client.commit(&mut server, at(5));
    assert_eq!(client.append(&mut late, "l", at(5)), "-", "it tries on its own");
}

#[test]
fn update_that_is_late_after_its_read_does_not_read_again() {
    let mut server = server();
    let mut client = Client { entry: entry(Unknown), commit: None };
    let mut late = client.update(&request().timeout(ms(5)).unwrap());
    assert!(client.poll(&mut late, at(0)).is_err());
    client.commit(&mut server, at(0));
    client.append(&mut late, "l", at(9));
    client.commit(&mut server, at(9));
    assert!(client.is_committed(&mut late));
    assert_eq!(server.sent_ops.len(), 2);
}

#[test]
fn update_leaves_the_copy_if_the_write_ahead_takes_too_long() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let brief = request().timeout(ms(5)).unwrap();
    let [mut ahead, mut late, mut next] =
        [request(), brief, request()].map(|request| client.update(&request));
    client.append(&mut ahead, "a", at(0));
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = commit.poll(at(0)) else { panic!("sends") };
    client.append(&mut late, "l", at(0));
    assert!(client.poll(&mut next, at(0)).is_err(), "its terms are not those of the open group");
    assert!(matches!(commit.poll(at(0)), Step::Wait(until) if until == at(5)));
    assert!(matches!(commit.poll(at(5)), Step::Wait(_)));
    assert!(client.poll(&mut late, at(5)).is_err(), "it tries on its own");
    assert_eq!(client.append(&mut next, "n", at(5)), "-a", "without its change");
    client.commit = Some(commit);
    let reply = server.answer(&op, at(5));
    client.commit.as_mut().unwrap().handle(Event::Reply(id, reply), at(5));
    client.commit(&mut server, at(5));
    assert!(client.is_committed(&mut ahead));
    assert!(client.poll(&mut next, at(5)).is_err(), "it starts the next commit");
    client.commit(&mut server, at(5));
    assert!(client.is_committed(&mut next));
    assert_eq!(text(&mut server), "-an");
}

#[test]
fn copy_without_a_late_change_is_that_of_the_request_ahead() {
    for (mut server, change, expected) in [
        (Server::default(), Change::Write(bytes("a")), Some(bytes("a"))),
        (server(), Change::Remove, None),
        (server(), Change::Nothing, Some(bytes("-"))),
    ] {
        let mut client = Client::new(&mut server);
        let brief = request().timeout(ms(5)).unwrap();
        let [mut ahead, mut late, mut next] =
            [request(), brief, request()].map(|request| client.update(&request));
        client.compute(&mut ahead, change);
        let mut commit = client.commit.take().expect("a commit");
        assert!(matches!(commit.poll(at(0)), Step::Send { .. }));
        client.compute(&mut late, Change::Write(bytes("l")));
        assert!(client.poll(&mut next, at(0)).is_err(), "it waits for the open group");
        assert!(client.poll(&mut late, at(5)).is_err(), "it tries on its own");
        let step = client.poll(&mut next, at(5));
        assert!(matches!(&step, Ok(UpdateStep::Compute(copy)) if *copy == expected), "{step:?}");
    }
}

#[test]
fn last_attempt_behind_a_refused_write_ends_with_its_error() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let single = request().max_attempts(1).unwrap();
    let [mut ahead, mut behind] = [(); 2].map(|()| client.update(&single));
    assert!(client.poll(&mut ahead, at(0)).is_err(), "it waits for a read");
    client.read_for(&mut behind, &mut server, at(0));
    client.append(&mut ahead, "a", at(0));
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, .. } = commit.poll(at(0)) else { panic!("sends") };
    client.append(&mut behind, "b", at(0));
    let denied = BackendError::new(BackendErrorKind::Permission, "no");
    _ = commit.advance(Some(Event::Reply(id, Err(denied.clone()))), at(0));
    let step = client.poll(&mut behind, at(0));
    assert!(
        matches!(&step, Ok(UpdateStep::Failed(Operation::Write, it)) if *it == denied),
        "{step:?}"
    );
}

#[test]
fn read_error_ends_all_that_wait_for_the_value() {
    let mut server = server();
    let mut client = Client { entry: entry(Unknown), commit: None };
    let mut updates = [(); 3].map(|()| client.update(&request()));
    for update in &mut updates {
        assert!(client.poll(update, at(0)).is_err());
    }
    server.deliveries = vec![Delivery::Refused(BackendErrorKind::Permission)];
    client.commit(&mut server, at(0));
    for update in &mut updates {
        let step = client.poll(update, at(0));
        assert!(matches!(step, Ok(UpdateStep::Failed(Operation::Read, _))), "{step:?}");
    }
    assert_eq!(server.sent_ops.len(), 1);
}

#[test]
fn close_ends_updates_unless_they_are_being_written() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let [mut writing, mut joined, mut queued] = [(); 3].map(|()| client.update(&request()));
    client.append(&mut writing, "w", at(0));
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = commit.poll(at(0)) else { panic!("sends") };
    client.append(&mut joined, "j", at(0));
    client.entry.with_queue(crate::proto::value::update::queue::UpdateQueue::close);
    for update in [&mut joined, &mut queued] {
        assert!(matches!(client.poll(update, at(0)), Ok(UpdateStep::Closed)));
    }
    assert!(client.poll(&mut writing, at(0)).is_err(), "its outcome matters");
    let reply = server.answer(&op, at(0));
    commit.handle(Event::Reply(id, reply), at(0));
    assert!(matches!(run(&mut commit, &mut server, at(0)), Ok(CommitProgress::Ended)));
    assert!(client.is_committed(&mut writing));
    assert_eq!(text(&mut server), "-w");
}
