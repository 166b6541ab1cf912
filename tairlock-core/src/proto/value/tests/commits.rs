//! Tests of commits: which update runs one, how long it goes on, and whom it wakes.

use super::{
    client::{Client, server, watch},
    *,
};

fn update_in(client: &Client, scope: CommitScope, runtime: u64) -> Update {
    let options = UpdateOptions { timeout: LIMIT, scope, runtime, grants: 0 };
    Update::new(Arc::clone(&client.entry), &request(), options, 1, at(0))
}

/// Returns updates in one group, whose commit has begun after the last of them.
fn group<const N: usize>(client: &mut Client, scope: CommitScope) -> [Update; N] {
    let mut updates = [(); N].map(|()| update_in(client, scope, 0));
    for update in &mut updates {
        client.append(update, "x", at(0));
    }
    client.commit = None;
    assert!(client.poll(&mut updates[0], at(0)).is_err());
    updates
}

/// Lets the commit send a request. Returns the commit and the reply, which has not arrived.
fn send(client: &mut Client, server: &mut Server) -> (Commit, Event) {
    let mut commit = client.commit.take().expect("a commit");
    let Step::Send { id, op, .. } = commit.poll(at(0)) else { panic!("sends") };
    (commit, Event::Reply(id, server.answer(&op, at(0))))
}

/// Runs `commit` to its end, and returns its steps.
fn steps(mut commit: Commit, mut reply: Option<Event>, server: &mut Server) -> Vec<&'static str> {
    let step = |_| match commit.advance(reply.take(), at(0)) {
        Step::Send { id, op, .. } => {
            reply = Some(Event::Reply(id, server.answer(&op, at(0))));
            Some("send")
        }
        Step::Done(CommitProgress::Yield) => Some("yield"),
        Step::Done(CommitProgress::Ended) => None,
        Step::Wait(_) => Some("wait"),
    };
    (0..8).map_while(step).collect()
}

#[test]
fn only_a_shared_task_commits_the_next_group() {
    for (scope, runtime, is_shared, expected) in [
        (CommitScope::All, 0, true, &["yield", "send"][..]),
        (CommitScope::All, 0, false, &[]),
        (CommitScope::All, 1, true, &[]),
        (CommitScope::One, 0, true, &[]),
    ] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let _updates = match is_shared {
            true => Vec::from(group::<2>(&mut client, scope)),
            false => Vec::from(group::<1>(&mut client, scope)),
        };
        let (commit, reply) = send(&mut client, &mut server);
        assert_eq!(commit.is_alone(), !is_shared);
        let mut next = update_in(&client, scope, runtime);
        client.append(&mut next, "n", at(0));
        assert!(client.commit.is_none(), "the write under way is not taken over");
        assert_eq!(steps(commit, Some(reply), &mut server), expected, "{scope:?} in {runtime}");
    }
}

#[test]
fn commit_yields_only_after_a_shared_write() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let _updates = group::<2>(&mut client, CommitScope::All);
    assert_eq!(steps(client.commit.take().unwrap(), None, &mut server), ["send", "yield"]);
    for (is_alone, expected) in [(false, &["yield", "send"][..]), (true, &["send"])] {
        let mut update = client.update(&request());
        client.append(&mut update, "x", at(0));
        let commit = client.commit.take().unwrap();
        assert_eq!(commit.is_alone(), is_alone);
        assert_eq!(steps(commit, None, &mut server), expected);
        assert!(client.is_committed(&mut update));
    }
}

#[test]
fn retry_yields_to_a_few_updates_but_not_to_a_backlog() {
    for (count, first_step) in [(1, "send"), (2, "yield"), (8, "yield"), (9, "send")] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let mut updates: Vec<_> = (0..count).map(|_| client.update(&request())).collect();
        for update in &mut updates {
            client.append(update, "x", at(0));
        }
        let version = server.there().unwrap().version;
        server.do_now(request().swap(bytes("other"), version, write_id()));
        client.commit(&mut server, at(0));

        assert_eq!(client.append(&mut updates[0], "x", at(0)), "other");
        let retry = steps(client.commit.take().unwrap(), None, &mut server);
        assert_eq!(retry[0], first_step, "{count} updates");
    }
}

#[test]
fn idle_commit_in_another_runtime_is_replaced() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let dropped = group::<1>(&mut client, CommitScope::All);
    let idle = client.commit.take().unwrap();
    drop(dropped);
    let mut update = update_in(&client, CommitScope::All, 1);
    client.read_for(&mut update, &mut server, at(0));
    assert!(steps(idle, None, &mut server).is_empty());
    client.append(&mut update, "x", at(0));
    client.commit(&mut server, at(0));
    assert!(client.is_committed(&mut update));
}

#[test]
fn update_behind_a_request_looks_for_a_new_committer_before_its_deadline() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let _sent = group::<1>(&mut client, CommitScope::All);
    let (mut commit, _) = send(&mut client, &mut server);
    assert!(matches!(commit.poll(at(0)), Step::Wait(_)));
    let mut next = update_in(&client, CommitScope::All, 0);
    client.append(&mut next, "n", at(0));
    assert_eq!(client.poll(&mut next, at(0)).err(), Some(at(1_500)));
}

