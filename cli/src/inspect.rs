//! `tairlock inspect`: the holders and the waiters of locks.

use std::ffi::OsStr;

use futures_util::future::join_all;
use tairlock::{Error, LockSnapshot};
use tairlock_core::key::escape::unescape;

use crate::{
    arguments::{InspectArguments, TargetArguments},
    deployment::{Source, connect_sources},
    output::{LockRecord, print, print_json, shown},
};

/// Prints the holders and the waiters of each key.
pub(crate) async fn inspect(
    arguments: &InspectArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    let sources = connect_sources(target).await?;
    let mut records = Vec::new();
    for key in &arguments.keys {
        let (key, statuses) = query(&sources, key).await;
        for (source, status) in sources.iter().zip(statuses) {
            let record = LockRecord::new(source.server.as_deref(), &key, &status?);
            if json { print_json(&record)? } else { records.push(record) }
        }
    }
    if !json {
        print(&LockRecord::table(&records).to_string())?;
    }
    Ok(())
}

/// Returns the key that `typed` names, and its status on each source.
///
/// That is the text itself, because a key may have backslashes. If that lock is free and the text has escapes, it may be
/// a key that `ls` has printed.
pub(crate) async fn query(
    sources: &[Source],
    typed: &OsStr,
) -> (Vec<u8>, Vec<Result<LockSnapshot, Error>>) {
    let statuses = async |key: Vec<u8>| {
        let statuses = join_all(sources.iter().map(|source| source.client.status(&key))).await;
        (key, statuses)
    };
    let is_held = |statuses: &[Result<LockSnapshot, Error>]| {
        statuses.iter().flatten().any(|status| status.kind().is_some())
    };
    let literal = statuses(typed.as_encoded_bytes().to_vec()).await;
    if let Some(key) = printed_key(typed).filter(|_| !is_held(&literal.1)) {
        let unescaped = statuses(key).await;
        // After an error, "free" would be a guess.
        if is_held(&unescaped.1) || unescaped.1.iter().any(Result::is_err) {
            return unescaped;
        }
    }
    literal
}

/// Returns the other key that is printed as `typed`, if that has escapes.
pub(crate) fn printed_key(typed: &OsStr) -> Option<Vec<u8>> {
    let needs_escapes =
        |key: &Vec<u8>| key != typed.as_encoded_bytes() && shown(key).as_bytes() != key;
    typed.to_str().and_then(unescape).filter(needs_escapes)
}
