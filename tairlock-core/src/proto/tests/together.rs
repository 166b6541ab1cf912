//! Tests of several locks whose first attempts share a request.

use std::sync::Mutex;

use super::{server_queue::client, *};

struct Locks {
    store: Store,
    keys: Arc<Keys>,
}

impl Locks {
    fn new() -> Self {
        Self { store: Store::new(), keys: Arc::default() }
    }

    fn acquire(&self, name: &str, now: Timestamp) -> Mutex<Acquire> {
        let options = LockOptions { key: Key::new(name).unwrap(), ..request(10_000, 60_000) };
        Mutex::new(caller(&self.keys, &options, name, now))
    }

    fn hold(&mut self, name: &str, now: Timestamp) {
        let (key, ttl) = (Key::new(name).unwrap(), Ttl::DEFAULT);
        let op = Op::Acquire { key, token: token("holder"), ttl };
        assert_eq!(self.store.apply(&op, now), Ok(Response::Granted));
    }

    /// Sends the attempts of `acquires` that are added, and returns their number and that of the locks that are kept.
    fn send(&mut self, acquires: &[Mutex<Acquire>], now: Timestamp) -> (usize, usize) {
        let mut together = Together::default();
        let added = |one: &&Mutex<Acquire>| together.add(&mut one.lock().unwrap(), now);
        let count = acquires.iter().take_while(added).count();
        let Some((op, timeout)) = together.request() else { return (count, 0) };
        assert_eq!(timeout, LIMIT);
        assert_eq!(matches!(&op, Op::AcquireBatch(ops) if ops.len() == count), count > 1);
        let reply = self.store.apply(&op, now);
        (count, together.on_reply(&acquires[..count], reply, now))
    }
}

#[test]
fn locks_before_the_first_busy_one_are_kept() {
    let mut locks = Locks::new();
    locks.hold("b", at(0));
    let acquires = ["a", "b", "c"].map(|name| locks.acquire(name, at(1)));
    assert_eq!(locks.send(&acquires, at(1)), (3, 1));
    let [mut a, mut b, mut c] = acquires.map(|one| one.into_inner().unwrap());
    assert_eq!(c.orphaned_tokens(), [token("c")], "a lock that nobody takes is released");
    let out = run(&mut a, at(2), |op| panic!("{op:?}"));
    assert!(matches!(out, Ok(AcquireOutcome::Granted(GrantFacts { sent, .. })) if sent == at(1)));
    assert!(a.orphaned_tokens().is_empty());
    assert!(run(&mut b, at(1), |op| panic!("{op:?}")).is_err(), "it waits");
    assert!(run(&mut c, at(2), |op| panic!("{op:?}")).is_ok());
}

#[test]
fn nothing_is_attempted_behind_a_lock_that_was_busy() {
    // With a queue on the server, the busy lock is not attempted either, because the caller joins the queue.
    for (keys, attempts) in [(client(None), 1), (Arc::default(), 2)] {
        let mut locks = Locks { keys, ..Locks::new() };
        locks.hold("b", at(0));
        assert_eq!(locks.send(&[locks.acquire("b", at(1))], at(1)), (1, 0));
        let acquires = ["a", "b", "c"].map(|name| locks.acquire(name, at(20)));
        assert_eq!(locks.send(&acquires, at(20)), (attempts, 1));
        drop(acquires);
        // The other holder has left long ago.
        let acquires = ["b", "c"].map(|name| locks.acquire(name, at(20_000)));
        assert_eq!(locks.send(&acquires, at(20_000)), (2, 2));
    }
}

#[test]
fn lost_reply_is_resolved_by_each_lock_itself() {
    let mut locks = Locks::new();
    let acquires = ["a", "b"].map(|name| locks.acquire(name, at(0)));
    let mut together = Together::default();
    assert!(acquires.iter().all(|one| together.add(&mut one.lock().unwrap(), at(0))));
    let (op, _) = together.request().unwrap();
    locks.store.apply(&op, at(0)).unwrap();
    assert_eq!(together.on_reply(&acquires, Err(lost_reply()), at(5)), 0);
    for one in acquires {
        let mut one = one.into_inner().unwrap();
        assert!(!one.orphaned_tokens().is_empty(), "the grant may stand");
        let mut now = at(5);
        let out = loop {
            match run(&mut one, now, |op| locks.store.apply(op, now)) {
                Ok(out) => break out,
                Err(until) => now = until,
            }
        };
        let AcquireOutcome::Granted(GrantFacts { sent, .. }) = out else { panic!("{out:?}") };
        assert_eq!(sent, at(0), "the lease began with the lost reply");
    }
}

#[test]
fn locks_share_a_request_if_they_have_the_same_confirm() {
    let one = Confirm::replicas(1);
    let mut together = Together::default();
    let are_added =
        [("a", one), ("b", one.timeout(ms(300))), ("c", Confirm::none())].map(|(key, confirm)| {
            let options = LockOptions { key: Key::new(key).unwrap(), ..request(10_000, 0) };
            together.add(&mut acquire(&options.confirm(confirm), at(0)), at(0))
        });
    assert_eq!(are_added, [true, true, false]);
    let Some((Op::Confirmed(batch), _)) = together.request() else { panic!("not confirmed") };
    assert_eq!((batch.op.key_count(), batch.confirm), (2, one.timeout(ms(300))));
}
