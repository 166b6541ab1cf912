//! The claim of a slice of time for a versioned value, as a script.

use std::time::Duration;

use super::{
    Command, Decoded, OpParams, Reply,
    lua::{Form, LuaScript, ScriptEncoding, lua_script, script_encoding},
    queue::millis,
};
use crate::op::{Claim, Response};

static SCRIPT: LuaScript = lua_script!("claim.lua");

/// Prolongs the key by a slice.
pub(super) static CLAIM: ScriptEncoding = script_encoding!(encode, decode);

fn encode(params: &OpParams, form: Form) -> Command {
    let Claim { notice, length } = params.claim().rounded();
    SCRIPT.command(form, &[&params.key]).arg(millis(notice)).arg(millis(length))
}

fn decode(_: &OpParams, reply: Reply) -> Decoded {
    match reply {
        Reply::Int(wait) => Decoded::Response(
            u64::try_from(wait)
                .map(Duration::from_millis)
                .map_or(Response::Busy, Response::SliceIn),
        ),
        other => Decoded::unexpected(other),
    }
}
