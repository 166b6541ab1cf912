//! [`ConfirmTelemetry`]: the events and metrics of confirmations that protect less than they should.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use super::{contained::emit, metrics};
use crate::{error::shortfall::Shortfall, op::Renewal};

/// The bit of a write that has counted with fewer than all replicas. Each [`Shortfall`] has one too.
const DEGRADED: u32 = 1 << 31;
/// The bit of a write that has counted without any replica.
const SINGLE_COPY: u32 = 1 << 30;

/// Logs each trouble of one server's replicas once, until all of them acknowledge again.
#[derive(Debug, Default)]
pub struct ConfirmTelemetry {
    logged: AtomicU32,
    /// The highest number of replicas that was logged as too many.
    most_listed: AtomicU32,
    has_warned_of_ttl: AtomicBool,
}

impl ConfirmTelemetry {
    /// Records a write that counts with `acked` of `all` replicas.
    pub fn confirmed(&self, server: impl Fn() -> String, acked: u32, all: u32) {
        // Also zero, because the first sample of a metric is no increase to Prometheus.
        metrics::degraded((acked < all).into());
        if acked >= all {
            if self.logged.swap(0, Relaxed) != 0 {
                emit!(info, server = server(), "all replicas confirm writes again");
            }
        } else if self.is_new(if acked == 0 { SINGLE_COPY } else { DEGRADED }) {
            emit!(
                warn,
                server = server(),
                acked,
                all,
                "confirmation is degraded; the loss of another server can lose writes"
            );
        }
    }

    /// Records a write that does not count.
    pub fn refused(&self, server: impl Fn() -> String, reason: Shortfall) {
        if self.is_new(1 << reason as u32) {
            let (cause, remedy) = reason.explained();
            emit!(warn, server = server(), cause, remedy, "a write was not confirmed");
        }
    }

    /// Records that the primary has listed its `replicas`, of which the setting counts `all`.
    pub fn listed(&self, server: impl Fn() -> String, replicas: u32, all: u32) {
        if replicas > all {
            metrics::undercounted(1);
            if self.most_listed.fetch_max(replicas, Relaxed) < replicas {
                emit!(
                    warn,
                    server = server(),
                    replicas,
                    all,
                    "the primary has more replicas than `confirm` counts, so a failover can repeat work; if all of them stay, deploy the setting that `tairlock doctor` prints; keep the number while a replica is being replaced, because a number that is too high can stop all locks"
                );
            }
        }
    }

    /// Records a `renewal` on a server where a lost replica stops all renewals for `grace`.
    pub fn renewing(&self, renewal: &Renewal, grace: Duration) {
        let ttl = renewal.ttl.as_duration();
        // A third of the TTL has passed when a renewal first misses the replica.
        if ttl - ttl / 3 <= grace && !self.has_warned_of_ttl.swap(true, Relaxed) {
            emit!(warn, key = %renewal.key, ?ttl, ?grace, "this lease cannot outlast the grace period, so the loss of a replica ends it; set its `ttl` to twice the period plus 10 s");
        }
    }

    fn is_new(&self, bit: u32) -> bool {
        self.logged.fetch_or(bit, Relaxed) & bit == 0
    }
}
