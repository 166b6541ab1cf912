//! [`Profile`]: what a hosted service does with commands, according to its vendor's documents or its source.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use tairlock_core::key::slot::slot;

use super::disclosure::{self, AS_CLUSTER, COMPOSED, NO_PERSISTENCE, ONLY_ROLE, PLACEHOLDER};
use super::faults::Fault;
use super::record::begins_with;
use super::script_check::broken_rule;
use crate::resp;

/// A hosted service that the proxy stands in for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Tair's proxy before 7.1.5: it checks scripts, and has no `HELLO`, no tracking and no `WAIT`.
    Tair,
    /// The same with read/write splitting. Every read outside of a script goes to the replica at this address.
    TairSplitting(SocketAddr),
    /// Tair's proxy from 7.1.5, which answers `WAIT n` with `n` by itself. The source is Alibaba's
    /// release notes, `support/apsaradb-for-redis-proxy-nodes`. It also poses as a cluster and as
    /// a sentinel.
    TairEcho,
    /// A standard instance of Tair, which hides its replicas. Alibaba lists `WAIT` and `ROLE` among
    /// its commands; that they work as in Redis is inferred.
    TairStandard,
    /// The same as a shard in direct mode, of a cluster whose primaries have these ports.
    TairDirect([u16; 2]),
    /// Azure Cache for Redis, which hides its replicas, and forwards `WAIT` (redisson#4068).
    Azure,
    /// Azure Managed Redis, which lists a placeholder for its replicas.
    AzureManaged,
    /// A server that lists no commands, and refuses those that Redis 7.0 lacks with this text, in
    /// which `%` is the command. That scripts get the same words is inferred.
    OwnWords(&'static str),
    /// A serverless cache, such as ElastiCache Serverless: no tracking, no `CONFIG` and no `WAIT`.
    Serverless,
    /// `TIME` returns integers to a script, in steps of a millisecond, as Dragonfly's does.
    IntegerTime,
    /// Scripts may not call `TIME`, as users reported of ElastiCache Serverless in 2024.
    NoTime,
    /// `SET … NX GET` returns nil for a key that exists, as Upstash documents it.
    NilIfBusy,
    /// The commands of scripts are listed but switched off, as they are in Garnet by default.
    ScriptsOff,
    /// Other clients' commands run between those of a script, as in Garnet with `--lua` alone.
    NotAtomic,
    /// The standard hashing policy of Redis Enterprise, by which the keys of a script must have
    /// the same slot. Its hash tag is the text between the last `}` and the last `{` before that.
    LastHashTag,
}

impl Profile {
    /// Upstash. Its manual has the empty `COMMAND`, and a user has published these words.
    pub const UPSTASH: Self = Self::OwnWords("ERR Command is not available: '%'");

    const fn is_tairs_proxy(self) -> bool {
        matches!(self, Self::Tair | Self::TairSplitting(_) | Self::TairEcho)
    }

    const fn edits_of_info(self) -> &'static [&'static str] {
        match self {
            Self::TairEcho => &[ONLY_ROLE, NO_PERSISTENCE, AS_CLUSTER, COMPOSED],
            Self::TairStandard => &[ONLY_ROLE, NO_PERSISTENCE],
            Self::TairDirect(_) => &[ONLY_ROLE, NO_PERSISTENCE, AS_CLUSTER],
            Self::Azure => &[ONLY_ROLE],
            Self::AzureManaged => &[ONLY_ROLE, PLACEHOLDER],
            _ => &[],
        }
    }
}

/// The optional commands of tairlock that Redis 7.0 lacks.
const NEWER: [&str; 9] =
    ["CAS", "CAD", "DELIFEQ", "DELEX", "EXGET", "EXSET", "EXCAS", "EXCAD", "WAITAOF"];

/// What becomes of a command.
pub(super) enum Treatment {
    /// The server gets it as it is.
    Forward,
    /// The server gets these bytes in its place.
    Rewrite(Vec<u8>),
    /// The server does not get it.
    Answer(Fault),
}

