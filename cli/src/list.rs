//! `tairlock ls`: the locks that are held, or the records of work that runs once, on every server that has some.

use std::collections::BTreeSet;

use anyhow::bail;
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tairlock::{BackendErrorKind, Client, Holder, Key, Operation};
use tairlock_core::{
    dialect::{
        SCAN_START, has_permits, key_state, parse_key_state, parse_scan, permits_state, scan,
    },
    key::slot::is_companion_key,
    once::RECORD_SUFFIX,
    op::Response,
};

use crate::{
    arguments::{LsArguments, TargetArguments},
    deployment::{Deployment, NodeConnection, Source, connect, connect_sources},
    keys::explain_prefix,
    once::{
        self,
        request::{self, Request},
    },
    output::{
        LockRecord, OnceState, OnceSummary, Progress, chains, is_wrong_type, key_field, names,
        print, print_json, report, shown,
    },
};

/// The number of locks or records that are read at the same time.
const CONCURRENT: usize = 64;

/// The number of records that `ls` reads without being asked to. A service may keep millions.
const MAX_UNASKED: usize = 1000;

/// A record of work that runs once, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    once: OnceSummary,
}

/// The keys that a scan looks for.
#[derive(Clone, Copy)]
enum Wanted {
    Locks,
    /// Every key that may be the record of an idempotent request.
    Requests,
    /// The scan stops once it has found more records than `limit`.
    Records {
        limit: usize,
    },
}

/// Prints the locks or the records whose keys match the pattern, sorted by key.
pub(crate) async fn list(
    arguments: &LsArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    if arguments.once || arguments.unknown {
        return list_records(arguments, target, json).await;
    }
    // The client comes first, because it explains a wrong address better than a failed scan does.
    let sources = connect_sources(target).await?;
    let keys = find(arguments, target, Wanted::Locks).await?;
    let progress = Progress::new();
    let queries = keys.iter().flat_map(|key| sources.iter().map(move |source| (key, source)));
    let mut statuses = stream::iter(queries)
        .map(async |(key, source)| (key, source, source.client.status(key).await))
        .buffered(CONCURRENT);
    let mut records = Vec::new();
    while let Some((key, source, status)) = statuses.next().await {
        match status {
            Ok(status) if status.kind().is_none() => {}
            Ok(status) => records.push(LockRecord::new(source.server.as_deref(), key, &status)),
            Err(error) if error.is_transient() => return Err(error.into()),
            // One odd key must not hide all others.
            Err(error) => report(&error.to_string()),
        }
        progress.show(format!("{} of {} locks", records.len(), keys.len() * sources.len()));
    }
    drop(progress);
    if arguments.chains {
        records.retain(|record| !record.queue().is_empty());
    }
    match (json, arguments.chains) {
        (true, _) => records.iter().try_for_each(print_json)?,
        (false, true) => print(&chains(&records))?,
        (false, false) => print(&LockRecord::table(&records).to_string())?,
    }
    if !json && keys.is_empty() {
        explain_prefix(arguments.pattern.as_encoded_bytes(), &target.prefix);
    }
    if let [Source { server: None, client }] = &sources[..]
        && !json
        && !arguments.chains
        && let Err(error) = mention_unknown(arguments, target, client).await
    {
        report(&format!("cannot look for unknown outcomes: {error:#}"));
    }
    Ok(())
}

/// Reports unknown outcomes, which block their keys although the locks are free. Scripts read the table, so it has only locks.
async fn mention_unknown(
    arguments: &LsArguments,
    target: &TargetArguments,
    client: &Client,
) -> anyhow::Result<()> {
    let keys = find(arguments, target, Wanted::Records { limit: MAX_UNASKED }).await?;
    if keys.len() > MAX_UNASKED {
        report(&format!(
            "over {MAX_UNASKED} records of work that runs once were not read; `tairlock ls --unknown` reads them"
        ));
        return Ok(());
    }
    let unknown = read_records(client, &keys, true).await?;
    if !unknown.is_empty() {
        let names = names(unknown.iter().map(|(key, _)| shown(key)), unknown.len());
        report(&format!(
            "the outcome of {names} is unknown; `tairlock ls --unknown` has the details"
        ));
    }
    Ok(())
}

async fn list_records(
    arguments: &LsArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    if matches!(Deployment::new(target)?, Deployment::Quorum(_)) {
        bail!("a quorum stores no records of work that runs once; leave out --once and --unknown");
    }
    let client = connect(target).await?;
    let keys = find(arguments, target, Wanted::Records { limit: usize::MAX }).await?;
    let mut records = read_records(&client, &keys, arguments.unknown).await?;
    let mut requests = BTreeSet::new();
    if arguments.unknown {
        requests = find(arguments, target, Wanted::Requests).await?;
        records.extend(unfinished_requests(&client, &requests).await?);
        records.sort_by_key(|&(key, _)| key);
    }
    if json {
        return records
            .into_iter()
            .try_for_each(|(key, once)| print_json(&Record { key: key_field(key), once }));
    }
    print(&OnceSummary::table(&records).to_string())?;
    if keys.is_empty() && requests.is_empty() {
        let pattern = arguments.pattern.as_encoded_bytes();
        // An empty table reads as "nothing is unknown".
        if !pattern.contains(&b'*') {
            report(&format!(
                "a pattern must match the whole key; did you mean '{}*'?",
                shown(pattern)
            ));
        }
        explain_prefix(pattern, &target.prefix);
    }
    Ok(())
}

