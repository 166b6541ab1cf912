//! The server's work between two holders, and the case in which a release must do more.

use std::time::Duration;

use redis::{Connection, InfoDict};
use tairlock::{Key, Token};
use tairlock_core::{
    Ttl,
    op::{EnterMode, Op, QueueEntry, Response},
};
use tairlock_tests::{Server, exchange::send};

/// Returns the entry of a waiter that polls. Its times are long, so that none ends on a busy machine.
fn entry(token: &str) -> QueueEntry {
    let ttl = Ttl::new(Duration::from_secs(600)).expect("a TTL");
    let key = Key::new("k").expect("a key");
    let attempt = QueueEntry::without_queue(&key, &Token::from_bytes(token), ttl, None);
    let lifetime = Duration::from_secs(9);
    QueueEntry { mode: EnterMode::Join(None), offer: ttl, lifetime, ..attempt }
}

fn enter(server: &mut Connection, token: &str) -> Response {
    send(server, &Op::Enter(entry(token))).expect("a reply")
}

fn leave(server: &mut Connection, token: &str) -> Response {
    let QueueEntry { key, token, .. } = entry(token);
    send(server, &Op::Leave { key, token, retain: None }).expect("a reply")
}

#[test]
fn hand_over_removes_one_entry_and_reads_the_time_once() {
    let server = Server::redis7().start().expect("a server");
    let cli = &mut server.cli();
    assert_eq!(enter(cli, "a"), Response::Granted);
    assert!(matches!(enter(cli, "b"), Response::Queued { position: 0, .. }));
    redis::cmd("CONFIG").arg("RESETSTAT").exec(cli).expect("new statistics");

    assert_eq!(leave(cli, "a"), Response::Released);
    assert_eq!(enter(cli, "b"), Response::AlreadyHeld);

    let stats: InfoDict = redis::cmd("INFO").arg("commandstats").query(cli).expect("statistics");
    for command in ["zrem", "hdel", "zrange", "time", "set"] {
        let line: String = stats.get(&format!("cmdstat_{command}")).expect(command);
        assert!(line.starts_with("calls=1,"), "{command}: {line}");
    }
}

/// A plain attempt that was delayed can take the lock for a token that has joined the queue since.
#[test]
fn holder_that_is_also_queued_is_not_offered_its_own_lock() {
    let server = Server::redis7().start().expect("a server");
    let cli = &mut server.cli();
    assert_eq!(enter(cli, "a"), Response::Granted);
    for waiter in ["b", "c"] {
        assert!(matches!(enter(cli, waiter), Response::Queued { .. }));
    }
    redis::cmd("SET").arg("k").arg("b").exec(cli).expect("the late attempt");

    assert_eq!(leave(cli, "b"), Response::Released);
    assert_eq!(enter(cli, "c"), Response::AlreadyHeld);
}
