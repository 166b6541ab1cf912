//! The commands that ask a server about its eviction.

use super::{Batch, Command, Inconclusive, Reply, server_id::field_of};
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
