//! [`ConfirmTelemetry`]: the events and metrics of confirmations that pause, or protect less than they should.

use std::{
    mem::{Discriminant, discriminant},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use super::{
    contained::emit,
    metrics::{self, GaugeGuard},
};
use crate::{
    error::shortfall::Shortfall,
    sync::{Mutex, lock_ignoring_poison},
};

/// Logs each trouble of one server's replicas once, until all of them acknowledge again.
#[derive(Debug, Default)]
pub struct ConfirmTelemetry {
    /// Whether there are `troubles`. It spares the usual confirmation their mutex.
    is_troubled: AtomicBool,
    troubles: Mutex<Troubles>,
    /// Has one element for each replica that a write needs.
    needed: Mutex<Vec<GaugeGuard>>,
    has_warned_of_server: AtomicBool,
}

#[derive(Debug, Default)]
struct Troubles {
    logged: Vec<Trouble>,
    pause: Option<GaugeGuard>,
}

#[derive(Debug, PartialEq, Eq)]
enum Trouble {
    /// A write has counted with fewer than all replicas.
    Degraded,
    /// A write has counted without any replica.
    SingleCopy,
    Refused(Discriminant<Shortfall>),
}

impl ConfirmTelemetry {
    /// Records a write that counts with `acked` of `all` replicas.
    pub fn confirmed(&self, server: impl Fn() -> String, acked: u32, all: u32) {
        // Also zero, because the first sample of a metric is no increase to Prometheus.
        metrics::degraded((acked < all).into());
        if acked >= all {
            if self.end_troubles() {
                emit!(info, server = server(), "all replicas confirm writes again");
            }
            return;
        }
        self.lower_pause_gauge();
        if self.is_new(if acked == 0 { Trouble::SingleCopy } else { Trouble::Degraded }) {
            emit!(
                warn,
                server = server(),
                acked,
                all,
                "confirmation is degraded; the loss of another server can lose writes"
            );
        }
    }

    /// Lowers the gauge of pauses until the next refusal, and logs nothing.
    pub(crate) fn lower_pause_gauge(&self) {
        // Bound, so that the gauge's recorder is not called under the mutex.
        let _pause = lock_ignoring_poison(&self.troubles).pause.take();
    }

    /// Records a write that does not count.
    pub fn refused(&self, server: impl Fn() -> String, reason: &Shortfall) {
        if let Shortfall::Pause(_) = reason {
            lock_ignoring_poison(&self.troubles).pause.get_or_insert_with(metrics::replica_pause);
        }
        if self.is_new(Trouble::Refused(discriminant(reason))) {
            let (cause, remedy) = reason.explained();
            emit!(
                warn,
                server = server(),
                cause = &*cause,
                remedy = &*remedy,
                "a write was not confirmed"
            );
        }
    }

    /// Records the number of replicas that the default waits for.
    pub fn needs(&self, replicas: u32) {
        lock_ignoring_poison(&self.needed).resize_with(replicas as usize, metrics::needed_replica);
    }

    /// Records the end of a grace period, after which writes need this number of `replicas`.
    pub fn fallen(&self, server: &str, replicas: u32) {
        if !self.end_troubles() {
            return;
        }
        emit!(
            info,
            server,
            replicas,
            "the grace period has ended, so writes no longer wait for the missing replica"
        );
    }

    /// Records that the default goes on although it cannot wait for replicas, for this `cause`.
    pub fn unprotected(&self, server: &str, cause: &str) {
        if !self.has_warned_of_server.swap(true, Relaxed) {
            emit!(
                warn,
                server,
                cause,
                "the client cannot wait for replicas, so a failover can lose locks and updates; connect by a URL directly to a server that has WAIT, as a user with `+wait`, or accept that with `Confirm::none()` (for `from_env`: TAIRLOCK_CONFIRM=none)"
            );
        }
    }

    /// Returns whether there were any.
    fn end_troubles(&self) -> bool {
        let was_troubled = self.is_troubled.load(Relaxed) && self.is_troubled.swap(false, Relaxed);
        if was_troubled {
            let troubles = std::mem::take(&mut *lock_ignoring_poison(&self.troubles));
            drop(troubles);
        }
        was_troubled
    }

    fn is_new(&self, trouble: Trouble) -> bool {
        let mut troubles = lock_ignoring_poison(&self.troubles);
        self.is_troubled.store(true, Relaxed);
        let is_new = !troubles.logged.contains(&trouble);
        troubles.logged.extend(is_new.then_some(trouble));
        is_new
    }
}
