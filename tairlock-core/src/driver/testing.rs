//! The backend of one machine of a test: the embedded server, with the faults that the test asks for.

use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use super::{
    backend::{Backend, Call, Connection, ConnectionRole, SharedConnection},
    io::BoxFuture,
    memory::MemoryBackend,
};
use crate::{
    BackendError, BackendErrorKind, CommandSet, Confirm, Key,
    doctor::Examination,
    memory::SharedStore,
    op::{ConfirmedOp, Op, PubSubChannel, Response},
    proto::{ConfirmSequence, OnInvalidation, Replication, callers::QueueSupport},
    testing::{Delivery, TestServer},
    time::{Clock, virtual_clock::VirtualClock},
};

/// Returns the backend for the machine called `name`, which has this `clock`.
#[must_use]
pub fn backend(
    server: &Arc<TestServer>,
    name: &str,
    clock: Clock,
    commands: CommandSet,
) -> Arc<dyn Backend> {
    let (machine, is_tair) = (name.into(), commands == CommandSet::Tair);
    let store = MemoryBackend::new(Arc::clone(server.store()));
    Arc::new(TestBackend { server: Arc::clone(server), machine, clock, store, is_tair })
}

struct TestBackend {
    server: Arc<TestServer>,
    machine: Arc<str>,
    clock: Clock,
    store: MemoryBackend,
    is_tair: bool,
}

impl TestBackend {
    fn wrap(&self, connection: SharedConnection) -> SharedConnection {
        let (server, machine) = (Arc::clone(&self.server), Arc::clone(&self.machine));
        let (clock, is_tair) = (self.clock.clone(), self.is_tair);
        Arc::new(TestConnection { server, machine, clock, connection, is_tair })
    }
}

impl Backend for TestBackend {
    fn connection(
        &self,
        role: ConnectionRole,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let connection = self.store.connection(role, timeout).await?;
            Ok(self.wrap(connection))
        })
    }

    fn open_connection(&self, role: ConnectionRole) -> Option<SharedConnection> {
        Some(self.wrap(self.store.open_connection(role)?))
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let connection = self.store.subscribe(channel, on_invalidation).await?;
            Ok(self.wrap(connection))
        })
    }

    fn embedded(&self) -> Option<&SharedStore> {
        self.store.embedded()
    }

    fn replication(&self, _key: Option<&Key>) -> Replication {
        if self.server.is_replicated() { Replication::Replicated } else { Replication::Alone }
    }

    fn queue_support(&self) -> QueueSupport {
        self.store.queue_support()
    }

    fn diagnose(
        &self,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> BoxFuture<'_, Result<Examination, BackendError>> {
        self.store.diagnose(timeout, confirm)
    }

    fn address(&self) -> String {
        self.store.address()
    }
}

impl fmt::Debug for TestBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestBackend").field("machine", &self.machine).finish_non_exhaustive()
    }
}

/// A connection of a machine, on which faults happen.
struct TestConnection {
    server: Arc<TestServer>,
    machine: Arc<str>,
    clock: Clock,
    connection: SharedConnection,
    /// Whether values lack the mark of their last write, as TairStrings do.
    is_tair: bool,
}

impl TestConnection {
    /// Sends the steps of `confirmed`, as a connection to a real server does.
    async fn confirm(&self, confirmed: &ConfirmedOp) -> Result<Response, BackendError> {
        let clock = self.server.virtual_clock();
        let mut sequence = ConfirmSequence::new(confirmed).after_miss(self.server.has_missed());
        let failovers = self.server.failovers();
        loop {
            let reply = match sequence.next_op() {
                // The new primary must not acknowledge what the old one has executed.
                _ if self.server.failovers() != failovers => {
                    let text = "the test replaced the primary";
                    Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text))
                }
                (Op::WaitReplicas { confirm, .. }, _) => {
                    let acks = self.server.acknowledge(confirm);
                    if acks != Response::Replicated {
                        VirtualClock::sleep_until(clock, clock.now() + confirm.effective_timeout())
                            .await;
                    }
                    Ok(acks)
                }
                (op, timeout) => self.execute(&op, Call::default(), timeout).await,
            };
            if let Some(response) = sequence.advance(reply, clock.now()) {
                return response;
            }
        }
    }
}

impl Connection for TestConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        _call: Call,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move {
            if let Op::Confirmed(confirmed) = op
                && self.server.is_replicated()
            {
                return self.confirm(confirmed).await;
            }
            let timeout = op.connect_timeout(timeout);
            let op = op.as_sent(true);
            if let Some(error) = self.server.cross_slot_error(op) {
                return Err(error);
            }
            let clock = self.server.virtual_clock();
            // The background tasks that were woken come first, before the command and after it, so that a run replays.
            clock.wait_for_background();
            let execute = |op: &Op| {
                let mut cx = Context::from_waker(Waker::noop());
                match self.connection.execute(op, Call::default(), timeout).as_mut().poll(&mut cx) {
                    Poll::Ready(reply) => reply,
                    Poll::Pending => unreachable!("the embedded server replies at once"),
                }
            };
            let serve = || self.server.serve(&self.machine, op, timeout, execute);
            let Some(Delivery { at, mut reply }) = self.clock.unless_crashed(serve) else {
                self.clock.stop_if_crashed(None);
                let text = "the test has crashed this machine";
                return Err(BackendError::new(BackendErrorKind::Config, text));
            };
            match &mut reply {
                Ok(Response::Current(stored)) if self.is_tair => stored.write_id = None,
                Ok(Response::Values { found, .. }) if self.is_tair => {
                    found.iter_mut().flatten().for_each(|stored| stored.write_id = None);
                }
                _ => {}
            }
            clock.wait_for_background();
            if at > clock.now() {
                VirtualClock::sleep_until(clock, at).await;
            }
            reply
        })
    }
}

impl fmt::Debug for TestConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestConnection").field("machine", &self.machine).finish_non_exhaustive()
    }
}
