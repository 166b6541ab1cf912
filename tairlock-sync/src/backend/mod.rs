//! Backends: the deployments that operations are sent to, and the connections to them.

pub(crate) mod memory;
#[cfg(feature = "redis")]
pub(crate) mod quorum;
#[cfg(feature = "redis")]
pub(crate) mod redis;

#[cfg(feature = "redis")]
use std::time::Instant;
use std::{fmt::Debug, sync::Arc, time::Duration};

use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{Address, OnInvalidation},
};

use crate::{BackendError, BackendErrorKind, Confirm, Key};

/// A connection to one deployment, or a pool of them. Any number of threads use it at once.
pub(crate) trait Connection: Debug + Send + Sync {
    /// Sends `op`, after connecting if there is no connection, and waits for its response for at most `timeout`.
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError>;

    /// As [`Connection::execute`]; `None` if that takes waiting for a connection, or opening one.
    fn execute_if_free(&self, op: &Op, timeout: Duration)
    -> Option<Result<Response, BackendError>>;

    /// As [`Connection::execute`], for a background that cannot connect; `None` if no open connection is free soon.
    #[cfg(feature = "redis")]
    fn execute_as_substitute(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        self.execute_if_free(op, timeout)
    }

    /// Returns whether an operation can be sent without connecting first.
    #[cfg(feature = "redis")]
    fn is_open(&self) -> bool {
        true
    }

    /// Returns whether a connection is idle. It may have broken unnoticed.
    #[cfg(feature = "redis")]
    fn has_idle_connection(&self) -> bool {
        self.is_open()
    }

    /// Connects within `timeout`, unless [`Connection::is_open`].
    #[cfg(feature = "redis")]
    fn connect_within(&self, _timeout: Duration) -> Result<(), BackendError> {
        Ok(())
    }

    /// Returns whether waiters stand in queues on the server, so that a release hands the lock over.
    fn queue_support(&self) -> QueueSupport {
        QueueSupport::None
    }

    /// Returns the node that serves `key`, as far as it is known, without blocking; `None` if there is one server only.
    fn node_of(&self, _key: &Key) -> Option<Address> {
        None
    }

    /// Connects within the connect timeout, unless there is a connection.
    fn ensure_connected(&self) -> Result<(), BackendError>;

    /// Reports what a crash or a failover can take from the locks of this deployment.
    fn diagnose(
        &self,
        _timeout: Duration,
        _confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        let text =
            "the deployment has no single server to examine; examine each by a client of its own";
        Err(BackendError::new(BackendErrorKind::Unsupported, text))
    }

    /// As [`Connection::execute`], in two steps, so that several servers get their operations before one responds.
    #[cfg(feature = "redis")]
    fn start(&self, op: Op, timeout: Duration) -> Started<'_> {
        Started::Done(self.execute(&op, timeout))
    }

    /// Returns the run id of the server, if the connection was told to find it out.
    #[cfg(feature = "redis")]
    fn server_id(&self) -> Option<Box<str>> {
        None
    }

    /// Returns a connection for one acquire, if this one must remember the operations of each acquire.
    fn dedicated(&self) -> Option<SharedConnection> {
        None
    }
}

/// The first step of an operation.
#[cfg(feature = "redis")]
pub(crate) enum Started<'a> {
    /// The operation is complete; there is no second step.
    Done(Result<Response, BackendError>),
    /// The operation was sent.
    Pending(Box<dyn PendingReply + 'a>),
}

/// The second step of an operation: its reply.
#[cfg(feature = "redis")]
pub(crate) trait PendingReply {
    /// Waits for the response until `deadline`. Call it once.
    fn wait(&mut self, deadline: Instant) -> Result<Response, BackendError>;
}

pub(crate) type SharedConnection = Arc<dyn Connection>;

/// A deployment that tracks keys.
pub(crate) trait Subscribe: Debug + Send + Sync {
    /// Returns a connection that tracks keys: after the next change of a key that was queried on it, the server
    /// calls `on_invalidation`. It also receives the messages on the client's `channel`, if the deployment has queues.
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError>;
}

/// The connections to one deployment, by their purpose.
#[derive(Clone, Debug)]
pub(crate) struct Backend {
    /// Operations of callers.
    pub(crate) commands: SharedConnection,
    /// Renewals, and releases in place of guards. If it is another connection than `commands`, user code cannot exhaust
    /// or block it.
    pub(crate) background: SharedConnection,
    /// Renewals that replicas acknowledge: each caller has a connection to itself. `None` if all connections are the
    /// caller's own, so that nothing can be confirmed.
    pub(crate) confirm: Option<SharedConnection>,
    /// The source of invalidations; `None` if the deployment has none.
    pub(crate) tracking: Option<Arc<dyn Subscribe>>,
}

impl Backend {
    /// Returns a backend with one connection for everything.
    pub(crate) fn of_one_connection(connection: SharedConnection) -> Self {
        let commands = Arc::clone(&connection);
        Self { commands, background: connection, confirm: None, tracking: None }
    }
}
