//! Connections that one caller has at a time, without a limit: for renewals that replicas acknowledge.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use tairlock_core::{
    op::{Op, Response},
    sync::lock_ignoring_poison,
};

use super::{
    connector::{CallOptions, ConnectionSlot, Connector},
    substitute::Substitute,
};
use crate::{
    BackendError,
    backend::{Connection, SharedConnection},
};

/// The connections of operations that are complete, kept for the next ones.
pub(crate) struct IdleConnections {
    idle: Mutex<Vec<ConnectionSlot>>,
    connector: Arc<Connector>,
    substitute: Substitute,
}

impl IdleConnections {
    /// Creates the set. Connections of `pool` are used while none of its own can be opened.
    pub(crate) fn new(connector: Arc<Connector>, pool: SharedConnection) -> Self {
        Self { idle: Mutex::default(), connector, substitute: Substitute(Some(pool)) }
    }

    /// As [`Connection::execute`], with `options`.
    pub(super) fn execute_with(
        &self,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        self.with_slot(|slot| self.substitute.execute(&self.connector, slot, op, options, timeout))
    }

    pub(super) fn with_slot<T>(&self, use_slot: impl FnOnce(&mut ConnectionSlot) -> T) -> T {
        let mut slot = lock_ignoring_poison(&self.idle).pop().unwrap_or_default();
        let output = use_slot(&mut slot);
        // An empty slot would hide the open ones.
        if slot.has_connection() {
            lock_ignoring_poison(&self.idle).push(slot);
        }
        output
    }
}

impl Connection for IdleConnections {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        self.execute_with(op, CallOptions::default(), timeout)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        Some(self.execute(op, timeout))
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.with_slot(|slot| self.connector.ensure_connected(slot))
    }
}

impl fmt::Debug for IdleConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdleConnections")
            .field("connector", &self.connector)
            .finish_non_exhaustive()
    }
}
