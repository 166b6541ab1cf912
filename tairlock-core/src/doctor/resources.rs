//! The findings on a server's resources: its memory, its clock and its connections.

use std::time::Duration;

use super::{Diagnosis, Finding};

/// The share of `maxmemory`, in percent, from which a server counts as nearly full.
const NEARLY_FULL: u64 = 90;

/// Adds the finding on memory: whether the server is about to refuse writes.
pub(super) fn examine_memory(diagnosis: &Diagnosis, findings: &mut Vec<Finding>) {
    let used = diagnosis.used_memory;
    // A server that evicts is full by design, and has its own finding.
    let evicts = diagnosis.policy.as_deref().is_some_and(|policy| policy != "noeviction");
    let Some(limit) = diagnosis.max_memory.filter(|limit| *limit > 0 && !evicts) else { return };
    let percent = used.saturating_mul(100) / limit;
    // A server that refuses writes already has a worse finding.
    if percent >= NEARLY_FULL && diagnosis.write_refused.is_none() {
        let reason = format!(
            "{percent} % of `maxmemory` is in use ({used} of {limit} bytes); a full server refuses \
             new locks, runs and values"
        );
        let remedy =
            "raise `maxmemory` on each server, by `CONFIG SET` and in its configuration file";
        findings.push(Finding::warning("memory", reason, remedy));
    }
}

const TOLERATED: Duration = Duration::from_secs(5);

/// Adds the finding on a clock that differs from the local one: fences and versions begin with the server's time.
pub(super) fn examine_clock(diagnosis: &Diagnosis, findings: &mut Vec<Finding>) {
    let Some((ahead, sure)) = diagnosis.clock else { return };
    let apart = Duration::from_micros(ahead.unsigned_abs());
    if apart <= TOLERATED + sure {
        return;
    }
    let where_to = if ahead > 0 { "ahead of" } else { "behind" };
    let reason = format!(
        "the server's clock is {:.1} s {where_to} the client's: fences and versions may \
                repeat if a clock is set back",
        apart.as_secs_f64()
    );
    let remedy = "synchronise the clocks with NTP; stop the clients first if the server's clock \
                  will jump forward, because that ends held locks";
    findings.push(Finding::warning("clock", reason, remedy));
}

/// Adds the finding on connections: whether the server has room for all clients to reconnect.
pub(super) fn examine_connections(diagnosis: &Diagnosis, findings: &mut Vec<Finding>) {
    let Some(limit) = diagnosis.max_clients.filter(|limit| *limit > 0) else { return };
    let used = diagnosis.connected_clients;
    let ends_dead_ones_soon = matches!(diagnosis.keepalive_secs, Some(1..=15));
    // After a silent outage, each connection can count twice: the dead one, and its replacement.
    if used > limit / 2 && !ends_dead_ones_soon {
        let reason = format!(
            "{used} of {limit} connections are in use; after an outage, dead connections can \
             fill the server, and lock clients out for minutes"
        );
        let remedy = "raise `maxclients` to twice the connections in use, and set \
                      `tcp-keepalive 15`, by `CONFIG SET` and in the configuration file";
        findings.push(Finding::notice("connections", reason, remedy));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_nearly_full_server_that_does_not_evict_is_reported() {
        for (used_memory, max_memory, policy, count) in [
            (899, Some(1_000), Some("noeviction"), 0),
            (900, Some(1_000), Some("noeviction"), 1),
            (900, Some(1_000), None, 1),
            (900, Some(1_000), Some("allkeys-lru"), 0),
            (900, Some(0), None, 0),
            (900, None, None, 0),
        ] {
            let server = Diagnosis {
                max_memory,
                policy: policy.map(str::to_owned),
                used_memory,
                ..Diagnosis::default()
            };
            let mut findings = Vec::new();
            examine_memory(&server, &mut findings);
            assert_eq!(findings.len(), count, "{used_memory} of {max_memory:?}, {policy:?}");
        }
    }
}
