//! The list and the number of a lock's waiters, as scripts that only read.

use std::time::Duration;

use super::{
    Decoded, Encoding as _, Reply,
    lua::{LuaScript, ScriptEncoding, decode_read, lua_script, script_encoding},
    queue,
};
use crate::{
    BackendErrorKind, Token,
    op::{MAX_LISTED_WAITERS, QueuedWaiter, Response},
};

static SCRIPT: LuaScript = lua_script!("waiter.lua", "list_waiters.lua");
static COUNT_SCRIPT: LuaScript = lua_script!("count_waiters.lua");

/// Counts the waiters behind a proxy, which may send a plain `ZCARD` to a replica or to another shard.
pub(super) static COUNT: ScriptEncoding = script_encoding!(
    |params, form| queue::script(&COUNT_SCRIPT, form, &params.key),
    |params, reply| decode_read(reply, &queue::ZCard, |reply| queue::ZCard.decode(params, reply))
);

/// Lists the waiters. Where no script runs, they are only counted.
pub(super) static LIST: ScriptEncoding = script_encoding!(
    |params, form| queue::script(&SCRIPT, form, &params.key).arg(MAX_LISTED_WAITERS as u64),
    |_, reply| decode_read(reply, &queue::ZCard, decode)
);

fn decode(reply: Reply) -> Decoded {
    match reply {
        Reply::Array(parts) => parse(&parts).map_or_else(queue::unexpected, Decoded::Response),
        // The count names the key that holds another program's value.
        Reply::Error(error) if error.kind() == BackendErrorKind::WrongType => {
            Decoded::FollowUp(&queue::ZCard)
        }
        other => Decoded::unexpected(other),
    }
}

fn parse(parts: &[Reply]) -> Option<Response> {
    let [Reply::Int(unlisted), waiters @ ..] = parts else { return None };
    let waiter = |fields: &[Reply]| {
        let [Reply::Bytes(token), Reply::Int(micros), Reply::Int(permits)] = fields else {
            return None;
        };
        let waited = Duration::from_micros((*micros).try_into().unwrap_or_default());
        let permits = (*permits).try_into().unwrap_or(u32::MAX);
        Some(QueuedWaiter { token: Token::from_bytes(token), waited, permits })
    };
    let listed = waiters.chunks(3).map(waiter).collect::<Option<_>>()?;
    Some(Response::WaiterList { listed, unlisted: (*unlisted).try_into().ok()? })
}
