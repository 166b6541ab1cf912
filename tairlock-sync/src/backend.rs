//! The backends of the core, as blocking connections.

use std::{fmt::Debug, sync::Arc, time::Duration};

use tairlock_core::{
    driver::backend::{self, Backend, ConnectionRole},
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{Address, OnInvalidation},
    time::Clock,
};

use crate::{BackendError, Key, io::block_on};

/// The connections of one role. Any number of threads use them at once.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    backend: Arc<dyn Backend>,
    role: ConnectionRole,
    /// The connection that carries every operation.
    fixed: Option<backend::SharedConnection>,
    clock: Clock,
}

pub(crate) type SharedConnection = Arc<Connection>;

impl Connection {
    pub(crate) fn new(
        backend: &Arc<dyn Backend>,
        role: ConnectionRole,
        clock: &Clock,
    ) -> Arc<Self> {
        Arc::new(Self { backend: Arc::clone(backend), role, fixed: None, clock: clock.clone() })
    }

    /// Sends `op`, after connecting if there is no connection, and waits for its response for at most `timeout`.
    pub(crate) fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        match &self.fixed {
            Some(connection) => block_on(&self.clock, connection.execute(op, timeout)),
            None => block_on(&self.clock, backend::execute(&*self.backend, self.role, op, timeout)),
        }
    }

    /// As [`Connection::execute`]; `None` if no connection is open.
    pub(crate) fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        Some(block_on(&self.clock, self.backend.open_connection(self.role)?.execute(op, timeout)))
    }

    pub(crate) fn queue_support(&self) -> QueueSupport {
        self.backend.queue_support()
    }

    pub(crate) fn node_of(&self, key: &Key) -> Option<Address> {
        self.backend.node_of(key)
    }

    /// Returns a connection for one acquire, if this one must remember the operations of each acquire.
    pub(crate) fn dedicated(&self) -> Option<SharedConnection> {
        let fixed = self.backend.open_connection(self.role).filter(|it| it.is_stateful())?;
        Some(Arc::new(Self { fixed: Some(fixed), ..self.clone() }))
    }
}

/// A deployment that tracks keys.
pub(crate) trait Subscribe: Debug + Send + Sync {
    /// As [`Backend::subscribe`].
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError>;
}

impl Subscribe for Connection {
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError> {
        let fixed = block_on(&self.clock, self.backend.subscribe(channel, on_invalidation))?;
        Ok(Arc::new(Self { fixed: Some(fixed), ..Self::clone(&self) }))
    }
}
