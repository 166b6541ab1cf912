//! The transport of state machines that send operations on the connection for commands.

use std::{sync::Mutex, time::Duration};

use tairlock_core::{
    op::{Op, Response},
    proto::{SingleRequest, StateMachine},
    time::{Clock, Timestamp},
};

use crate::{
    BackendError, Error,
    backend::{self, ConnectionRole},
    client::inner::Inner,
    driver::{self, Transport, tracked::Tracked},
    runtime::{BoxFuture, Runtime},
};

/// The connection for commands, for a machine that is never notified.
pub(crate) struct CommandTransport<'a> {
    inner: &'a Inner,
    pub(crate) runtime: Runtime,
}

impl<'a> CommandTransport<'a> {
    /// Fails without a runtime.
    pub(crate) fn try_new(inner: &'a Inner) -> Result<Self, BackendError> {
        Ok(Self { inner, runtime: Runtime::try_current()? })
    }

    /// Runs `machine` until it is done.
    pub(crate) async fn drive<M>(&self, machine: M) -> M::Output
    where
        M: StateMachine<Channel = ()> + Send,
        M::Output: Send,
    {
        let machine = Mutex::new(machine);
        // On the heap: it is large, and every caller's future would hold room for it.
        let clock = &self.inner.state.clock;
        let driving = driver::drive(&machine, self, None, (self.runtime, clock));
        Box::pin(Tracked::new(clock, driving)).await
    }
}

impl Transport<()> for CommandTransport<'_> {
    fn send(
        &self,
        (): (),
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        Box::pin(async move {
            backend::execute(&*self.inner.backend, ConnectionRole::Commands, &op, timeout).await
        })
    }

    fn respond_now(&self, (): &(), op: &Op) -> Option<Result<Response, BackendError>> {
        self.inner.backend.respond_now(op)
    }
}

/// Sends a single operation. The outer error is that it could not be sent at all.
pub(crate) async fn request(
    inner: &Inner,
    op: Op,
    idempotent: bool,
) -> Result<Result<Response, BackendError>, Error> {
    if inner.state.is_closed() {
        return Err(Error::Closed);
    }
    let transport = match CommandTransport::try_new(inner) {
        Ok(transport) => transport,
        Err(error) => return Ok(Err(error)),
    };
    let timeout = op.total_timeout(inner.state.timeouts.response);
    Ok(transport.drive(SingleRequest::new(op, timeout, idempotent)).await)
}

/// Waits until `at` on `clock`, in the caller's runtime.
pub(crate) async fn sleep_until(clock: &Clock, at: Timestamp) {
    if let Some(runtime) = Runtime::current() {
        Tracked::new(clock, runtime.sleep_until_on(clock, at)).await;
    }
}
