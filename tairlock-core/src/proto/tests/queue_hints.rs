//! The changes of a key that is waited for in the server's queue.

use super::{
    server_queue::{Enqueued, channel, client, queued},
    *,
};

/// Another library releases the lock, and looks at no queue.
#[test]
fn first_waiter_notices_a_plain_release() {
    for is_free_at_the_query in [true, false] {
        let Enqueued { keys, mut machine, .. } = Enqueued::new(&request(30_000, 60_000));
        assert!(matches!(machine.poll(at(4)), Step::Wait(until) if until == at(5)));
        let Step::Send { id, channel: Channel::Tracking, .. } = machine.poll(at(5)) else {
            panic!("a query on the tracking connection")
        };
        if is_free_at_the_query {
            machine.handle(Event::Reply(id, Ok(Response::KeyMissing)), at(6));
        } else {
            machine.handle(Event::Reply(id, Ok(Response::Ttl(None))), at(6));
            assert!(matches!(machine.poll(at(6)), Step::Wait(_)));
            keys.on_changed(&key());
        }
        assert!(matches!(machine.poll(at(7)), Step::Send { op: Op::Enter(_), .. }));
    }
}

/// Runs a waiter at `position` for ten seconds, and returns the times of its reads and the number of all its commands.
fn commands(position: u64, is_table_full: bool) -> (Vec<Timestamp>, usize) {
    let keys = client(Some(channel()));
    let mut machine = caller(&keys, &request(30_000, 60_000), "me", at(0));
    let (mut now, mut reads, mut sent) = (at(0), Vec::new(), 0);
    while now < at(10_000) {
        match machine.poll(now) {
            Step::Send { id, op, .. } => {
                sent += 1;
                let reply = match op {
                    Op::Acquire { .. } => Response::Busy,
                    Op::Enter(_) => queued(position, None),
                    _ => {
                        reads.push(now);
                        Response::Ttl(None)
                    }
                };
                machine.handle(Event::Reply(id, Ok(reply)), now);
                if is_table_full {
                    keys.on_changed(&key());
                }
            }
            Step::Wait(until) => now = until,
            Step::Done(out) => panic!("{out:?}"),
        }
    }
    (reads, sent)
}

/// A server whose tracking table is full invalidates each key at once.
#[test]
fn invalidations_without_a_change_are_bounded() {
    let (_, sent) = commands(0, true);
    assert!((10..450).contains(&sent), "{sent} commands in 10 s");
}

/// A listener can be lost without a sign, so they read again.
#[test]
fn only_the_first_two_waiters_watch_the_key() {
    for position in [0, 1] {
        assert_eq!(commands(position, false).0, [5, 3_005, 6_005, 9_005].map(at));
    }
    assert_eq!(commands(2, false).0, []);
}

/// Each renewal of a short lease invalidates the key. The release must not be the change that the waiter ignores.
#[test]
fn changes_at_the_rate_of_renewals_are_followed_at_once() {
    let mut of = Enqueued::new(&request(30_000, 60_000));
    assert!(of.run(at(0), at(10)).is_none());
    for change in (1..100).map(|n| at(n * 200)) {
        of.keys.on_changed(&key());
        assert!(of.run(change, change + ms(10)).is_none());
        assert!(
            matches!(std::mem::take(&mut of.sent)[..], [(time, Op::Enter(_))] if time == change)
        );
    }
}

#[test]
fn first_waiter_that_cannot_watch_the_key_polls() {
    let mut of = Enqueued::new(&request(30_000, 60_000));
    let mut now = at(5);
    while now < at(3_000) {
        let until = run(&mut of.machine, now, |op| of.store.apply(op, now)).unwrap_err();
        assert!(until.since(now) <= ms(100), "at {now:?}");
        now = until;
    }
}
