//! Inspection and force release of a lock.

use std::time::Duration;

use super::{
    Batch, Command, Decoded, Encoding, OpParams, Reply,
    lua::{Form, LuaScript, ScriptEncoding, decode_read, lua_script, script_encoding},
    tracking::Pttl,
};
use crate::{
    Key, Token,
    key::slot::fence_key,
    op::{KeyState, Response},
};

static SCRIPT: LuaScript = lua_script!("force_release.lua");
static INSPECT_SCRIPT: LuaScript = lua_script!("inspect.lua");
static FENCE_SCRIPT: LuaScript = lua_script!("inspect_fence.lua");
static TTL_SCRIPT: LuaScript = lua_script!("inspect_ttl.lua");

/// Reads a lock on the primary.
pub(super) static INSPECT: ScriptEncoding =
    script_encoding!(|params, form| INSPECT_SCRIPT.command(form, &[&params.key]), |_, reply| {
        decode_read(reply, &GetPttl, |reply| decode_script(reply, Response::Holder))
    });

/// Reads the record of a lock's last fence on the primary of the lock's shard.
pub(super) static INSPECT_FENCE: ScriptEncoding = script_encoding!(
    |params, form| FENCE_SCRIPT.command(form, &[&params.key, &fence_key(&params.key)]),
    |_, reply| decode_read(reply, &GET_FENCE, |reply| decode_script(reply, Response::Holder))
);

/// Reads the TTL of any key on the primary.
pub(super) static INSPECT_TTL: ScriptEncoding =
    script_encoding!(|params, form| TTL_SCRIPT.command(form, &[&params.key]), |params, reply| {
        decode_read(reply, &Pttl, |reply| Pttl.decode(params, reply))
    });

pub(super) static GET_TOKEN: Get = Get(Key::clone);
static GET_FENCE: Get = Get(fence_key);

/// `GET` of the key that the function derives from the lock's.
#[derive(Debug)]
pub(super) struct Get(fn(&Key) -> Key);

impl Encoding for Get {
    fn name(&self) -> &'static str {
        "GET"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("GET").arg(&self.0(&params.key))
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        key_state(reply, None, Response::Holder)
    }
}

/// `GET k` and `PTTL k`, in one batch.
#[derive(Debug)]
pub(super) struct GetPttl;

impl Encoding for GetPttl {
    fn name(&self) -> &'static str {
        "GET and PTTL"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("GET").arg(&params.key)
    }

    fn encode_trailing(&self, params: &OpParams) -> Batch {
        vec![pttl(params)]
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        Decoded::unexpected(reply)
    }

    fn decode_all(&self, _params: &OpParams, reply: Reply, behind: Vec<Reply>) -> Decoded {
        key_state(reply, behind.into_iter().next(), Response::Holder)
    }
}

/// `PTTL k` and `GETDEL k`, in one batch, where no script runs: only a string is deleted.
#[derive(Debug)]
pub(super) struct GetDel;

impl Encoding for GetDel {
    fn name(&self) -> &'static str {
        "PTTL and GETDEL"
    }

    fn encode(&self, params: &OpParams) -> Command {
        pttl(params)
    }

    fn encode_trailing(&self, params: &OpParams) -> Batch {
        vec![Command::new("GETDEL").arg(&params.key)]
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        Decoded::unexpected(reply)
    }

    fn decode_all(&self, _params: &OpParams, reply: Reply, behind: Vec<Reply>) -> Decoded {
        match behind.into_iter().next() {
            // The TTL is unknown if the user may not run PTTL. The deletion is certain nevertheless.
            Some(held) => force_released(held, reply),
            None => Decoded::unexpected(reply),
        }
    }
}

/// Force release as a script, which reads the TTL on the primary.
pub(super) static FORCE_RELEASE: ScriptEncoding =
    script_encoding!(encode_script, |_, reply| decode_script(reply, Response::ForceReleased));

fn encode_script(params: &OpParams, form: Form) -> Command {
    SCRIPT.command(form, &[&params.key])
}

/// Decodes a value and its TTL, or an empty array for a missing key.
fn decode_script(reply: Reply, response: fn(KeyState) -> Response) -> Decoded {
    match reply {
        Reply::Array(parts) => {
            let mut parts = parts.into_iter();
            let held = parts.next().unwrap_or(Reply::Nil);
            key_state(held, parts.next().filter(|left| matches!(left, Reply::Int(0..))), response)
        }
        other => Decoded::unexpected(other),
    }
}

fn pttl(params: &OpParams) -> Command {
    Command::new("PTTL").arg(&params.key)
}

pub(super) fn key_state(
    held: Reply,
    left: Option<Reply>,
    response: fn(KeyState) -> Response,
) -> Decoded {
    let token = match held {
        Reply::Bytes(held) => Token::from_bytes(held),
        // The stored value may be `OK`: on the wire it does not always differ from a status.
        Reply::Ok => Token::from_bytes("OK"),
        Reply::Nil => return Decoded::Response(Response::KeyMissing),
        other => return Decoded::unexpected(other),
    };
    let left = match left {
        // The key expired or was released between the two commands.
        Some(Reply::Int(-2)) => return Decoded::Response(Response::KeyMissing),
        Some(Reply::Int(left)) => u64::try_from(left).ok().map(Duration::from_millis),
        Some(other) => return Decoded::unexpected(other),
        None => None,
    };
    Decoded::Response(response(KeyState { token, ttl: left }))
}

fn force_released(held: Reply, left: Reply) -> Decoded {
    let left = matches!(left, Reply::Int(0..)).then_some(left);
    key_state(held, left, Response::ForceReleased)
}
