//! The commands that ask a server about its eviction, and whether it has started empty.

use std::time::Duration;

use super::{Batch, Command, Inconclusive, Reply, ServerId, server_id::field_of};
use crate::proto::EvictionReport;

/// Returns the commands that ask for an [`EvictionReport`]. Redis 6 takes one section in each.
#[must_use]
pub fn query_eviction() -> Batch {
    ["memory", "stats"].map(|section| Command::new("INFO").arg(section)).into()
}

/// Parses the replies to [`query_eviction`]. Returns `None` if the server hides its policy.
///
/// # Errors
/// [`Inconclusive`] after an error that may pass.
pub fn parse_eviction(replies: &[Reply]) -> Result<Option<EvictionReport>, Inconclusive> {
    if replies.iter().any(|it| matches!(it, Reply::Error(error) if error.may_pass())) {
        return Err(Inconclusive);
    }
    let [memory, stats] = [0, 1].map(|at| match replies.get(at) {
        Some(Reply::Bytes(section)) => String::from_utf8_lossy(section),
        _ => "".into(),
    });
    let number = |text, name| field_of(text, name).and_then(|it| it.parse().ok());
    Ok(field_of(&memory, "maxmemory_policy").map(|policy| EvictionReport {
        policy: policy.into(),
        limit: number(&memory, "maxmemory"),
        used: number(&memory, "used_memory"),
        evicted: number(&stats, "evicted_keys").unwrap_or_default(),
    }))
}

/// Returns the command whose reply serves [`parse_empty_start`].
#[must_use]
pub fn query_start() -> Batch {
    vec![Command::new("INFO")]
}

/// Returns the uptime of a primary whose `INFO` proves that it has started without data.
///
/// The count of loaded keys leaves out most of an append-only file, and Redis 6.2 lacks it. A
/// promoted replica has got its keys by replication.
#[must_use]
pub fn parse_empty_start(reply: Option<&Reply>) -> Option<Duration> {
    let id = ServerId::parse(reply).ok()??;
    let Some(Reply::Bytes(info)) = reply else { return None };
    let info = String::from_utf8_lossy(info);
    let is_zero = |name| field_of(&info, name) == Some("0");
    let has_loaded_nothing = is_zero("rdb_last_load_keys_loaded") && is_zero("aof_enabled");
    if !has_loaded_nothing || !id.is_primary() || id.is_promoted() {
        return None;
    }
    field_of(&info, "uptime_in_seconds")?.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_primary_that_has_loaded_nothing_has_started_empty() {
        let empty = "uptime_in_seconds:3 rdb_last_load_keys_loaded:0 aof_enabled:0 role:master \
                     master_replid:1 master_replid2:00";
        let parse =
            |info: &str| parse_empty_start(Some(&Reply::Bytes(info.replace(' ', "\r\n").into())));
        assert_eq!(parse(empty), Some(Duration::from_secs(3)));
        for (field, other) in [
            ("keys_loaded:0", "keys_loaded:7"),
            ("rdb_last_load_keys_loaded:0", ""),
            ("aof_enabled:0", "aof_enabled:1"),
            ("role:master", "role:slave"),
            ("master_replid:1", ""),
            ("master_replid2:00", "master_replid2:2"),
            ("seconds:3", "seconds:-3"),
        ] {
            assert_eq!(parse(&empty.replace(field, other)), None, "{field} as {other}");
        }
    }
}