/// The commands that a splitting proxy sends to a replica, as far as tairlock and its tests use them.
const READS: [&str; 10] =
    ["GET", "GETRANGE", "EXGET", "EXISTS", "TYPE", "PTTL", "HGET", "HMGET", "HGETALL", "ZCARD"];

/// Shadows `redis` for the script that follows. It is one line, so that errors keep their line numbers.
const INTEGER_TIME: &str = "local server = redis \
    local function with_integer_time(call) return function(name, ...) \
    local reply = call(name, ...) \
    if name ~= 'TIME' or reply.err then return reply end \
    return {tonumber(reply[1]), reply[2] - reply[2] % 1000} end end \
    local redis = setmetatable({call = with_integer_time(server.call), \
    pcall = with_integer_time(server.pcall)}, {__index = server}) ";

/// As [`INTEGER_TIME`], with a command in the place of `TIME` that the server itself forbids in scripts.
const NO_TIME: &str = "local server = redis \
    local function without_time(call) return function(name, ...) \
    return call(name == 'TIME' and 'SAVE' or name, ...) end end \
    local redis = setmetatable({call = without_time(server.call), \
    pcall = without_time(server.pcall)}, {__index = server}) ";

/// As [`INTEGER_TIME`], with `WORDS` as the error of an unknown command.
const OWN_WORDS: &str = "local server = redis \
    local redis = setmetatable({call = function(name, ...) \
    local reply = server.pcall(name, ...) \
    if type(reply) ~= 'table' or not reply.err then return reply end \
    if reply.err:find('Unknown Redis command') then reply.err = ([[WORDS]]):gsub('%%', name) end \
    error(reply) end}, {__index = server}) ";

/// As [`INTEGER_TIME`], and splits a script after its first `HMGET`. `EVALSHA` only keeps that
/// reply, and the `EVAL` that the client sends next goes on with it. The last argument names which.
const NOT_ATOMIC: &str = "local server, form, calls = redis, table.remove(ARGV), 0 \
    local kept = (KEYS[1] or '') .. server.sha1hex(table.concat(ARGV)) \
    local function split(call) return function(name, ...) calls = calls + 1 \
    if calls > 1 or name ~= 'HMGET' then return call(name, ...) end \
    if form == 'EVALSHA' then server.call('SET', kept, cmsgpack.pack(call(name, ...)), 'EX', 1) \
    error({err = 'NOSCRIPT No matching script.'}) end \
    local reply = server.call('GETDEL', kept) \
    return reply and cmsgpack.unpack(reply) or call(name, ...) end end \
    local redis = setmetatable({call = split(server.call), \
    pcall = split(server.pcall)}, {__index = server}) ";

/// Does what `SET … NX GET` does, and returns nil in any case.
const SET_WITHOUT_REPLY: &str = "redis.call('SET', KEYS[1], unpack(ARGV))";

/// A profile at work.
#[derive(Debug)]
pub(super) struct StandIn {
    profile: Profile,
    /// The port that clients connect to.
    port: u16,
    replica: Option<TcpStream>,
    /// The scripts that the profile has rewritten, by the digest that clients know.
    scripts: Vec<(String, Vec<u8>)>,
}

impl StandIn {
    pub(super) fn new(profile: Profile, port: u16) -> io::Result<Self> {
        let replica = match profile {
            Profile::TairSplitting(replica) => Some(TcpStream::connect(replica)?),
            _ => None,
        };
        Ok(Self { profile, port, replica, scripts: Vec::new() })
    }

