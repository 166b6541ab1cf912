//! Transactions: one script on several versioned values, which are hashes or TairStrings.

use std::sync::OnceLock;

use super::{
    Command, Decoded, Encoding, OpArgs, OpParams, Probe, Reply,
    exstring::{ExString, unexpected_of_script},
    hash::{HASH, OTHER_HASH, base_bytes, begin, expiry, time_left, version_in, wrong_type},
    lua::{Form, LuaScript, ScriptEncoding, lua_script, script_encoding},
    moved::MOVED_HASH,
};
use crate::{
    BackendError, BackendErrorKind, LossReason,
    error::kind::Cause,
    op::Response,
    value::{
        MAX_VALUES, NewValue, Part, StoredValue, Transaction, ValueAction, WriteId, expiry_unstated,
    },
};

static ON_HASHES: LuaScript = lua_script!(
    "value_base.lua",
    "value_left.lua",
    "transaction_keys.lua",
    "transaction_hash.lua",
    "transaction.lua"
);
static ON_TAIR_STRINGS: LuaScript = lua_script!(
    "value_base.lua",
    "exstring_expiry.lua",
    "value_left.lua",
    "transaction_keys.lua",
    "transaction_exstring.lua",
    "transaction.lua"
);
static ON_BOTH: LuaScript = lua_script!(
    "value_base.lua",
    "exstring_expiry.lua",
    "value_left.lua",
    "transaction_keys.lua",
    "transaction_hash.lua",
    "transaction_moved.lua",
    "transaction_exstring.lua",
    "transaction_mixed.lua",
    "transaction.lua"
);
static MIXED_SCRIPTS: ScriptPerCount = ScriptPerCount::new(&ON_BOTH);
static HASH_SCRIPTS: ScriptPerCount = ScriptPerCount::new(&ON_HASHES);
static TAIR_STRING_SCRIPTS: ScriptPerCount = ScriptPerCount::new(&ON_TAIR_STRINGS);

/// Versioned values as hashes.
pub(super) static HASHES: ValueForm = ValueForm {
    one: &HASH,
    several: &script_encoding!(
        |params, form| encode(&HASH_SCRIPTS, params.transaction(), form),
        |params, reply| decode(params.transaction(), reply, OTHER_HASH, Decoded::unexpected)
    ),
};

/// Versioned values as TairStrings.
pub(super) static TAIR_STRINGS: ValueForm = ValueForm {
    one: &ExString,
    several: &script_encoding!(
        |params, form| encode(&TAIR_STRING_SCRIPTS, params.transaction(), form),
        |params, reply| {
            let has_hash = matches!(&reply, Reply::Array(words) if matches!(
                &words[..], [Reply::Bytes(word), Reply::Bytes(kind), _] if word == b"kind" && kind == b"hash"
            ));
            let decoded = decode(params.transaction(), reply, "hash", unexpected_of_script);
            if has_hash { Decoded::NoTairString(Box::new(decoded)) } else { decoded }
        }
    ),
};

/// Versioned values on Tair of which one has turned out to be no TairString.
pub(super) static MOVED: ValueForm = ValueForm {
    one: &MOVED_HASH,
    several: &script_encoding!(
        |params, form| encode(&MIXED_SCRIPTS, params.transaction(), form),
        |params, reply| decode(params.transaction(), reply, OTHER_HASH, unexpected_of_script)
    ),
};

/// One stored form of values. It is one encoding, so that a connection never uses different forms for one value and for several.
#[derive(Debug)]
pub(super) struct ValueForm {
    one: &'static dyn Encoding,
    several: &'static ScriptEncoding,
}

impl ValueForm {
    fn of(&self, params: &OpParams) -> &dyn Encoding {
        if matches!(params.args, OpArgs::Transaction(_)) { self.several } else { self.one }
    }
}

impl Encoding for ValueForm {
    fn name(&self) -> &'static str {
        self.one.name()
    }

    fn encode(&self, params: &OpParams) -> Command {
        self.of(params).encode(params)
    }

    fn decode(&self, params: &OpParams, reply: Reply) -> Decoded {
        self.of(params).decode(params, reply)
    }

    fn probe(&self) -> Option<Probe> {
        self.one.probe()
    }
}

/// A script in one version for each number of keys. Tair's proxy takes no key but a literal `KEYS[n]`, so no loop can reach them.
struct ScriptPerCount {
    /// The script for one key.
    template: &'static LuaScript,
    /// The source and the digest for one key, two keys and so on. A guard is one more key.
    versions: [OnceLock<(String, String)>; MAX_VALUES + 1],
}

impl ScriptPerCount {
    const fn new(template: &'static LuaScript) -> Self {
        Self { template, versions: [const { OnceLock::new() }; MAX_VALUES + 1] }
    }

    /// Returns the command that runs the script. The caller appends `count` keys, and then the arguments.
    fn command(&self, form: Form, count: usize) -> Command {
        let (source, digest) = self.versions[count - 1].get_or_init(|| {
            let source = repeat_for_keys(self.template.source(), count);
            let digest = sha1_smol::Sha1::from(&source).digest().to_string();
            (source, digest)
        });
        let command = match form {
            Form::Digest => Command::new("EVALSHA").arg(digest.as_str()),
            Form::Inline => Command::new("EVAL").arg(source.as_str()),
        };
        command.arg(count as u64)
    }
}

