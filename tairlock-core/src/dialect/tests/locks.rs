//! Tests of the replies to commands about locks, their queues and their replicas.

use std::time::Duration;

use BackendErrorKind::{Config, NotReady, ReadOnly, UnexpectedReply};

use super::*;
use crate::{
    Confirm,
    op::{QueueEntry, Renewal},
};

fn once(op: &Op, reply: Reply) -> Result<Response, BackendError> {
    run(CommandSet::Valkey, op, &[("", reply)])
}

#[test]
fn native_renewal_needs_no_script_unless_memory_is_full() {
    let renew = |replies: &[_]| run(CommandSet::Tair, &renewal(), replies);
    fails(renew(&[("CAS", error("LOADING wait"))]), NotReady, "LOADING");
    let full = [("CAS", error("OOM full")), ("EVALSHA", Reply::Int(1))];
    assert_eq!(renew(&full), Ok(Response::Renewed));
}

#[test]
fn renewal_without_scripts_needs_valkey_and_the_own_token() {
    let renew = |replies: &[_]| run(CommandSet::Valkey, &renewal(), replies);
    let unknown = |command| (command, error("ERR unknown command"));
    for (held, expected) in [("t", Response::Renewed), ("other", Response::HeldByOther)] {
        let valkey = [unknown("EVALSHA"), ("DELIFEQ", Reply::Int(0)), ("SET", bytes(held))];
        assert_eq!(renew(&valkey), Ok(expected));
    }
    let redis = [unknown("EVALSHA"), unknown("DELIFEQ")];
    fails(renew(&redis), BackendErrorKind::Unsupported, "permit EVALSHA");
}

fn renewal() -> Op {
    Op::RenewBatch([Renewal { key: key(), token: token(), ttl: Ttl::DEFAULT, lease: None }].into())
}

#[test]
fn unexpected_reply_is_named_by_its_kind() {
    let query = Op::QueryTtl { key: key() };
    fails(once(&query, Reply::Int(-3)), UnexpectedReply, "unexpected reply: an integer");
    fails(once(&query, bytes("secret")), UnexpectedReply, "unexpected reply: a string");
}

#[test]
fn reply_of_the_queue_is_a_grant_a_place_or_names_a_foreign_key() {
    let enter = Op::Enter(QueueEntry::without_queue(&key(), &token(), Ttl::DEFAULT, None));
    assert_eq!(once(&enter, word("granted", &[])), Ok(Response::Granted));
    assert_eq!(once(&enter, word("ours", &[])), Ok(Response::AlreadyHeld));
    for (left, millis) in [(-2, Some(0)), (-1, None), (1, Some(1))] {
        let place = Response::Queued {
            position: 3,
            holder_ttl: millis.map(Duration::from_millis),
            server_time: 9,
        };
        assert_eq!(
            once(&enter, word("queued", &[Reply::Int(3), Reply::Int(left), Reply::Int(9)])),
            Ok(place)
        );
    }
    fails(once(&enter, word("queue", &[])), Config, ":queue");
    fails(once(&enter, word("waiters", &[])), Config, ":waiters");
    fails(once(&enter, word("end", &[])), Config, "the highest");

    let count = Op::CountWaiters(key());
    fails(once(&count, error("WRONGTYPE no")), Config, ":queue");
    fails(once(&count, error("LOADING wait")), NotReady, "LOADING");
}

#[test]
fn unknown_word_of_a_resize_is_no_outcome() {
    let resize = Op::Resize { key: key(), permits: 2 };
    fails(once(&resize, word("what", &[])), UnexpectedReply, "unexpected");
    fails(once(&resize, word("what", &[bytes("string")])), UnexpectedReply, "unexpected");
}

#[test]
fn permit_that_ends_now_has_no_holder() {
    let fields = word("ended", &[bytes("1 7000000"), bytes("live"), bytes("1 7000001")]);
    let holders = word("semaphore 2", &[Reply::Int(0), bytes("7"), bytes("0"), fields]);
    let script = [("EVALSHA", error("WRONGTYPE no")), ("EVALSHA", holders)];
    let result = run(CommandSet::Valkey, &Op::Inspect(key()), &script);
    let Ok(Response::Holders(found)) = result else { panic!("{result:?}") };
    let tokens: Vec<_> = found.holders.iter().map(|it| it.state.token.as_bytes()).collect();
    assert_eq!(tokens, [b"live"]);
}

