//! Tests of the pause before the last copy of a large write that has met an unknown reply.

use super::*;

/// A large write that the server has refused at the time 0, in unknown words.
struct Refused {
    server: Server,
    access: ValueAccess,
    write: ValueOp,
}

impl Refused {
    fn new(timeout: Duration) -> Self {
        let mut server = Server::default();
        let version = server.create("old");
        let write = request().swap(vec![b'x'; 300_000].into(), version, write_id());
        let mut access = ValueAccess::new(write.clone(), LIMIT, at(0) + timeout, 1, at(0));
        let Step::Send { id, .. } = access.poll(at(0)) else { panic!("sends") };
        access.handle(Event::Reply(id, Err(unknown())), at(0));
        Self { server, access, write }
    }

    /// Returns the outcome, and the time of each further copy. `before` acts before each request,
    /// and returns whether the server refuses writes.
    fn finish(
        mut self,
        mut before: impl FnMut(&mut Server, Timestamp) -> bool,
    ) -> (ValueOutcome, Vec<Timestamp>) {
        let mut now = at(0);
        let mut copies = Vec::new();
        loop {
            match self.access.poll(now) {
                Step::Send { id, op, .. } => {
                    let is_copy = matches!(&op, Op::Value(op) if *op == self.write);
                    copies.extend(is_copy.then_some(now));
                    let is_refused = before(&mut self.server, now) && is_copy;
                    let reply =
                        if is_refused { Err(unknown()) } else { self.server.answer(&op, now) };
                    self.access.handle(Event::Reply(id, reply), now);
                }
                Step::Wait(until) => now = until,
                Step::Done(outcome) => return (outcome, copies),
            }
        }
    }
}

fn unknown() -> BackendError {
    BackendError::from_server("ERR", "writes are paused for maintenance")
}

#[test]
fn last_copy_outlasts_400_ms_of_refusals_within_a_second_and_the_deadline() {
    for (timeout, latest) in [(5_000, 1_000), (800, 600)] {
        let (outcome, copies) = Refused::new(ms(timeout)).finish(|_, now| now < at(400));
        assert!(matches!(outcome, ValueOutcome::Written(_)), "{outcome:?}");
        assert!(matches!(copies[..], [last] if last < at(latest)), "{copies:?}");
    }
}

#[test]
fn lasting_refusal_gets_one_more_copy() {
    let (outcome, copies) = Refused::new(ms(5_000)).finish(|_, _| true);
    assert!(matches!(outcome, ValueOutcome::Unknown(_)), "{outcome:?}");
    assert!(matches!(copies[..], [last] if last < at(1_000)), "{copies:?}");
}

#[test]
fn read_that_shows_the_write_skips_the_pause() {
    let mut refused = Refused::new(ms(5_000));
    refused.server.do_now(refused.write.clone());
    let (outcome, copies) = refused.finish(|_, _| false);
    assert!(matches!(outcome, ValueOutcome::Written(_)), "{outcome:?}");
    assert_eq!(copies, [at(0)]);
}

#[test]
fn recent_conflict_or_closed_client_skips_the_pause() {
    let mut contended = Refused::new(ms(5_000));
    contended.access = contended.access.after_conflict(true);
    let mut closed = Refused::new(ms(5_000));
    closed.access.stop_retrying(at(0));
    for refused in [contended, closed] {
        assert_eq!(refused.finish(|_, _| false).1, [at(0)]);
    }
}

/// After a second write of the other client, the fate of the first copy would be unknown.
#[test]
fn other_writer_ends_the_pause_with_a_conflict() {
    let periods = [2, 5, 20, 70, 300].into_iter();
    for (period, first) in periods.flat_map(|period| (1..=period).map(move |it| (period, it))) {
        let mut next = at(first);
        let (outcome, _) = Refused::new(ms(5_000)).finish(|server, now| {
            while next <= now {
                server.do_now(request().overwrite(bytes("other"), write_id()));
                next = next + ms(period);
            }
            false
        });
        assert!(matches!(outcome, ValueOutcome::Conflict(_)), "{first}, {period}: {outcome:?}");
    }
}

#[test]
fn waiting_update_of_the_same_client_ends_the_pause() {
    for (is_awaited, pause) in [(false, at(500)..at(1_000)), (true, at(0)..at(1))] {
        let mut server = client::server();
        let mut client = client::Client::new(&mut server);
        let mut large = client.update(&request());
        client.append(&mut large, &"x".repeat(300_000), at(0));
        let mut commit = client.commit.take().expect("a commit");
        let Step::Send { id, op: Op::Value(write), .. } = commit.poll(at(0)) else {
            panic!("sends")
        };
        let mut small = client.update(&request());
        if is_awaited {
            client.append(&mut small, "y", at(0));
        }
        let mut now = at(0);
        commit.handle(Event::Reply(id, Err(unknown())), now);
        loop {
            match commit.poll(now) {
                Step::Send { op: Op::Value(op), .. } if op == write => break,
                Step::Send { id, op, .. } => {
                    commit.handle(Event::Reply(id, server.answer(&op, now)), now);
                }
                Step::Wait(until) => now = until,
                Step::Done(progress) => panic!("{progress:?}"),
            }
        }
        assert!(pause.contains(&now), "{is_awaited}: {now:?}");
    }
}
