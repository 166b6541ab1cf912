//! The rules of the store for plain locks, expiry, its health and its listeners.

mod permits;
mod values;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use super::*;
use crate::{
    key::slot::queue_key,
    op::{Claim, EnterMode, PubSubChannel, QueueEntry, Renewal, WaiterId},
};

const TTL: u64 = 30_000;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_nanos(0) + ms(1_000_000 + millis)
}

fn ttl(millis: u64) -> Ttl {
    Ttl::new(ms(millis)).unwrap()
}

fn key() -> Key {
    Key::new("k").unwrap()
}

fn token(name: &str) -> Token {
    Token::from_bytes(name)
}

fn channel(name: &str) -> PubSubChannel {
    PubSubChannel { name: name.as_bytes().into(), is_sharded: false }
}

/// Returns the entry of a waiter whose client listens.
fn entry(token: &Token) -> QueueEntry {
    let entry = QueueEntry::without_queue(&key(), token, ttl(TTL), None);
    QueueEntry { channel: Some(channel("live")), mode: EnterMode::Join(None), ..entry }
}

fn acquire(token: &Token, millis: u64) -> Op {
    Op::Acquire { key: key(), token: token.clone(), ttl: ttl(millis) }
}

fn enter(token: &Token) -> Op {
    Op::Enter(entry(token))
}

fn leave(token: &Token) -> Op {
    Op::Leave { key: key(), token: token.clone(), retain: None }
}

fn resume(detached: &Token, token: &Token, millis: u64) -> Op {
    Op::Resume { key: key(), detached: detached.clone(), token: token.clone(), ttl: ttl(millis) }
}

/// Returns a store that has executed `ops` at `at(0)`.
fn store_after(ops: &[Op]) -> Store {
    let mut store = Store::new();
    store.subscribe(channel("live"));
    for op in ops {
        store.apply(op, at(0)).unwrap();
    }
    store
}

fn reply(store: &mut Store, op: &Op, now: u64) -> Result<Response, BackendErrorKind> {
    store.apply(op, at(now)).map_err(|error| error.kind())
}

fn messages(store: &mut Store) -> Vec<WaiterId> {
    store.take_messages().into_iter().map(|(_, message)| message.waiter).collect()
}

#[test]
fn key_at_its_expiry_is_gone() {
    for (now, is_stored) in [(at(99), true), (at(100), false)] {
        let mut store = store_after(&[acquire(&token("a"), 100)]);
        assert_eq!((store.len(now), store.is_empty(now)), (usize::from(is_stored), !is_stored));
        assert_eq!(store.expires(&key(), now), is_stored.then_some(at(100)));
        assert_eq!(store.clone().expire(&key(), at(500), now), is_stored);
        assert_eq!(store.delete(&key(), now), is_stored);
    }
}

#[test]
fn applied_counts_every_operation() {
    let busy = [acquire(&token("a"), TTL), acquire(&token("b"), TTL)];
    assert_eq!(store_after(&busy).applied(), 2);
}

#[test]
fn unhealthy_store_refuses_only_its_writes() {
    use BackendErrorKind::{OutOfMemory, ReadOnly};
    let (a, b) = (token("a"), token("b"));
    let (held, queued) = ([enter(&a)], [enter(&a), enter(&b)]);
    let claim = Op::Claim(key(), Claim { notice: ms(1), length: ms(1) });
    for (health, before, op, expected) in [
        (Health::OutOfMemory, &held[..], acquire(&b, TTL), Err(OutOfMemory)),
        (Health::OutOfMemory, &held, leave(&a), Ok(Response::Released)),
        (Health::OutOfMemory, &[], claim, Err(OutOfMemory)),
        (Health::ReadOnly, &[], acquire(&a, TTL), Err(ReadOnly)),
        (Health::ReadOnly, &held, leave(&a), Err(ReadOnly)),
        (Health::ReadOnly, &queued, leave(&b), Err(ReadOnly)),
        (Health::ReadOnly, &held, leave(&b), Ok(Response::HeldByOther)),
        (Health::ReadOnly, &held, resume(&b, &a, TTL + 1), Err(ReadOnly)),
        (Health::ReadOnly, &held, resume(&b, &a, TTL), Ok(Response::Renewed)),
    ] {
        let mut store = store_after(before);
        store.set_condition(health);
        assert_eq!(reply(&mut store, &op, 0), expected, "{health:?}, {op:?}");
    }
}

#[test]
fn late_command_of_the_holder_keeps_an_extension() {
    let own = token("own");
    for op in [resume(&token("detached"), &own, TTL), enter(&own)] {
        // A key without a TTL is no extension.
        for (before, after) in [(at(50), TTL), (at(2 * TTL), 2 * TTL), (Timestamp::NEVER, TTL)] {
            let mut store = store_after(&[enter(&own)]);
            store.expire(&key(), before, at(0));
            store.apply(&op, at(0)).unwrap();
            assert_eq!(store.expires(&key(), at(0)), Some(at(after)), "{op:?}");
        }
    }
}

