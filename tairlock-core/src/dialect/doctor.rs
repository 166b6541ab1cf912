//! The doctor's commands, none of which changes anything, and the parsing of their replies.

use std::time::Duration;

use super::{Batch, Capabilities, Command, OpKind, Reply, queue};
use crate::{
    BackendErrorKind, Key,
    doctor::{Facts, Replica, Role},
};

const SETTINGS: [&str; 7] = [
    "maxmemory-policy",
    "maxmemory",
    "appendonly",
    "appendfsync",
    "aof-use-rdb-preamble",
    "save",
    "min-replicas-to-write",
];

type CommandFn = fn(&Key) -> Command;

/// The commands that locks and values need, with arguments that have no effect.
const REQUIRED_COMMANDS: [(&str, CommandFn); 7] = [
    ("SET", |key| about("SET", key).arg("-").arg("XX").arg("PX").arg("1")),
    ("GET", |key| about("GET", key)),
    ("DEL", |key| about("DEL", key)),
    ("PEXPIRE", |key| about("PEXPIRE", key).arg("1")),
    ("PTTL", |key| about("PTTL", key)),
    ("EVAL", |key| Command::new("EVAL").arg("return 1").arg("1").arg(key)),
    ("EVALSHA", |key| Command::new("EVALSHA").arg(NO_SCRIPT).arg("1").arg(key)),
];

/// A digest that no script has.
const NO_SCRIPT: &str = "0000000000000000000000000000000000000000";

fn about(command: &'static str, key: &Key) -> Command {
    Command::new(command).arg(key)
}

/// Returns the diagnostic commands. `key` must not exist.
#[must_use]
pub fn diagnostic_batch(key: &Key) -> Batch {
    let mut batch = vec![
        Command::new("TIME"),
        Command::new("INFO"),
        Command::new("CLUSTER").arg("INFO"),
        Command::new("COMMAND").arg("INFO").arg("wait").arg("waitaof"),
        Command::new("CLIENT").arg("ID"),
    ];
    batch.extend(SETTINGS.map(|setting| Command::new("CONFIG").arg("GET").arg(setting)));
    batch.extend(REQUIRED_COMMANDS.iter().map(|(_, command)| command(key)));
    batch.push(queue::trial(key));
    batch
}

/// Parses the replies to [`diagnostic_batch`].
///
/// `sent` is the time of the send by the local wall clock, in microseconds. `elapsed` is the duration of the round
/// trip.
#[must_use]
pub fn parse_diagnostics(
    replies: &[Reply],
    capabilities: &Capabilities,
    sent: u64,
    elapsed: Duration,
) -> Facts {
    let mut facts = Facts::default();
    let [time, info, cluster, commands, client, rest @ ..] = replies else { return facts };
    clock(time, sent, elapsed, &mut facts);
    let info = text(info, "INFO", &mut facts);
    if let Some(info) = &info {
        replication(info, &mut facts);
        let well = |field| field_of(info, field).is_none_or(|value| value == "ok");
        facts.writes_well = Some(well("aof_last_write_status") && well("rdb_last_bgsave_status"));
        if field_of(info, "cluster_enabled") == Some("1") {
            let cluster = text(cluster, "CLUSTER INFO", &mut facts);
            let state = cluster.as_deref().and_then(|text| field_of(text, "cluster_state"));
            facts.cluster = Some(state.map(|state| state == "ok"));
        }
    }
    if let Reply::Array(entries) = commands
        && let [wait, files] = &entries[..]
    {
        let known = |entry: &Reply| matches!(entry, Reply::Array(fields) if !fields.is_empty());
        (facts.waits, facts.waits_for_files) = (Some(known(wait)), Some(known(files)));
    }
    facts.tracks = match client {
        Reply::Int(_) => None,
        _ => Some(false),
    };
    let (settings, needed) = rest.split_at(SETTINGS.len().min(rest.len()));
    configured(settings, &mut facts);
    for ((name, _), reply) in REQUIRED_COMMANDS.iter().zip(needed) {
        if let Reply::Error(error) = reply
            && error.kind() == BackendErrorKind::Permission
        {
            facts.denied.push(name);
        }
    }
    if let Some(Reply::Error(error)) = needed.get(REQUIRED_COMMANDS.len())
        && matches!(error.kind(), BackendErrorKind::Permission | BackendErrorKind::Unsupported)
    {
        facts.queue_refused = Some(error.to_string());
    }
    for (kind, named) in [(OpKind::Renew, "renewals"), (OpKind::Release, "releases")] {
        if capabilities.encoding(kind).name() == "EVALSHA" {
            facts.by_script.push(named);
        }
    }
    facts
}

fn clock(reply: &Reply, sent: u64, elapsed: Duration, facts: &mut Facts) {
    let Reply::Array(parts) = reply else { return };
    let number = |reply: &Reply| match reply {
        Reply::Bytes(bytes) => std::str::from_utf8(bytes).ok()?.parse::<u64>().ok(),
        Reply::Int(number) => u64::try_from(*number).ok(),
        _ => None,
    };
    if let [seconds, micros] = &parts[..]
        && let (Some(seconds), Some(micros)) = (number(seconds), number(micros))
    {
        let half = elapsed / 2;
        let ours = i128::from(sent) + half.as_micros() as i128;
        let theirs = i128::from(seconds) * 1_000_000 + i128::from(micros);
        facts.clock = i64::try_from(theirs - ours).ok().map(|ahead| (ahead, half));
    }
}

fn replication(info: &str, facts: &mut Facts) {
    facts.role = match field_of(info, "role") {
        Some("master") => Some(Role::Primary),
        Some("slave" | "replica") => Some(Role::Replica),
        _ => None,
    };
    for number in 0.. {
        let Some(line) = field_of(info, &format!("slave{number}")) else { break };
        let part = |name: &str| {
            line.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
        };
        let place = format!("{}:{}", part("ip").unwrap_or("?"), part("port").unwrap_or("?"));
        let lag = part("lag").and_then(|lag| lag.parse().ok());
        facts.replicas.push(Replica { place, online: part("state") == Some("online"), lag });
    }
}

fn configured(replies: &[Reply], facts: &mut Facts) {
    for (setting, reply) in SETTINGS.iter().zip(replies) {
        let value = match reply {
            Reply::Array(pair) => match &pair[..] {
                [_, Reply::Bytes(value)] => String::from_utf8_lossy(value).into_owned(),
                _ => continue,
            },
            Reply::Error(error) => {
                if !facts.refused.iter().any(|(what, _)| *what == "CONFIG GET") {
                    facts.refused.push(("CONFIG GET", error.to_string()));
                }
                continue;
            }
            _ => continue,
        };
        match *setting {
            "maxmemory-policy" => facts.policy = Some(value),
            "maxmemory" => facts.max_memory = value.parse().ok(),
            "appendonly" => facts.append_only = Some(value == "yes"),
            "appendfsync" => facts.fsync = Some(value),
            "aof-use-rdb-preamble" => facts.preamble = Some(value == "yes"),
            "save" => facts.save = Some(save_points(&value)),
            _ => facts.min_replicas = value.parse().ok(),
        }
    }
}

fn save_points(value: &str) -> Vec<(u64, u64)> {
    let numbers: Vec<u64> = value.split_whitespace().filter_map(|part| part.parse().ok()).collect();
    numbers.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect()
}

fn text(reply: &Reply, sent: &'static str, facts: &mut Facts) -> Option<String> {
    match reply {
        Reply::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Reply::Error(error) => {
            facts.refused.push((sent, error.to_string()));
            None
        }
        _ => None,
    }
}

fn field_of<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}