    pub(super) fn treat(&mut self, words: &[Vec<u8>]) -> Treatment {
        let is_any = |names: &[&str]| names.iter().any(|name| begins_with(words, name));
        let lacks = |names: &[&str]| {
            is_any(names)
                || is_any(&["CLIENT ID", "CLIENT INFO", "CLIENT TRACKING", "WAIT", "WAITAOF"])
        };
        if let Some(replica) = self.replica.as_mut().filter(|_| is_any(&READS)) {
            let reply = ask(replica, words);
            return reply.map_or_else(|_| error("ERR redis temporary failure"), answer);
        }
        if let Some(treatment) = self.disclose(words) {
            return treatment;
        }
        match self.profile {
            Profile::TairEcho if is_any(&["WAIT"]) => {
                answer([b":", &words[1][..], b"\r\n"].concat())
            }
            profile if profile.is_tairs_proxy() && lacks(&["HELLO", "ACL", "MODULE"]) => {
                Treatment::Answer(Fault::Unknown)
            }
            profile if profile.is_tairs_proxy() && is_any(&["EVAL", "EVALSHA"]) => {
                tair_refusal(words).map_or(Treatment::Forward, |text| error(&text))
            }
            Profile::Serverless if lacks(&["CONFIG"]) => Treatment::Answer(Fault::Unknown),
            Profile::IntegerTime if is_any(&["EVAL", "EVALSHA"]) => {
                self.behind(INTEGER_TIME, words)
            }
            Profile::NoTime if is_any(&["EVAL", "EVALSHA"]) => self.behind(NO_TIME, words),
            Profile::NotAtomic if is_any(&["EVAL", "EVALSHA"]) => {
                self.behind(NOT_ATOMIC, &[words, &words[..1]].concat())
            }
            Profile::LastHashTag if is_any(&["EVAL", "EVALSHA"]) && crosses_slots(words) => {
                error("CROSSSLOT Keys in request don't hash to the same slot")
            }
            Profile::NilIfBusy if is_any(&["SET"]) && has_options(words, ["NX", "GET"]) => {
                let script = ["EVAL", SET_WITHOUT_REPLY, "1"].map(Vec::from);
                Treatment::Rewrite(pack(&[&script, &words[1..]].concat()))
            }
            Profile::ScriptsOff if is_any(&["EVAL", "EVALSHA", "SCRIPT"]) => {
                error("ERR This instance has Lua scripting support disabled")
            }
            Profile::OwnWords(_) if is_any(&["COMMAND"]) => answer(b"*0\r\n".into()),
            Profile::OwnWords(text) if is_any(&NEWER) => {
                error(&text.replace('%', &String::from_utf8_lossy(&words[0])))
            }
            Profile::OwnWords(text) if is_any(&["EVAL", "EVALSHA"]) => {
                self.behind(&OWN_WORDS.replace("WORDS", text), words)
            }
            _ => Treatment::Forward,
        }
    }

    /// Treats the questions about the server itself, if the service has its own answers.
    fn disclose(&mut self, words: &[Vec<u8>]) -> Option<Treatment> {
        let edits = Some(self.profile.edits_of_info()).filter(|it| !it.is_empty())?;
        let is = |command| begins_with(words, command);
        if is("INFO") {
            let script =
                disclosure::editing_info(edits) + "return redis.call('INFO', unpack(ARGV))";
            let command = ["EVAL", &script, "0"].map(Vec::from);
            return Some(Treatment::Rewrite(pack(&[&command, &words[1..]].concat())));
        }
        if is("EVAL") && String::from_utf8_lossy(&words[1]).contains("'INFO'") {
            return Some(self.behind(&disclosure::editing_info(edits), words));
        }
        let (ports, is_proxy) = match self.profile {
            // The words are from MicrosoftDocs/azure-docs#113007.
            Profile::Azure if is("CONFIG") => return Some(error("ERR Command disallowed")),
            // Alibaba discloses some settings. Which ones is inferred.
            _ if is("CONFIG GET") && !words[2].starts_with(b"maxmemory") => {
                return Some(answer(b"*0\r\n".into()));
            }
            Profile::TairDirect(ports) => (ports.to_vec(), false),
            Profile::TairEcho => (vec![self.port], true),
            _ => return None,
        };
        let reply = if is("CLUSTER INFO") {
            disclosure::bulk("cluster_state:ok\r\n")
        } else if is("CLUSTER SLOTS") {
            disclosure::cluster_slots(&ports)
        } else if is("CLUSTER NODES") {
            disclosure::cluster_nodes(&ports, self.port, is_proxy)
        } else if is_proxy && is("SENTINEL get-master-addr-by-name") {
            // As on Alibaba's page on the Sentinel-compatible mode.
            let address = ["127.0.0.1", &self.port.to_string()].map(disclosure::bulk);
            format!("*2\r\n{}", address.concat())
        } else {
            return None;
        };
        Some(answer(reply.into()))
    }

