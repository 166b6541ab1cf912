//! [`Substitute`]: the callers' connections, for the background while it cannot open its own.

use std::time::{Duration, Instant};

use tairlock_core::op::{Op, Response};

use super::connector::{CallOptions, ConnectionSlot, Connector};
use crate::{BackendError, backend::SharedConnection};

/// The pool whose connections are used while the server refuses a further one, or is slow to open it.
#[derive(Default)]
pub(super) struct Substitute(pub(super) Option<SharedConnection>);

impl Substitute {
    /// Connects within `timeout`, unless there is a connection. An attempt that hangs leaves half of that time to the pool.
    pub(super) fn connect(
        &self,
        connector: &Connector,
        slot: &mut ConnectionSlot,
        timeout: Duration,
    ) -> Result<(), BackendError> {
        let timeout = connector.check_stale(slot, timeout);
        let has_substitute = self.0.as_ref().is_some_and(|pool| pool.has_idle_connection());
        // On a slow link, no attempt would ever succeed in half of the time.
        let usual = connector.connect_time().filter(|_| has_substitute);
        let limit = usual.map_or(timeout, |usual| (usual * 2).clamp(timeout / 2, timeout));
        connector.connect_within(slot, limit)
    }

    /// Executes `op` on the connection in `slot`, or on one of the pool if that cannot be opened.
    pub(super) fn execute(
        &self,
        connector: &Connector,
        slot: &mut ConnectionSlot,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let pool = self.0.as_ref().filter(|_| !options.send_asking && !connector.is_open(slot));
        let Some(pool) = pool else { return connector.execute(slot, op, options, timeout) };
        let deadline = Instant::now() + timeout;
        let remaining = || deadline.saturating_duration_since(Instant::now());
        match self.connect(connector, slot, op.connect_timeout(timeout)) {
            Ok(()) => connector.execute(slot, op, options, remaining()),
            // A timeout would close the pool's connection.
            Err(error) if remaining() < timeout / 8 => Err(error),
            Err(error) => pool.execute_as_substitute(op, remaining()).unwrap_or(Err(error)),
        }
    }
}
