//! Fenced values on every server: scripts on a hash with the fields `value` and `fence`.

use super::{
    Command, Decoded, OpParams, Reply,
    lua::{Form, LuaScript, ScriptEncoding, lua_script, script_encoding},
};
use crate::{
    BackendError,
    error::backend::BackendErrorKind,
    op::Response,
    value::{FencedAction, FencedValue},
};

static GET: LuaScript = lua_script!("fenced_load.lua", "fenced_get.lua");
static SET: LuaScript = lua_script!("fenced_load.lua", "fenced_set.lua");

/// The actions on a fenced value, as scripts on a hash.
pub(super) static HASH: ScriptEncoding = script_encoding!(encode, decode);

fn encode(params: &OpParams, form: Form) -> Command {
    match params.fenced() {
        FencedAction::Get => GET.command(form, &[&params.key]),
        FencedAction::Set(FencedValue { value, fence }) => {
            SET.command(form, &[&params.key]).arg(value).arg(*fence)
        }
    }
}

fn decode(params: &OpParams, reply: Reply) -> Decoded {
    let parts = match reply {
        Reply::Array(parts) => parts,
        other => return Decoded::unexpected(other),
    };
    let mut parts = parts.into_iter().map(|part| match part {
        Reply::Bytes(bytes) => Some(bytes),
        _ => None,
    });
    let mut next = || parts.next().flatten();
    match (next().as_deref(), next(), next(), params.fenced()) {
        (Some(b"none"), ..) => Decoded::Response(Response::KeyMissing),
        (Some(b"done"), ..) => Decoded::Response(Response::FencedWritten),
        (Some(b"kind"), Some(kind), ..) => not_fenced(&kind),
        (Some(b"held"), Some(fence), value, action) => match (number(&fence), value, action) {
            (Some(newest), _, FencedAction::Set(_)) => {
                Decoded::Response(Response::StaleFence(newest))
            }
            (Some(fence), Some(value), FencedAction::Get) => {
                Decoded::Response(Response::Fenced(FencedValue { value: value.into(), fence }))
            }
            _ => not_fenced(b"hash"),
        },
        _ => {
            let text = "the script about a fenced value returned an unexpected reply";
            Decoded::Error(BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text))
        }
    }
}

fn not_fenced(kind: &[u8]) -> Decoded {
    let kind = String::from_utf8_lossy(kind);
    let text = format!(
        "the key holds a {kind}, not a fenced value, which is a hash with the fields `value` and \
         `fence`"
    );
    Decoded::Error(BackendError::new(BackendErrorKind::WrongType, text))
}

fn number(text: &[u8]) -> Option<u64> {
    let number: u64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}
