//! The transport of state machines that send operations on the connection for commands.

use std::{sync::Mutex, time::Duration};

use event_listener::{Event as Notifier, EventListener};
use tairlock_core::{
    op::{Op, Response},
    proto::{Event, SingleRequest, StateMachine},
    time::{Clock, Timestamp},
};

use crate::{
    BackendError, Error,
    client::inner::Inner,
    driver::{self, Transport},
};

/// The connection for commands, for a machine that is never notified.
pub(crate) struct CommandTransport<'a>(pub(crate) &'a Inner);

impl CommandTransport<'_> {
    /// Runs `machine` until it is done.
    pub(crate) fn drive<M: StateMachine<Channel = ()>>(&self, machine: M) -> M::Output {
        let clock = &self.0.state.clock;
        clock.begin().run(|| driver::drive(&Mutex::new(machine), self, None, clock))
    }
}

impl Transport<()> for CommandTransport<'_> {
    fn send(&self, (): (), op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        self.0.commands.execute(op, timeout)
    }

    fn listen(&self) -> EventListener {
        Notifier::new().listen()
    }

    fn pending_event(&self) -> Option<Event> {
        None
    }
}

/// Sends a single operation. The outer error is that it could not be sent at all.
pub(crate) fn request(
    inner: &Inner,
    op: Op,
    idempotent: bool,
) -> Result<Result<Response, BackendError>, Error> {
    if inner.state.is_closed() {
        return Err(Error::Closed);
    }
    let timeout = op.total_timeout(inner.state.timeouts.response);
    let machine = SingleRequest::new(op, timeout, idempotent);
    Ok(CommandTransport(inner).drive(machine))
}

/// Blocks the thread until `at` on `clock`.
pub(crate) fn sleep_until(clock: &Clock, at: Timestamp) {
    clock.begin().run(|| clock.wait(Notifier::new().listen(), at));
}
