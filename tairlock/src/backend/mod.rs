//! Backends: the deployments that operations are sent to, and the connections to them.

#[cfg(feature = "cluster")]
pub(crate) mod cluster;
pub(crate) mod memory;
#[cfg(feature = "redis")]
pub(crate) mod quorum;
#[cfg(feature = "redis")]
pub(crate) mod redis;

use std::{
    fmt::Debug,
    future::{Future, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

#[cfg(feature = "redis")]
use tairlock_core::client::attempt::AttemptOutcome;
use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{Address, OnInvalidation},
    time,
};

use crate::{BackendError, BackendErrorKind, Confirm, Key, runtime::BoxFuture};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConnectionRole {
    /// Operations of callers.
    Commands,
    /// Renewals, and releases in place of guards: user code cannot exhaust or block it.
    Background,
}

/// The factory of connections to one deployment: a server, a cluster, a sentinel group, or a quorum.
pub(crate) trait Backend: Debug + Send + Sync {
    /// Returns a connection that is open and whose server's capabilities are known, after waiting for it for at most
    /// `timeout`. Connecting does not depend on the returned future: it goes on if that is not polled.
    fn connection(
        &self,
        role: ConnectionRole,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>>;

    /// Returns the connection of [`Backend::connection`], if it is open.
    fn open_connection(&self, _role: ConnectionRole) -> Option<SharedConnection> {
        None
    }

    /// Executes `op` if that takes no time and no connection, as in memory.
    fn respond_now(&self, _op: &Op) -> Option<Result<Response, BackendError>> {
        None
    }

    /// Returns a connection that tracks keys: after the next change of a key that was queried on it, the server
    /// calls `on_invalidation`. It also receives the messages on the client's `channel`, if the deployment has queues.
    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>>;

    /// Returns whether waiters stand in queues on the server, so that a release hands the lock over.
    fn queue_support(&self) -> QueueSupport {
        QueueSupport::None
    }

    /// Returns the node that serves `key`, as far as it is known, without blocking; `None` if there is one server only.
    fn node_of(&self, _key: &Key) -> Option<Address> {
        None
    }

    /// Connects within the connect timeout, unless there is a connection.
    fn ensure_connected(&self) -> BoxFuture<'_, Result<(), BackendError>> {
        Box::pin(
            async move { self.connection(ConnectionRole::Commands, Duration::MAX).await.map(drop) },
        )
    }

    /// Reports what a crash or a failover can take from the locks of this deployment.
    fn diagnose(
        &self,
        _timeout: Duration,
        _confirm: Option<Confirm>,
    ) -> BoxFuture<'_, Result<Examination, BackendError>> {
        let text =
            "the deployment has no single server to examine; examine each by a client of its own";
        Box::pin(std::future::ready(Err(BackendError::new(BackendErrorKind::Unsupported, text))))
    }

    /// Returns the address for messages, without a password.
    fn address(&self) -> String;
}

/// A connection that many callers share. Operations arrive in the order in which they are sent.
pub(crate) trait Connection: Debug + Send + Sync {
    /// Sends `op`, and waits for its response for at most `timeout`.
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>>;

    /// Returns the run id of the server, if the backend was told to find it out.
    #[cfg(feature = "redis")]
    fn server_id(&self) -> Option<&str> {
        None
    }

    /// Returns whether the connection remembers its caller's operations, so that every operation of one acquire
    /// must be sent on it.
    fn is_stateful(&self) -> bool {
        false
    }
}

/// Sends `op` on a connection for `role`. Connecting and the response together take at most `timeout`.
pub(crate) async fn execute(
    backend: &dyn Backend,
    role: ConnectionRole,
    op: &Op,
    timeout: Duration,
) -> Result<Response, BackendError> {
    if let Some(response) = backend.respond_now(op) {
        return response;
    }
    let connecting = connection(backend, role, op.connect_timeout(timeout));
    let (connection, remaining) = measured(connecting, timeout).await;
    connection?.execute(op, remaining).await
}

/// Returns a connection for `role`, as [`Backend::connection`] does. One that is open costs no allocation.
pub(crate) async fn connection(
    backend: &dyn Backend,
    role: ConnectionRole,
    timeout: Duration,
) -> Result<SharedConnection, BackendError> {
    match backend.open_connection(role) {
        Some(connection) => Ok(connection),
        None => backend.connection(role, timeout).await,
    }
}

/// Waits for `future`, and returns what is then left of `timeout`. The clock is read only if it was not ready at once.
pub(crate) async fn measured<F: Future>(future: F, timeout: Duration) -> (F::Output, Duration) {
    let mut future = pin!(future);
    let first = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx)));
    if let Poll::Ready(output) = first.await {
        return (output, timeout);
    }
    let deadline = time::now() + timeout;
    let output = future.await;
    (output, deadline.since(time::now()))
}

/// Waits for the outcome of an attempt, which goes on if the future is dropped.
#[cfg(feature = "redis")]
async fn finished<T: Clone>(outcome: &AttemptOutcome<T>) -> Result<T, BackendError> {
    loop {
        match outcome.get_or_listen() {
            Ok(outcome) => return outcome,
            Err(listener) => listener.await,
        }
    }
}

pub(crate) type SharedConnection = Arc<dyn Connection>;
