//! Renewal, release and resumption as Lua scripts, which every server supports.

use super::{
    Coalescible, Command, Decoded, OpParams, Reply,
    lua::{Form, LuaScript, SCRIPTS, ScriptEncoding, lua_script, script_encoding},
};
use crate::op::Response;

static RENEW_SCRIPT: LuaScript = lua_script!("renew.lua");
static RELEASE_SCRIPT: LuaScript = lua_script!("release.lua");
static RESUME_SCRIPT: LuaScript = lua_script!("resume.lua");

/// Extends the key's TTL if the key holds the token.
pub(super) static RENEW: ScriptEncoding = ScriptEncoding {
    coalescible: Some(Coalescible::Renewal),
    ..script_encoding!(renew, |_, reply| decode(reply, Response::Renewed))
};
/// Deletes the key if it holds the token.
pub(super) static RELEASE: ScriptEncoding = ScriptEncoding {
    probe: Some(SCRIPTS),
    coalescible: Some(Coalescible::Release),
    ..script_encoding!(release, |_, reply| decode(reply, Response::Released))
};

/// Replaces the token of a detached lease.
pub(super) static RESUME: ScriptEncoding =
    script_encoding!(resume, |_, reply| decode(reply, Response::Renewed));

fn renew(params: &OpParams, form: Form) -> Command {
    let command = RENEW_SCRIPT.command(form, &[&params.key]);
    command.arg(params.token()).arg(params.ttl().as_millis())
}

fn release(params: &OpParams, form: Form) -> Command {
    RELEASE_SCRIPT.command(form, &[&params.key]).arg(params.token())
}

fn resume(params: &OpParams, form: Form) -> Command {
    let (detached, token, ttl) = params.resume();
    let command = RESUME_SCRIPT.command(form, &[&params.key]);
    command.arg(detached).arg(token).arg(ttl.as_millis())
}

/// Decodes the reply of a script that compares the token.
pub(super) fn decode(reply: Reply, done: Response) -> Decoded {
    match reply {
        Reply::Int(1) => Decoded::Response(done),
        Reply::Int(0) => Decoded::Response(Response::HeldByOther),
        Reply::Int(-1) => Decoded::Response(Response::KeyMissing),
        other => Decoded::unexpected(other),
    }
}