#[test]
fn first_waiting_member_has_the_takeover_timer() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let [mut first, second, mut last] = group(&mut client, CommitScope::All);
    let (mut commit, _) = send(&mut client, &mut server);
    assert!(matches!(commit.poll(at(0)), Step::Wait(_)));
    assert_eq!(client.poll(&mut first, at(0)).err(), Some(at(1_500)));
    assert_eq!(client.poll(&mut last, at(0)).err(), Some(Timestamp::NEVER));
    let notified = watch(&mut last);
    drop(second);
    assert!(!notified.is_woken());
    drop(first);
    assert!(notified.is_woken());
    assert_eq!(client.poll(&mut last, at(0)).err(), Some(at(1_500)));
}

#[test]
fn end_of_a_commit_wakes_those_that_must_act() {
    for (scope, is_dropped, expected) in [
        (CommitScope::All, false, [true, true]),
        (CommitScope::One, false, [false, true]),
        (CommitScope::All, true, [true, true]),
        (CommitScope::One, true, [true, false]),
    ] {
        let mut server = server();
        let mut client = Client::new(&mut server);
        let mut updates = group::<2>(&mut client, scope);
        let notified = updates.each_mut().map(watch);
        if is_dropped {
            client.commit = None;
        } else {
            client.commit(&mut server, at(0));
        }
        assert_eq!(notified.map(|one| one.is_woken()), expected, "{scope:?}, {is_dropped}");
    }
}

#[test]
fn waiter_is_woken_when_its_turn_comes() {
    let mut client = Client::new(&mut server());
    let [mut computing, mut next, mut last] = [(); 3].map(|()| client.update(&request()));
    assert!(matches!(client.poll(&mut computing, at(0)), Ok(UpdateStep::Compute(_))));
    let [notified, _] = [&mut next, &mut last].map(watch);
    drop(last);
    assert!(!notified.is_woken());
    drop(computing);
    assert!(notified.is_woken());
}

#[test]
fn conflict_without_a_pause_wakes_the_next_waiter() {
    let mut server = server();
    let mut client = Client::new(&mut server);
    let dropped = group::<1>(&mut client, CommitScope::All);
    server.do_now(request().overwrite(bytes("+"), write_id()));
    let (mut commit, reply) = send(&mut client, &mut server);
    let [mut computing, mut next] = [(); 2].map(|()| client.update(&request()));
    assert!(matches!(client.poll(&mut computing, at(0)), Ok(UpdateStep::Compute(_))));
    let notified = watch(&mut next);
    drop(dropped);
    assert!(matches!(commit.poll(at(0)), Step::Wait(_)), "the reply is still of use");
    steps(commit, Some(reply), &mut server);
    assert!(notified.is_woken());
    assert_eq!(client.append(&mut next, "n", at(0)), "+");
}

#[test]
fn group_ends_at_its_documented_bounds() {
    let write = |len| Change::Write(vec![b'x'; len].into());
    for (members, change, is_full) in [
        (127, write(1), false),
        (128, write(1), true),
        (1, write(65_536), false),
        (1, write(65_537), true),
        (1, Change::Remove, true),
    ] {
        let mut client = Client::new(&mut server());
        let mut updates = Vec::from_iter((0..members).map(|_| client.update(&request())));
        updates.iter_mut().for_each(|update| client.compute(update, change.clone()));
        let mut next = client.update(&request());
        let until = client.poll(&mut next, at(0)).err();
        assert_eq!(until, is_full.then(|| at(10)), "{members} of {change:?}");
    }
}

/// On a busy machine, updates of a TairString ended as `MaybeCommitted` although no message was lost.
#[test]
fn stalled_runtime_keeps_the_reply_to_its_write() {
    for scope in [CommitScope::All, CommitScope::One] {
        let mut server = Server { markless: true, ..server() };
        let mut client = Client::new(&mut server);
        let [mut sent] = group(&mut client, scope);
        let (commit, reply) = send(&mut client, &mut server);
        assert_eq!(client.poll(&mut sent, at(2_000)).err(), Some(at(2_500)));
        let mut next = update_in(&client, scope, 0);
        client.append(&mut next, "n", at(4_000));
        assert!(client.commit.is_none(), "nobody takes the write over");
        steps(commit, Some(reply), &mut server);
        assert!(client.is_committed(&mut sent));
    }
}

#[test]
fn patience_of_a_cancelled_update_delays_no_takeover() {
    let mut client = Client::new(&mut server());
    let request = request().timeout(ms(40_000)).unwrap();
    let confirm = Some(crate::Confirm::replicas(1).into());
    let mut cancelled = client.update(&request).confirmed(confirm);
    client.append(&mut cancelled, "x", at(0));
    let mut resting = client.commit.take().expect("a commit");
    assert!(matches!(resting.poll(at(0)), Step::Send { .. }));
    let options = UpdateOptions { timeout: LIMIT, scope: CommitScope::All, runtime: 1, grants: 0 };
    let mut next =
        Update::new(Arc::clone(&client.entry), &request, options, 1, at(0)).confirmed(confirm);
    client.append(&mut next, "y", at(0));
    assert_eq!(client.poll(&mut next, at(0)).err(), Some(at(35_600)), "its caller still waits");
    let notified = watch(&mut next);
    drop(cancelled);
    assert!(notified.is_woken());
    assert_eq!(client.poll(&mut next, at(0)).err(), Some(at(5_600)));
}