/// Reads the records of `keys`. One that cannot be decoded blocks its key too, so `only_unknown` includes it.
async fn read_records<'a>(
    client: &Client,
    keys: &'a BTreeSet<Vec<u8>>,
    only_unknown: bool,
) -> anyhow::Result<Vec<(&'a [u8], OnceSummary)>> {
    let progress = Progress::new();
    let reads = stream::iter(keys).map(async |key| (key, once::read(client, key).await));
    let mut reads = reads.buffered(CONCURRENT).enumerate();
    let mut records = Vec::new();
    while let Some((count, (key, once))) = reads.next().await {
        let once = match once {
            // One odd key must not hide all others.
            Err(error) if is_wrong_type(&error) => Some(OnceSummary::unreadable()),
            once => once?,
        };
        let once = once.filter(|it| {
            !only_unknown || matches!(it.state, OnceState::Unknown | OnceState::Unreadable)
        });
        records.extend(once.map(|once| (&key[..], once.without_result())));
        progress.show(format!("{count} of {} records", keys.len()));
    }
    Ok(records)
}

async fn unfinished_requests<'a>(
    client: &Client,
    keys: &'a BTreeSet<Vec<u8>>,
) -> anyhow::Result<Vec<(&'a [u8], OnceSummary)>> {
    let progress = Progress::new();
    let reads = stream::iter(keys).map(async |key| (key, Request::at(client, key).await));
    let mut reads = reads.buffered(CONCURRENT).enumerate();
    let mut records = Vec::new();
    while let Some((count, (key, request))) = reads.next().await {
        let once = match request {
            Ok(request) => request.and_then(|it| it.summary()),
            Err(error)
                if error
                    .backend_error()
                    .is_some_and(|it| it.kind() == BackendErrorKind::Permission) =>
            {
                report(&format!("not all idempotent requests are listed: {error}"));
                break;
            }
            Err(error) => return Err(error.into()),
        };
        records.extend(once.filter(|it| it.state == OnceState::Unknown).map(|it| (&key[..], it)));
        progress.show(format!("{count} of {} requests", keys.len()));
    }
    Ok(records)
}

/// Returns the keys that match the pattern, without the prefix, and without the suffix of a record.
async fn find(
    arguments: &LsArguments,
    target: &TargetArguments,
    wanted: Wanted,
) -> anyhow::Result<BTreeSet<Vec<u8>>> {
    let (suffix, limit) = match wanted {
        Wanted::Locks | Wanted::Requests => (&b""[..], usize::MAX),
        Wanted::Records { limit } => (RECORD_SUFFIX, limit),
    };
    let (prefix, progress) = (target.prefix.as_bytes(), Progress::new());
    let typed = arguments.pattern.as_encoded_bytes();
    let start = if matches!(wanted, Wanted::Requests) { request::PREFIX.as_bytes() } else { b"" };
    // The default pattern would have the server send every key that it has.
    let pattern =
        [&literal(prefix)[..], if typed == b"*" { start } else { b"" }, typed, suffix].concat();
    let mut found = BTreeSet::new();
    for mut node in Deployment::new(target)?.connect_nodes(target).await? {
        let mut cursor = SCAN_START;
        while found.len() <= limit {
            let (next, mut keys) = parse_scan(node.send(&scan(cursor, &pattern)).await?.pop())?;
            if matches!(wanted, Wanted::Locks) {
                keys = locks(&mut node, keys).await?;
            }
            let keys = keys.iter().filter_map(|key| key.strip_prefix(prefix)?.strip_suffix(suffix));
            found.extend(
                keys.filter(|key| !key.is_empty() && key.starts_with(start)).map(Vec::from),
            );
            progress.show(format!("{}: {} keys so far", node.address(), found.len()));
            cursor = next;
            if cursor == SCAN_START {
                break;
            }
        }
    }
    Ok(found)
}

/// Returns those of `keys` that hold a token of tairlock, or permits.
async fn locks(node: &mut NodeConnection, mut keys: Vec<Vec<u8>>) -> anyhow::Result<Vec<Vec<u8>>> {
    keys.retain(|key| !is_companion_key(key));
    if keys.is_empty() {
        return Ok(keys);
    }
    let reads = keys.iter().flat_map(|key| key_state(key).into_iter().chain([permits_state(key)]));
    let mut replies = node.send(&reads.collect()).await?.into_iter();
    keys.retain(|key| {
        let [Some(value), Some(ttl), Some(permits)] = [(); 3].map(|()| replies.next()) else {
            return false;
        };
        let holder = || {
            let state = parse_key_state(value, ttl).filter(|state| state.ttl.is_some())?;
            let (key, reply) = (Key::new(key).ok()?, Ok(Response::Holder(state)));
            Holder::from_reply(key, Operation::Inspect, reply, |_| false).ok()?
        };
        has_permits(&permits) || holder().is_some_and(|holder| holder.foreign().is_none())
    });
    Ok(keys)
}

/// Returns the pattern that matches `text` and nothing else.
fn literal(text: &[u8]) -> Vec<u8> {
    let escape = |&byte: &u8| {
        let is_special = b"*?[]\\^-".contains(&byte);
        is_special.then_some(b'\\').into_iter().chain([byte])
    };
    text.iter().flat_map(escape).collect()
}
