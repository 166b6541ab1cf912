//! The operations that need no queue, and the comparison of answers.

use std::time::Duration;

use proptest::{
    collection::vec,
    option,
    prelude::*,
    sample::{select, subsequence},
};
use tairlock::{BackendErrorKind, Confirm, Key, Token};
use tairlock_core::Ttl;
use tairlock_core::op::{KeyState, Op, Renewal, Response};
use tairlock_core::{FenceRetention, Permits, memory::Health};

use super::{
    fence,
    spec::{Answer, is_same_time},
    value,
};

/// An operation and its keys, in the order of its responses.
#[derive(Clone, Debug)]
pub(super) struct KeyedOp {
    pub(super) op: Op,
    pub(super) keys: Vec<Key>,
}

/// Any operation on any of `keys`.
pub(super) fn op(keys: &[Key]) -> impl Strategy<Value = KeyedOp> + use<> {
    let key = select(keys.to_vec());
    let one = (key.clone(), select(tokens()), select(ttls()));
    let one = one.prop_map(|(key, token, ttl)| Renewal { key, token, ttl, lease: None });
    prop_oneof![
        4 => one.clone().prop_map(|Renewal { key, token, ttl, .. }| KeyedOp {
            keys: vec![key.clone()],
            op: Op::Acquire { key, token, ttl },
        }),
        3 => one.clone().prop_map(|Renewal { key, token, ttl, .. }| KeyedOp {
            keys: vec![key.clone()],
            op: Op::AcquireFenced { key, token, ttl, retention: FenceRetention::DEFAULT },
        }),
        3 => vec(one.clone(), 1..=4).prop_map(|renewals| KeyedOp {
            keys: renewals.iter().map(|renewal| renewal.key.clone()).collect(),
            op: Op::RenewBatch(renewals),
        }),
        3 => (key.clone(), select(tokens())).prop_map(|(key, token)| KeyedOp {
            keys: vec![key.clone()],
            op: Op::Release { key, token },
        }),
        2 => (key.clone(), select(tokens()), select(ttls())).prop_map(|(key, token, ttl)| KeyedOp {
            keys: vec![key.clone()],
            op: Op::Retain(Renewal { key, token, ttl, lease: None }),
        }),
        2 => acquires(keys),
        2 => releases(keys),
        2 => (one, select(tokens())).prop_map(|(renewal, detached)| {
            let Renewal { key, token, ttl, .. } = renewal;
            KeyedOp { keys: vec![key.clone()], op: Op::Resume { key, detached, token, ttl } }
        }),
        1 => key.clone().prop_map(|key| KeyedOp { keys: vec![key.clone()], op: Op::Inspect(key) }),
        1 => key.clone().prop_map(|key| KeyedOp {
            keys: vec![key.clone()],
            op: Op::CountWaiters(key),
        }),
        2 => key.clone().prop_map(|key| KeyedOp {
            keys: vec![key.clone()],
            op: Op::ForceRelease(key),
        }),
        1 => (key.clone(), 1..=3_u32).prop_map(|(key, permits)| KeyedOp {
            keys: vec![key.clone()],
            op: Op::Resize { key, permits },
        }),
        2 => (key.clone(), fence::fenced_action()).prop_map(|(key, action)| KeyedOp {
            keys: vec![key.clone()],
            op: Op::Fenced(key, action),
        }),
        2 => (key.clone(), any::<bool>()).prop_map(|(key, is_script)| KeyedOp {
            keys: vec![key.clone()],
            op: if is_script { Op::InspectTtl(key) } else { Op::QueryTtl { key } },
        }),
        1 => key.clone().prop_map(|key| KeyedOp {
            keys: vec![key.clone()],
            // Without replicas: the server has none.
            op: Op::WaitReplicas { key, confirm: Confirm::none() },
        }),
        6 => value::value_op(key).prop_map(|op| KeyedOp {
            keys: vec![op.key.clone()],
            op: Op::Value(op),
        }),
    ]
}

/// A batch of attempts to acquire different keys.
fn acquires(keys: &[Key]) -> impl Strategy<Value = KeyedOp> + use<> {
    let how = vec((select(tokens()), select(ttls()), any::<bool>()), keys.len());
    (subsequence(keys.to_vec(), 1..=keys.len()), how).prop_map(|(keys, how)| {
        let acquire = |(key, (token, ttl, is_fenced)): (&Key, (Token, Ttl, bool))| {
            let key = key.clone();
            match is_fenced {
                true => Op::AcquireFenced { key, token, ttl, retention: FenceRetention::DEFAULT },
                false => Op::Acquire { key, token, ttl },
            }
        };
        let op = Op::AcquireBatch(keys.iter().zip(how).map(acquire).collect());
        KeyedOp { keys, op }
    })
}

/// A batch of releases and retentions of different keys. For a repeated key, a server may tell a release of another token
/// that the key is missing: it looks when the whole batch is done.
fn releases(keys: &[Key]) -> impl Strategy<Value = KeyedOp> + use<> {
    let how = vec((select(tokens()), option::of(select(ttls()))), keys.len());
    (subsequence(keys.to_vec(), 1..=keys.len()), how).prop_map(|(keys, how)| {
        let release = |(key, (token, ttl)): (&Key, (Token, Option<Ttl>))| {
            let key = key.clone();
            match ttl {
                Some(ttl) => Op::Retain(Renewal { key, token, ttl, lease: None }),
                None => Op::Release { key, token },
            }
        };
        let op = Op::ReleaseBatch(keys.iter().zip(how).map(release).collect());
        KeyedOp { keys, op }
    })
}