    /// Sends the script behind `prelude`. The server knows that text under another digest than the client does.
    fn behind(&mut self, prelude: &str, words: &[Vec<u8>]) -> Treatment {
        let [_, script, rest @ ..] = words else { return Treatment::Forward };
        let digest = if begins_with(words, "EVAL") {
            let digest = sha1_smol::Sha1::from(script).digest().to_string();
            self.scripts.push((digest.clone(), [prelude.as_bytes(), script].concat()));
            digest.into_bytes()
        } else {
            script.clone()
        };
        match self.scripts.iter().find(|(known, _)| known.as_bytes() == digest) {
            Some((_, source)) => {
                Treatment::Rewrite(pack(&[&[b"EVAL".to_vec(), source.clone()], rest].concat()))
            }
            None => error("NOSCRIPT No matching script. Please use EVAL."),
        }
    }
}

/// Returns the error by which Tair's proxy refuses `EVAL` or `EVALSHA`. The server has no digest of a refused script.
fn tair_refusal(words: &[Vec<u8>]) -> Option<String> {
    let keys = keys_of_script(words)?;
    let Some(first) = keys.first() else {
        return Some(
            "ERR for redis cluster, eval/evalsha number of keys can't be negative or zero".into(),
        );
    };
    if keys.iter().any(|key| slot(key) != slot(first)) {
        return Some("ERR eval/evalsha command keys must be in same slot".into());
    }
    broken_rule(&String::from_utf8_lossy(&words[1])).map(super::BrokenRule::error)
}

fn keys_of_script(words: &[Vec<u8>]) -> Option<&[Vec<u8>]> {
    let [_, _, count, rest @ ..] = words else { return None };
    rest.get(..str::from_utf8(count).ok()?.parse().ok()?)
}

/// Returns whether the keys of a script are in several slots under [`Profile::LastHashTag`].
fn crosses_slots(words: &[Vec<u8>]) -> bool {
    let keys = keys_of_script(words).unwrap_or_default();
    keys.iter().any(|key| slot_by_last_tag(key) != slot_by_last_tag(&keys[0]))
}

fn slot_by_last_tag(key: &[u8]) -> u16 {
    let tag = key.iter().rposition(|&byte| byte == b'}').and_then(|close| {
        let open = key[..close].iter().rposition(|&byte| byte == b'{')?;
        Some(&key[open + 1..close])
    });
    // What remains has no `{` before a `}`, so `slot` hashes all of it.
    slot(tag.unwrap_or(key))
}

fn has_options(set: &[Vec<u8>], options: [&str; 2]) -> bool {
    let has =
        |option: &&str| set.iter().skip(3).any(|word| word.eq_ignore_ascii_case(option.as_bytes()));
    options.iter().all(has)
}

fn answer(reply: Vec<u8>) -> Treatment {
    Treatment::Answer(Fault::Answer(reply))
}

fn error(text: &str) -> Treatment {
    answer(format!("-{text}\r\n").into_bytes())
}

/// Sends one command to `server`, and returns the bytes of its reply.
fn ask(server: &mut TcpStream, words: &[Vec<u8>]) -> io::Result<Vec<u8>> {
    server.write_all(&pack(words))?;
    let (mut reply, mut chunk) = (Vec::new(), [0; 4096]);
    while resp::frame(&reply).map_err(io::Error::other)?.is_none() {
        match server.read(&mut chunk)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => reply.extend_from_slice(&chunk[..len]),
        }
    }
    Ok(reply)
}

fn pack(words: &[Vec<u8>]) -> Vec<u8> {
    let mut command = redis::Cmd::new();
    command.arg(words);
    command.get_packed_command()
}
