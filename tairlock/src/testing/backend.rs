//! The backend of one machine of a test: the embedded server, with the faults that the test asks for.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::OnInvalidation,
    testing::{Delivery, TestServer},
    time::virtual_clock::VirtualClock,
};

use crate::{
    BackendError, Confirm,
    backend::{Backend, Connection, ConnectionRole, SharedConnection, memory::MemoryBackend},
    client::builder::BackendFactory,
    runtime::BoxFuture,
};

/// Returns the factory of the backend for `machine`.
pub(super) fn factory(server: &Arc<TestServer>, machine: &str) -> BackendFactory {
    let store = MemoryBackend::new(Arc::clone(server.store()));
    let (server, machine) = (Arc::clone(server), machine.into());
    Box::new(|_| Ok(Arc::new(TestBackend { server, machine, store })))
}

struct TestBackend {
    server: Arc<TestServer>,
    machine: Arc<str>,
    store: MemoryBackend,
}

impl TestBackend {
    fn wrap(&self, connection: SharedConnection) -> SharedConnection {
        let (server, machine) = (Arc::clone(&self.server), Arc::clone(&self.machine));
        Arc::new(TestConnection { server, machine, connection })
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
    connection: SharedConnection,
}

impl Connection for TestConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move {
            let clock = self.server.clock();
            // The background tasks that were woken come first, before the command and after it, so that a run replays.
            clock.wait_for_background();
            let execute = |op: &Op| {
                let reply = self.connection.execute(op, timeout).now_or_never();
                reply.expect("the embedded server replies at once")
            };
            let Delivery { at, reply } = self.server.deliver(&self.machine, op, timeout, execute);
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
