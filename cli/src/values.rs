//! `tairlock ls --values`: the versioned values, each with its version, its size and its expiry.

use std::{collections::BTreeMap, time::Duration};

use anyhow::bail;
use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tairlock::{Client, Codec, Error};
use tairlock_core::{
    dialect::{Reply, SCAN_START, parse_scan, parse_types, query_expiries, query_types, scan},
    key::{pattern::literal, slot::is_companion_key},
    once::RECORD_SUFFIX,
};

use crate::{
    arguments::{LsArguments, TargetArguments},
    deployment::{Deployment, NodeConnection, connect_unconfirmed},
    keys::explain_prefix,
    output::{
        Progress, Table, duration, is_wrong_type, key_field, millis, print, print_json, shown,
    },
};

/// The number of values that are read at the same time. Each is read whole.
const CONCURRENT: usize = 64;

/// A value, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    version: u64,
    bytes: usize,
    remaining_ms: Option<u64>,
}

/// Prints the values whose keys match the pattern, sorted by key.
///
/// It then fails if some may be missing, because books that are checked by it would look right.
pub(crate) async fn list_values(
    arguments: &LsArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    let deployment = Deployment::new(target)?;
    if matches!(deployment, Deployment::Quorum(_)) {
        bail!("a quorum stores no values; leave out --values");
    }
    // The client comes first, because it explains a wrong address better than a failed scan does.
    let client = connect_unconfirmed(target).await?;
    let (nodes, gap) = deployment.reach_nodes(target).await?;
    let pattern = arguments.pattern.as_encoded_bytes();
    let mut records = BTreeMap::new();
    for mut node in nodes {
        records
            .append(&mut values_of(&mut node, &client, target.prefix.as_bytes(), pattern).await?);
    }
    if json {
        records.values().try_for_each(print_json)?;
    } else {
        print(&table(&records).to_string())?;
    }
    if let Some(gap) = gap {
        bail!("the list is incomplete: {gap}; repeat it when every primary can be reached");
    }
    if !json && records.is_empty() {
        explain_prefix(pattern, &target.prefix);
    }
    Ok(())
}

/// Returns the values of `node` that match `pattern`, by their keys without the `prefix`.
async fn values_of(
    node: &mut NodeConnection,
    client: &Client,
    prefix: &[u8],
    pattern: &[u8],
) -> anyhow::Result<BTreeMap<Vec<u8>, Record>> {
    let pattern = [&literal(prefix)[..], pattern].concat();
    let progress = Progress::new();
    let mut records = BTreeMap::new();
    let mut cursor = SCAN_START;
    loop {
        let (next, mut keys) = parse_scan(node.send(&scan(cursor, &pattern)).await?.pop())?;
        keys.retain(|key| !is_companion_key(key) && !key.ends_with(RECORD_SUFFIX));
        if !keys.is_empty() {
            let types = node.send(&query_types(&keys)).await?;
            keys = parse_types(keys, &types)?;
        }
        // A TairString that is read without a script does not tell its expiry.
        let mut expiries = Vec::new();
        if !keys.is_empty() {
            expiries = node.send(&query_expiries(keys.iter().map(Vec::as_slice))).await?;
        }
        let keys = keys.iter().zip(expiries);
        let keys = keys.filter_map(|(key, left)| Some((key.strip_prefix(prefix)?, left)));
        let mut reads = stream::iter(keys)
            .map(async |(key, left)| (key, read(client, key, &left).await))
            .buffer_unordered(CONCURRENT);
        while let Some((key, record)) = reads.next().await {
            records.extend(record?.map(|record| (key.to_vec(), record)));
        }
        progress.show(format!("{}: {} values so far", node.address(), records.len()));
        if next == SCAN_START {
            return Ok(records);
        }
        cursor = next;
    }
}

/// Returns `None` if the value has ended since the scan, or if the key is not that of a value.
async fn read(client: &Client, key: &[u8], left: &Reply) -> Result<Option<Record>, Error> {
    let left = if let Reply::Int(ms) = left { u64::try_from(*ms).ok() } else { None };
    match client.versioned_with(key, Codec::BYTES).read().await {
        Err(error) if is_wrong_type(&error) || matches!(error, Error::Config(_)) => Ok(None),
        found => Ok(found?.map(|found| Record {
            key: key_field(key),
            version: found.version,
            bytes: found.value.len(),
            remaining_ms: found.remaining.map(millis).or(left),
        })),
    }
}

fn table(records: &BTreeMap<Vec<u8>, Record>) -> Table {
    let mut table = Table::new(["KEY", "VERSION", "BYTES", "EXPIRES IN"]);
    for (key, record) in records {
        let left = record.remaining_ms.map(Duration::from_millis);
        let left = left.map_or_else(|| "never".to_owned(), duration);
        table.add([shown(key), record.version.to_string(), record.bytes.to_string(), left]);
    }
    table
}
