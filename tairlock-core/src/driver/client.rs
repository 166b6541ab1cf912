//! [`ClientCore`]: the state of a client, with its backend and its driver.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{
    backend::{self, Backend, ConnectionRole},
    io::{BoxFuture, Io},
    run::{Transport, run},
    tracked::Tracked,
};
use crate::{
    BackendError, Error,
    client::state::ClientState,
    op::{Op, Response},
    proto::{SingleRequest, StateMachine},
};

/// The state of a client, with its backend and its driver.
#[derive(Debug)]
pub struct ClientCore {
    /// The timers and tasks.
    pub io: Arc<dyn Io>,
    /// The deployment.
    pub backend: Arc<dyn Backend>,
    /// The options, and the tables that all calls share.
    pub state: ClientState,
}

impl ClientCore {
    /// Runs `machine` until it is done, and sends its operations on the connection for commands.
    pub async fn run<M>(&self, machine: M) -> M::Output
    where
        M: StateMachine<Channel = ()> + Send,
        M::Output: Send,
    {
        let (machine, clock) = (Mutex::new(machine), &self.state.clock);
        // On the heap: it is large, and every caller's future would hold room for it.
        Box::pin(Tracked::new(clock, run(&machine, self, None, (&*self.io, clock)))).await
    }

    /// Sends a single operation. The inner error is that of the backend.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub async fn request(
        &self,
        op: Op,
        idempotent: bool,
    ) -> Result<Result<Response, BackendError>, Error> {
        if self.state.is_closed() {
            return Err(Error::Closed);
        }
        if let Err(error) = self.io.check_executor() {
            return Ok(Err(error));
        }
        let timeout = op.total_timeout(self.state.timeouts.response);
        Ok(self.run(SingleRequest::new(op, timeout, idempotent)).await)
    }
}

impl Transport<()> for ClientCore {
    fn send(
        &self,
        (): (),
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        Box::pin(async move {
            backend::execute(&*self.backend, ConnectionRole::Commands, &op, timeout).await
        })
    }

    fn respond_now(&self, (): &(), op: &Op) -> Option<Result<Response, BackendError>> {
        self.backend.respond_now(op)
    }
}