/// Whether this response may come with a change of the key. All others must leave it unchanged.
pub(super) const fn changes(response: &Response) -> bool {
    matches!(
        response,
        Response::Granted
            | Response::GrantedFenced { .. }
            | Response::Renewed
            | Response::Retained
            | Response::Released
            | Response::ForceReleased(_)
            | Response::ForceReleasedAll(_)
            | Response::Resized
            | Response::FencedWritten
    ) || value::changes(response)
}

/// Whether the key must have a time to live after this response.
pub(super) const fn must_expire(response: &Response) -> bool {
    matches!(
        response,
        Response::Granted
            | Response::GrantedFenced { already_held: false, .. }
            | Response::Renewed
            | Response::Retained
    )
}

/// Whether the server's answer is the store's or equivalent.
///
/// If writes are refused, some encodings read before they write, and others are refused before they
/// read. Both are right if no write is reported as done. If another program wrote `between` two reads,
/// the second shows another state than the first.
pub(super) fn answers_match(
    spec: &Answer,
    server: &Answer,
    condition: Health,
    between: bool,
) -> bool {
    match (spec, server) {
        (Ok(Response::Batch(spec)), Ok(Response::Batch(server))) => {
            let mut both = spec.iter().zip(server);
            spec.len() == server.len() && both.all(|(a, b)| answers_match(a, b, condition, between))
        }
        (_, Err(fault)) if fault.kind() == BackendErrorKind::ReadOnly => {
            condition == Health::ReadOnly
        }
        // The key changed its type between two commands.
        (_, Err(fault)) if between && fault.kind() == BackendErrorKind::WrongType => true,
        (spec, server) if between && is_read(spec) && is_read(server) => true,
        // The store's clock stops while the server's runs.
        (Ok(Response::Ttl(Some(spec))), Ok(Response::Ttl(Some(server)))) => {
            server <= spec && *spec <= *server + Duration::from_secs(60)
        }
        (Ok(Response::Current(spec)), Ok(Response::Current(server))) => value::same(spec, server),
        (
            Ok(Response::Values { found: spec, loss }),
            Ok(Response::Values { found: server, loss: reason }),
        ) => {
            let same = |both: (&Option<_>, &Option<_>)| match both {
                (Some(spec), Some(server)) => value::same(spec, server),
                (spec, server) => spec == server,
            };
            (spec.len(), loss) == (server.len(), reason) && spec.iter().zip(server).all(same)
        }
        (
            Ok(Response::GrantedFenced { fence: spec, already_held }),
            Ok(Response::GrantedFenced { fence: server, already_held: as_well }),
        ) => already_held == as_well && fence::are_comparable(*spec, *server),
        (Ok(Response::Holder(spec)), Ok(Response::Holder(server)))
        | (Ok(Response::ForceReleased(spec)), Ok(Response::ForceReleased(server))) => {
            same_holder(spec, server)
        }
        (Ok(Response::Holders(spec)), Ok(Response::Holders(server)))
        | (Ok(Response::ForceReleasedAll(spec)), Ok(Response::ForceReleasedAll(server))) => {
            let mut both = spec.holders.iter().zip(&server.holders);
            (spec.kind, spec.waiting, spec.holders.len())
                == (server.kind, server.waiting, server.holders.len())
                && both.all(|(a, b)| a.permits == b.permits && same_holder(&a.state, &b.state))
        }
        (spec, server) => spec == server,
    }
}

/// Whether the server's holder is the store's. The store's clock stops while the server's runs.
fn same_holder(spec: &KeyState, server: &KeyState) -> bool {
    spec.token == server.token
        && spec.ttl.is_some() == server.ttl.is_some()
        && spec.ttl.zip(server.ttl).is_none_or(|(spec, server)| is_same_time(spec, server))
}

/// Whether this answer only reports the stored value: no change, and no refusal for another reason.
pub(super) fn is_read(answer: &Answer) -> bool {
    match answer {
        Ok(response) => !changes(response) && !matches!(response, Response::Batch(_)),
        Err(fault) => fault.kind() == BackendErrorKind::WrongType,
    }
}

/// Tokens with the same beginnings, lengths or numbers, to find incomplete comparisons.
pub(super) fn tokens() -> Vec<Token> {
    // Displayed up to the last slash.
    let long = format!("long/{}", "0".repeat(Token::MAX_LEN - 5));
    let plain = ["w@1/5f0c/", "w@1/5f0c/5/", "w@2/5f0c/", long.as_str()].map(Token::from_bytes);
    let with_permits = [
        ("w@1/5f0c/", Permits::READ),
        ("w@1/5f0c/", Permits::WRITE),
        ("w@2/5f0c/", Permits::READ),
        (&long, Permits::WRITE),
        ("w@1/5f0c/", Permits::of_semaphore(2, 1)),
        ("w@2/5f0c/", Permits::of_semaphore(2, 2)),
        ("w@1/5f0c/5/", Permits::of_semaphore(3, 1)),
    ];
    let with_permits =
        with_permits.map(|(token, permits)| Token::from_bytes(token).for_permits(Some(permits)));
    plain.into_iter().chain(with_permits).collect()
}

/// TTLs that are too long to expire on the server during a sequence, because time is virtual.
fn ttls() -> Vec<Ttl> {
    let ttl = |ms| Ttl::new(Duration::from_millis(ms)).expect("a TTL in its limits");
    [600_000, 750_007, 3_600_000, 24 * 24 * 3_600_000].map(ttl).into()
}