#[test]
fn fence_follows_the_wall_clock() {
    let (mut store, wall) = (Store::new(), 1_700_000_000_000_000);
    store.set_wall_clock(wall, at(0));
    let op = Op::AcquireFenced {
        key: key(),
        token: token("a"),
        ttl: ttl(TTL),
        retention: crate::FenceRetention::DEFAULT,
    };
    let granted = Response::GrantedFenced { fence: wall + 5_000, already_held: false };
    assert_eq!(reply(&mut store, &op, 5), Ok(granted));
}

/// An entry lives for 1,250 ms.
#[test]
fn queue_outlives_its_entries_and_then_expires() {
    let mut store = store_after(&[enter(&token("a"))]);
    for (now, expires) in [(0, 2_500), (1_000, 2_500), (1_250, 2_500), (1_251, 3_751)] {
        store.apply(&enter(&token("b")), at(now)).unwrap();
        assert_eq!(store.expires(&queue_key(&key()), at(now)), Some(at(expires)), "at {now}");
    }
    let count = Op::CountWaiters(key());
    assert_eq!(reply(&mut store, &count, 3_750), Ok(Response::Waiters(1)));
    assert_eq!(reply(&mut store, &count, 3_751), Ok(Response::Waiters(0)));
}

#[test]
fn foreign_queue_is_an_error_until_it_expires() {
    let (mut store, count) = (Store::new(), Op::CountWaiters(key()));
    store.put_foreign(queue_key(&key()));
    store.expire(&queue_key(&key()), at(100), at(0));
    assert_eq!(reply(&mut store, &count, 99), Err(BackendErrorKind::Config));
    assert_eq!(reply(&mut store, &count, 100), Ok(Response::Waiters(0)));
}

#[test]
fn first_live_waiter_is_notified_and_stays() {
    let [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map(token);
    let gone = Op::Enter(QueueEntry { channel: Some(channel("gone")), ..entry(&c) });
    let mut store = store_after(&[enter(&a), enter(&b), gone, enter(&d), enter(&e), leave(&b)]);
    assert_eq!(reply(&mut store, &Op::CountWaiters(key()), 0), Ok(Response::Waiters(2)));
    assert_eq!(messages(&mut store), [WaiterId::new(&d)]);
}

#[test]
fn lost_channel_loses_only_its_own_messages() {
    let (a, b) = (token("a"), token("b"));
    for (lost, left) in [("live", 0), ("other", 1)] {
        let mut store = store_after(&[enter(&a), enter(&b), leave(&a)]);
        store.unsubscribe_channel(&channel(lost));
        assert_eq!(store.take_messages().len(), left, "{lost}");
    }
}

#[test]
fn removed_listener_leaves_the_others_subscribed() {
    let mut store = Store::new();
    let [changed, shared, own] = ["changed", "shared", "own"].map(|name| Key::new(name).unwrap());
    for (listener, key) in [(1, &changed), (2, &changed), (1, &shared), (2, &shared), (1, &own)] {
        store.apply_tracked(listener, &Op::Inspect(key.clone()), at(0)).unwrap();
    }
    store.put_foreign(changed.clone());
    assert_eq!(store.tracked(), 2);
    store.unsubscribe(1);
    assert_eq!(store.tracked(), 1);
    store.put_foreign(shared.clone());
    assert_eq!(store.take_invalidations(), [(2, changed), (2, shared)]);
}

#[test]
fn retention_notifies_a_reader_and_subscribes_nobody() {
    let mut store = store_after(&[acquire(&token("a"), TTL)]);
    let retain = Op::Retain(Renewal { key: key(), token: token("a"), ttl: ttl(100), lease: None });
    store.apply_tracked(1, &Op::Inspect(key()), at(0)).unwrap();
    assert_eq!(store.apply_tracked(2, &retain, at(0)), Ok(Response::Retained));
    assert_eq!(store.take_invalidations(), [(1, key())]);
}

#[test]
fn shared_store_notifies_each_listener_until_drop() {
    let store = Arc::new(SharedStore::default());
    let notified = Arc::new(Mutex::new(Vec::new()));
    let [_first, second, _third] = [1, 2, 3].map(|number| {
        let notified = Arc::clone(&notified);
        let listener = store.track(Arc::new(move |_: &Key| notified.lock().unwrap().push(number)));
        listener.apply(&Op::Inspect(key())).unwrap();
        listener
    });
    drop(second);
    store.execute(&acquire(&token("a"), TTL)).unwrap();
    assert_eq!(*notified.lock().unwrap(), [1, 3]);
}