#[test]
fn forced_release_of_an_unknown_kind_is_not_reported_as_refused() {
    let deleted = word("fair 1 1 1", &[Reply::Int(0), bytes("7"), bytes("0"), word("state", &[])]);
    let round = |reply| [("EVALSHA", reply), ("EXISTS", Reply::Int(0))];
    let script = [round(error("WRONGTYPE no")), round(deleted)].concat();
    let result = run(CommandSet::Valkey, &Op::ForceRelease(key()), &script);
    fails(result, UnexpectedReply, "may have been deleted; inspect the lock");
}

#[test]
fn kind_of_a_lock_is_read_without_scripts() {
    let acquire = Op::Acquire { key: key(), token: token(), ttl: Ttl::DEFAULT };
    let state = ("HGET k state", bytes("rw 1 1 1"));
    let script = [("SET", error("WRONGTYPE no")), ("EVALSHA", error("NOPERM no")), state];
    let found = Response::OtherKind(crate::LockKind::ReadWrite);
    assert_eq!(run(CommandSet::Valkey, &acquire, &script), Ok(found));
}

#[test]
fn confirmed_acquire_is_never_sent_without_its_wait() {
    let acquire = Op::Acquire { key: key(), token: token(), ttl: Ttl::DEFAULT };
    let confirmed = acquire.confirmed(Some(Confirm::replicas(1)), Duration::from_secs(1));
    let result = run(CommandSet::Valkey, &confirmed, &[]);
    fails(result, BackendErrorKind::Unsupported, "nothing is confirmed");
}

#[test]
fn own_file_counts_beside_replicas_and_a_replica_confirms_nothing() {
    let wait = Op::WaitReplicas { key: key(), confirm: Confirm::aof(1) };
    let acks = |local| once(&wait, Reply::Array(vec![Reply::Int(local), Reply::Int(1)]));
    assert_eq!([0, 1].map(acks), [1, 2].map(|count| Ok(Response::AckedReplicas(count))));
    let replica = error("ERR WAITAOF cannot be used with replica instances");
    fails(once(&wait, replica), ReadOnly, "is a replica");
}

#[test]
fn wait_check_knows_a_replica_by_its_reply_and_not_by_the_text_of_the_error() {
    let refusal = |line| once(&wait_check(Duration::ZERO), error(line)).unwrap_err();
    let replica = refusal("ERR WAIT cannot be used with replica instances.");
    assert_eq!(parse_wait_check(Err(replica.clone())), Ok(0));
    assert_eq!(parse_wait_check(Err(replica.with_hint("connect to the primary"))), Ok(0));
    // A proxy that echoes `WAIT` may say this during a failover.
    fails(parse_wait_check(Err(refusal("READONLY not now"))), ReadOnly, "not now");
}

#[test]
fn repeated_acquire_recognises_its_own_token() {
    let acquire = Op::Acquire { key: key(), token: token(), ttl: Ttl::DEFAULT };
    assert_eq!(once(&acquire, bytes("t")), Ok(Response::AlreadyHeld));
    let without_get =
        [("SET", error("ERR syntax error")), ("SET", Reply::Nil), ("EVALSHA", bytes("t"))];
    assert_eq!(run(CommandSet::Valkey, &acquire, &without_get), Ok(Response::AlreadyHeld));
}

#[test]
fn read_is_a_plain_command_only_where_its_script_is_refused() {
    let inspect = Op::Inspect(key());
    for refusal in ["NOPERM no", "ERR unknown command 'EVALSHA'", "READONLY no", "OOM full"] {
        let script = [("EVALSHA", error(refusal)), ("GET", bytes("t")), ("PTTL", Reply::Int(5))];
        let result = run(CommandSet::Valkey, &inspect, &script);
        assert!(matches!(result, Ok(Response::Holder(_))), "{refusal}: {result:?}");
    }
    fails(once(&inspect, error("ERR redis temporary failure")), NotReady, "temporary");
}

#[test]
fn user_who_may_not_read_the_holder_finds_the_lock_busy() {
    let acquire = Op::Acquire { key: key(), token: token(), ttl: Ttl::DEFAULT };
    let script =
        [("SET", Reply::Nil), ("EVALSHA", error("NOPERM no")), ("GET", error("NOPERM no"))];
    assert_eq!(run(CommandSet::Tair, &acquire, &script), Ok(Response::Busy));
}
