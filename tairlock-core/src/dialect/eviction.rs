//! The commands that ask a server about its eviction.

use super::{Batch, Command, Inconclusive, Reply, server_id::field_of};
use crate::proto::{EvictionReport, Victims};

/// Returns the commands that ask for an [`EvictionReport`]. Redis 6 takes one section in each.
#[must_use]
pub fn query_eviction() -> Batch {
    ["memory", "stats"].map(|section| Command::new("INFO").arg(section)).into()
}

/// Parses the replies to [`query_eviction`]. Returns `None` if the server hides its policy or its
/// count.
///
/// # Errors
/// [`Inconclusive`] after an error that may pass.
pub fn parse_eviction(replies: &[Reply]) -> Result<Option<EvictionReport>, Inconclusive> {
    if replies.iter().any(|it| matches!(it, Reply::Error(error) if error.may_pass())) {
        return Err(Inconclusive);
    }
    let [Reply::Bytes(memory), Reply::Bytes(stats)] = replies else { return Ok(None) };
    let memory = String::from_utf8_lossy(memory);
    let stats = String::from_utf8_lossy(stats);
    let victims = match field_of(&memory, "maxmemory_policy") {
        Some("noeviction") => Victims::None,
        Some(policy) if policy.starts_with("volatile") => Victims::Expiring,
        Some(policy) if policy.starts_with("allkeys") => Victims::All,
        _ => return Ok(None),
    };
    let has_limit = field_of(&memory, "maxmemory") != Some("0");
    let evicted = field_of(&stats, "evicted_keys").and_then(|it| it.parse().ok());
    Ok(evicted.map(|evicted| EvictionReport { victims, has_limit, evicted }))
}
