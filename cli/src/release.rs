//! `tairlock release`: takes a lock from a holder that hangs.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::bail;
use futures_util::future::join_all;

use crate::{
    arguments::{ReleaseArguments, TargetArguments},
    deployment::{Source, connect_sources},
    inspect::query,
    output::{HolderRecord, print, print_json, shown},
};

/// Releases each lock, and prints the holder that it had.
pub(crate) async fn release(
    arguments: &ReleaseArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    let sources = connect_sources(target).await?;
    for key in &arguments.keys {
        let key = key.as_encoded_bytes();
        let outcomes = if arguments.yes {
            force_release(&sources, key).await
        } else {
            let found = join_all(sources.iter().map(|source| query(source, key))).await;
            match found.iter().flatten().find(|record| record.held) {
                Some(record) if is_confirmed(record)? => force_release(&sources, key).await,
                Some(_) => continue,
                // A client may take the lock now, and nobody has agreed to its release.
                None => found,
            }
        };
        for record in outcomes.iter().flatten() {
            if json { print_json(record)? } else { print(&sentence(record))? }
        }
        if let Some(error) = outcomes.into_iter().find_map(Result::err) {
            return Err(error);
        }
    }
    Ok(())
}

/// Releases the lock on all servers at once, because a renewal restores the key on a minority of a quorum.
async fn force_release(sources: &[Source], key: &[u8]) -> Vec<anyhow::Result<HolderRecord>> {
    join_all(sources.iter().map(async |source| {
        let holder = source.client.force_release(key).await?;
        let record = HolderRecord::new(key, holder.as_ref(), None);
        Ok(HolderRecord { server: source.server.clone(), ..record })
    }))
    .await
}

/// Asks whether to take the lock from its holder.
fn is_confirmed(record: &HolderRecord) -> anyhow::Result<bool> {
    if !io::stdin().is_terminal() {
        bail!("nobody can confirm the release of \"{}\"; add --yes", shown(&record.key));
    }
    let holder = record.holder_text();
    anstream::eprint!(
        "Take lock \"{}\" from {holder}, which may still be at work? [y/N] ",
        shown(&record.key)
    );
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

fn sentence(record: &HolderRecord) -> String {
    let [key, holder, ..] = record.cells();
    if record.held {
        format!("{key}: released, was held by {holder}\n")
    } else {
        format!("{key}: was free\n")
    }
}