/// Repeats the marked lines of `template` for each of `count` keys.
fn repeat_for_keys(mut template: &str, count: usize) -> String {
    let mut source = String::new();
    while let Some((before, rest)) = template.split_once("-- for each key")
        && let Some((lines, behind)) = rest.split_once("-- end for each key")
    {
        source.push_str(before);
        source.extend((1..=count).map(|n| lines.replace("KEYS[1]", &format!("KEYS[{n}]"))));
        template = behind;
    }
    source + template
}

fn encode(scripts: &ScriptPerCount, transaction: &Transaction, form: Form) -> Command {
    let command = scripts.command(form, transaction.keys().count());
    let command = transaction.keys().fold(command, Command::arg);
    let token = transaction.guard.as_ref().map_or(&[][..], |guard| guard.token.as_bytes());
    let command = command.arg(transaction.parts.len() as u64).arg(token);
    if transaction.is_commit() { transaction.parts.iter().fold(command, part) } else { command }
}

/// Appends the seven arguments of a value in a commit.
fn part(command: Command, Part { expected, action, .. }: &Part) -> Command {
    let command = match expected {
        Some(stored) => base_bytes(command.arg(stored.version), &stored.value),
        None => command.arg("").arg(""),
    };
    let written =
        |command: Command, new: &NewValue| expiry(command.arg(&new.value).arg(new.write_id.0), new);
    let unwritten = |command: Command| [""; 4].into_iter().fold(command, Command::arg);
    match action {
        ValueAction::Swap { expected, new, .. } => {
            written(command.arg("write").arg(expected + 1), new)
        }
        ValueAction::Create { new, first } => written(begin(command.arg("write"), *first), new),
        ValueAction::Remove { .. } => unwritten(command.arg("remove")),
        ValueAction::Read => unwritten(command.arg("compare")),
        ValueAction::Overwrite { .. } => unreachable!("a transaction writes what it has compared"),
    }
}

/// `hash` describes a hash that the script has refused. A script for TairStrings reads no fields.
fn decode(
    transaction: &Transaction,
    reply: Reply,
    hash: &str,
    unexpected: fn(Reply) -> Decoded,
) -> Decoded {
    let words = match reply {
        Reply::Array(words) => words,
        // From a node of a cluster that was given as one server, or from Tair's proxy. No retry would help.
        Reply::Error(error) if error.is(&Cause::CrossSlot) => {
            return Decoded::Error(transaction.cross_slot_error().unwrap_or(error));
        }
        other => return unexpected(other),
    };
    let words = words.iter().map(|word| match word {
        Reply::Bytes(bytes) => Some(bytes.as_slice()),
        // The stored value may be `OK`: on the wire it does not always differ from a status.
        Reply::Ok => Some(&b"OK"[..]),
        _ => None,
    });
    match words.collect::<Option<Vec<_>>>().and_then(|words| response(transaction, &words, hash)) {
        Some(Ok(response)) => Decoded::Response(response),
        Some(Err(error)) => Decoded::Error(error),
        None => {
            let text = "the script about several values returned an unexpected reply";
            Decoded::Error(BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text))
        }
    }
}

/// Parses the words of the script's reply; `None` if it has no such reply.
fn response(
    transaction: &Transaction,
    words: &[&[u8]],
    hash: &str,
) -> Option<Result<Response, BackendError>> {
    let number = |text: &[u8]| str::from_utf8(text).ok()?.parse::<u64>().ok();
    let part_at =
        |index| transaction.parts.get(usize::try_from(number(index)?).ok()?.checked_sub(1)?);
    let foreign =
        |kind: &str, part: &Part| wrong_type(kind, &format!("that key is {:?}", part.key));
    Some(match *words {
        [b"done"] => Ok(Response::Committed),
        [b"kind", b"hash", index] => Err(foreign(hash, part_at(index)?)),
        [b"kind", kind, index] => Err(foreign(&String::from_utf8_lossy(kind), part_at(index)?)),
        [b"expires", index] => Err(expiry_unstated(&part_at(index)?.key)),
        [b"far", _, index] => {
            let text = format!(
                "a script cannot compare the version of the TairString {:?}, which is 2^53 or \
                 more",
                part_at(index)?.key
            );
            let hint = "remove the value, and create it with a lower `initial_version`";
            Err(BackendError::new(BackendErrorKind::Server, text).with_hint(hint))
        }
        [b"found", lock, ref values @ ..] if values.len() == 4 * transaction.parts.len() => {
            let loss = match lock {
                b"held" => None,
                b"missing" => Some(LossReason::KeyMissing),
                _ => Some(LossReason::HeldByOther),
            };
            let stored = |(words, part): (&[&[u8]], _)| {
                if words[0].is_empty() && words[1].is_empty() {
                    return Ok(None);
                }
                let invalid = || foreign("hash whose `version` is not a valid version", part);
                let (version, write_id) =
                    (version_in(words[0]).ok_or_else(invalid)?, number(words[2]));
                let write_id = write_id.map(WriteId);
                let remaining = time_left(words[3]);
                Ok(Some(StoredValue { value: words[1].into(), version, write_id, remaining }))
            };
            let found = values.chunks(4).zip(&transaction.parts).map(stored);
            found.collect::<Result<_, _>>().map(|found| Response::Values { found, loss })
        }
        _ => return None,
    })
}
