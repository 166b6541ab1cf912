//! A node of a cluster: its connections, one group for each role.

use std::{sync::Arc, time::Duration};

use tairlock_core::{
    dialect::{Batch, Reply},
    op::{Op, Response},
};

use super::{
    connector::{CallOptions, ConnectionSlot, Connector},
    idle::IdleConnections,
    managed_pool::{ManagedPool, SingleConnection},
};
use crate::{
    BackendError,
    backend::{Connection, SharedConnection},
};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConnectionRole {
    /// Operations of callers.
    Commands,
    /// Renewals, and releases in place of guards.
    Background,
    /// Renewals that replicas acknowledge.
    Confirm,
}

/// The connections to one node.
pub(super) struct ClusterNode {
    connector: Arc<Connector>,
    commands: Arc<ManagedPool>,
    background: SingleConnection,
    confirm: IdleConnections,
}

impl ClusterNode {
    pub(super) fn new(connector: Arc<Connector>, pool_size: u32) -> Self {
        let commands = Arc::new(ManagedPool::new(Arc::clone(&connector), pool_size));
        let idle = Arc::clone(&commands) as SharedConnection;
        let background =
            SingleConnection::new(Arc::clone(&connector)).or_idle_of(Arc::clone(&idle));
        let confirm = IdleConnections::new(Arc::clone(&connector), idle);
        Self { connector, commands, background, confirm }
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// As [`Connection::execute`], with `options`.
    pub(super) fn execute_with(
        &self,
        role: ConnectionRole,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        match role {
            ConnectionRole::Commands => self.commands.execute_with(op, options, timeout),
            ConnectionRole::Background => self.background.execute_with(op, options, timeout),
            ConnectionRole::Confirm => self.confirm.execute_with(op, options, timeout),
        }
    }

    /// As [`Connection::execute_if_free`].
    pub(super) fn execute_if_free(
        &self,
        role: ConnectionRole,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        match role {
            ConnectionRole::Commands => self.commands.execute_if_free(op, timeout),
            ConnectionRole::Background => self.background.execute_if_free(op, timeout),
            ConnectionRole::Confirm => self.confirm.execute_if_free(op, timeout),
        }
    }

    /// Sends raw commands that are not an [`Op`].
    pub(super) fn send_batch(
        &self,
        role: ConnectionRole,
        batch: &Batch,
        timeout: Duration,
    ) -> Result<Vec<Reply>, BackendError> {
        let send = |slot: &mut ConnectionSlot| self.connector.send_batch(slot, batch, timeout);
        match role {
            ConnectionRole::Commands => self.commands.with_slot(timeout, send),
            ConnectionRole::Background => self.background.with_slot(send),
            ConnectionRole::Confirm => self.confirm.with_slot(send),
        }
    }
}
