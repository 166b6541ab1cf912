//! The finding on connections: whether the server has room for all clients to reconnect.

use super::{Diagnosis, Finding};

pub(super) fn examine(diagnosis: &Diagnosis, findings: &mut Vec<Finding>) {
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
