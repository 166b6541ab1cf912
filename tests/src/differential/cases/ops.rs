//! The operations of the cases. They are on the key `k`, and their leases last 600 s.

use std::time::Duration;

use tairlock::{Key, Token};
use tairlock_core::{
    FenceRetention, Permits, Ttl,
    op::{EnterMode, Op, QueueEntry, Renewal},
};

pub(super) fn key(name: &str) -> Key {
    Key::new(name).expect("a key in its limits")
}

pub(super) fn ttl(seconds: u64) -> Ttl {
    Ttl::new(Duration::from_secs(seconds)).expect("a TTL in its limits")
}

pub(super) fn plain(name: &str) -> Token {
    Token::from_bytes(name)
}

/// Returns a token for `count` of a semaphore's two permits.
pub(super) fn permits(name: &str, count: u32) -> Token {
    plain(name).for_permits(Some(Permits::of_semaphore(2, count)))
}

pub(super) fn acquire(token: Token) -> Op {
    Op::Acquire { key: key("k"), token, ttl: ttl(600) }
}

pub(super) fn acquire_fenced(token: Token) -> Op {
    Op::AcquireFenced { key: key("k"), token, ttl: ttl(600), retention: FenceRetention::DEFAULT }
}

pub(super) fn renew(token: Token) -> Op {
    Op::RenewBatch(vec![Renewal { key: key("k"), token, ttl: ttl(600), lease: None }])
}

pub(super) fn resume(detached: Token, token: Token) -> Op {
    Op::Resume { key: key("k"), detached, token, ttl: ttl(600) }
}

pub(super) fn leave(token: Token) -> Op {
    Op::Leave { key: key("k"), token, retain: None }
}

/// Returns the entry of a waiter that polls. Its record has digits for only 9 s of its lifetime,
/// and the rest keeps the queue from expiring in real time.
pub(super) fn entry(token: Token) -> QueueEntry {
    QueueEntry {
        mode: EnterMode::Join(None),
        offer: ttl(300),
        lifetime: Duration::from_secs(459),
        ..QueueEntry::without_queue(&key("k"), &token, ttl(600), None)
    }
}

pub(super) fn join(token: Token) -> Op {
    Op::Enter(entry(token))
}
