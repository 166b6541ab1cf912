//! Tests of replies that no command has. The server may have executed the command all the same.

use std::{iter, time::Duration};

use CommandSet::{Scripts, Tair, Valkey};

use super::{
    exchange::{enter, leave},
    values::{overwrite, swap, transaction},
    *,
};
use crate::{
    Confirm, Expiry, FenceRetention,
    op::{Claim, Renewal},
    value::{FencedAction, ValueAction},
};

/// Returns an operation for each decoder, with the replies that lead to that decoder.
fn decoders() -> Vec<(CommandSet, Op, Vec<Reply>)> {
    let ttl = Ttl::DEFAULT;
    let retention = FenceRetention::DEFAULT;
    let acquire = || Op::Acquire { key: key(), token: token(), ttl };
    let retain = || Op::Retain(Renewal { key: key(), token: token(), ttl, lease: None });
    let release = || Op::Release { key: key(), token: token() };
    let read = || values::op(ValueAction::Read);
    let wait = |confirm| Op::WaitReplicas { key: key(), confirm };
    let first = [
        acquire(),
        Op::AcquireFenced { key: key(), token: token(), ttl, retention },
        enter(),
        leave(),
        retain(),
        release(),
        Op::Inspect(key()),
        Op::ForceRelease(key()),
        Op::CountWaiters(key()),
        Op::ListWaiters(key()),
        Op::QueryTtl { key: key() },
        Op::InspectTtl(key()),
        Op::Resize { key: key(), permits: 2 },
        Op::Resume { key: key(), detached: token(), token: token(), ttl },
        Op::Claim(key(), Claim { notice: Duration::ZERO, length: Duration::ZERO }),
        Op::Fenced(key(), FencedAction::Get),
        read(),
        swap(7, Expiry::Persist),
        swap(7, Expiry::After(Duration::from_secs(1))),
        values::op(overwrite()),
        values::op(ValueAction::Remove { expected: 7, base: None }),
        transaction(&["a"]),
        wait(Confirm::replicas(1)),
        wait(Confirm::aof(1)),
    ];
    let zero = || Reply::Int(0);
    let unknown = || error("ERR unknown command");
    let later = [
        (Tair, acquire(), vec![Reply::Nil]),
        (Valkey, retain(), vec![unknown()]),
        (Valkey, retain(), vec![unknown(), zero()]),
        (Valkey, release(), vec![zero(), zero()]),
        (Valkey, Op::ForceRelease(key()), vec![error("WRONGTYPE no"), zero()]),
        (Tair, read(), vec![unknown()]),
        (Tair, values::op(overwrite()), vec![word("far", &[])]),
        (Tair, swap(7, Expiry::Kept), vec![word("far", &[])]),
    ];
    let on_each = |op: &Op| [Scripts, Tair, Valkey].map(|set| (set, op.clone(), Vec::new()));
    first.iter().flat_map(on_each).chain(later).collect()
}

#[test]
fn malformed_reply_leaves_the_outcome_unknown() {
    let ones = |count| vec![Reply::Int(1); count];
    let malformed = [
        Reply::Status("QUEUED".to_owned()),
        Reply::Status("what".to_owned()),
        Reply::Array(ones(3)),
        Reply::Array([ones(4), vec![Reply::Array(Vec::new())]].concat()),
        word("what", &[]),
    ];
    for (set, op, before) in decoders() {
        // To an inspection, any word is the holder's token.
        let reads_token = matches!(op, Op::Inspect(_) | Op::ForceRelease(_));
        for reply in malformed.iter().filter(|it| !reads_token || **it != word("what", &[])) {
            let capabilities = Capabilities::of(set);
            let mut exchange = Exchange::new(&op, &capabilities);
            let mut replies = before.iter().chain(iter::repeat(reply)).cloned();
            let result = loop {
                let batch = replies.by_ref().take(exchange.next_batch().len()).collect();
                if let Some(result) = exchange.on_replies(batch) {
                    break result;
                }
            };
            let case = format!("{set:?}, {op:?}, {before:?}, {reply:?}: {result:?}");
            let error = result.expect_err(&case);
            assert!(error.is_ambiguous(), "{case}");
            assert_eq!(error.kind(), BackendErrorKind::UnexpectedReply, "{case}");
            assert_eq!(error.to_string().contains("MULTI"), reply.is_queued(), "{case}");
        }
    }
}

#[test]
fn malformed_reply_about_a_deployment_is_an_error() {
    use BackendErrorKind::{Cluster, UnexpectedReply, Unsupported};

    let source = crate::proto::Address::new("me", 1);
    let slots = |reply| parse_cluster_slots(Some(reply), &source);
    let range = |parts: &[Reply]| slots(Reply::Array(vec![Reply::Array(parts.into())]));
    fails(slots(Reply::Nil), UnexpectedReply, "not a list of slots");
    fails(range(&[bytes("0")]), Cluster, "no slot of the cluster is served");
    for node in [Reply::Array(vec![Reply::Int(1); 2]), word("host", &[bytes("port")])] {
        fails(range(&[Reply::Int(0), Reply::Int(9), node]), Cluster, "announces an address");
    }
    for reply in [word("host", &[]), Reply::Ok] {
        fails(parse_master_addr(Some(reply)), UnexpectedReply, "no address that can be read");
    }
    fails(parse_scan(Some(Reply::Nil)), UnexpectedReply, "no page of keys");
    fails(check_tracking(Some(&Reply::Nil)), Unsupported, "does not track keys");
}
