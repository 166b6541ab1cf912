//! The last failure of a connection to a server, after which older connections are not trusted.

use std::{sync::Mutex, time::Instant};

use tairlock_core::sync::lock_ignoring_poison;

use crate::{BackendError, BackendErrorKind};

/// The time when a connection was last found dead.
///
/// Connections that were open then are checked or replaced before their next use. A server that restarts breaks all of them,
/// and each would otherwise fail one operation.
#[derive(Debug, Default)]
pub(super) struct ReconnectEpoch(Mutex<Option<Instant>>);

impl ReconnectEpoch {
    /// Returns whether a connection that last worked at `last_used` may have died since.
    pub(super) fn is_stale(&self, last_used: Instant) -> bool {
        lock_ignoring_poison(&self.0).is_some_and(|epoch| last_used <= epoch)
    }

    /// Starts a new epoch if `error` shows that a connection that last worked at `last_used` is dead.
    pub(super) fn record(&self, error: &BackendError, last_used: Instant) {
        if error.kind() == BackendErrorKind::Unreachable {
            self.mark(last_used);
        }
    }

    /// Starts a new epoch, because a connection that last worked at `last_used` is of no use any more.
    pub(super) fn mark(&self, last_used: Instant) {
        // A connection from before the current epoch proves nothing about later ones.
        if !self.is_stale(last_used) {
            *lock_ignoring_poison(&self.0) = Some(Instant::now());
        }
    }
}
