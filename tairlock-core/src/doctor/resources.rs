//! The finding on memory: whether the server is about to refuse writes.

use super::{Diagnosis, Finding};

/// The share of `maxmemory`, in percent, from which a server counts as nearly full.
const NEARLY_FULL: u64 = 90;

pub(super) fn examine(diagnosis: &Diagnosis, findings: &mut Vec<Finding>) {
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
            examine(&server, &mut findings);
            assert_eq!(findings.len(), count, "{used_memory} of {max_memory:?}, {policy:?}");
        }
    }
}
