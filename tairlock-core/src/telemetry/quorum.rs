//! [`MemberTelemetry`]: the events and the gauge of a quorum's members that do not vote.

use super::{
    contained::emit,
    metrics::{self, GaugeGuard},
};
use crate::{
    BackendError,
    sync::{Mutex, lock_ignoring_poison},
};

/// Counts one member in the gauge while it fails, and until its client is dropped.
#[derive(Debug)]
pub(crate) struct MemberTelemetry {
    failing: Mutex<Option<GaugeGuard>>,
}

impl MemberTelemetry {
    pub(crate) fn new() -> Self {
        metrics::register_failing_members();
        Self { failing: Mutex::default() }
    }

    pub(crate) fn stopped(server: &str, error: &BackendError) {
        emit!(warn, server, %error, "a member of the quorum does not vote; run `tairlock doctor`");
    }

    pub(crate) fn returned(server: &str) {
        emit!(info, server, "a member of the quorum votes again");
    }

    /// Updates the gauge. It asks `is_failing` under its own lock, because two threads can report
    /// their changes in either order.
    pub(crate) fn set_failing(&self, is_failing: impl FnOnce() -> bool) {
        let mut failing = lock_ignoring_poison(&self.failing);
        *failing = is_failing().then(|| failing.take().unwrap_or_else(metrics::failing_member));
    }
}
