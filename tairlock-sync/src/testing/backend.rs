//! The backend of one machine of a test: the embedded server, with the faults that the test asks for.

use std::{fmt, sync::Arc, time::Duration};

use event_listener::Event;
use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::OnInvalidation,
    testing::{Delivery, TestServer},
    time::Clock,
};

use crate::{
    BackendError, Confirm,
    backend::{Backend, Connection, SharedConnection, Subscribe, memory},
    client::builder::BackendFactory,
};

/// Returns the factory of the backend for `machine`.
pub(super) fn factory(server: &Arc<TestServer>, machine: &str) -> BackendFactory {
    let backend = memory::backend(Arc::clone(server.store()));
    let (server, machine): (_, Arc<str>) = (Arc::clone(server), machine.into());
    Box::new(move |_| {
        let wrap = |connection| -> SharedConnection {
            let (server, machine) = (Arc::clone(&server), Arc::clone(&machine));
            Arc::new(TestConnection { server, machine, connection })
        };
        let tracking = backend.tracking.map(|tracking| -> Arc<dyn Subscribe> {
            let (server, machine) = (Arc::clone(&server), Arc::clone(&machine));
            Arc::new(TestSubscribe { server, machine, tracking })
        });
        Ok(Backend {
            commands: wrap(backend.commands),
            background: wrap(backend.background),
            confirm: backend.confirm.map(wrap),
            tracking,
        })
    })
}

/// A connection of a machine, on which faults happen.
struct TestConnection {
    server: Arc<TestServer>,
    machine: Arc<str>,
    connection: SharedConnection,
}

impl Connection for TestConnection {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        let clock = self.server.clock();
        // The background tasks that were woken come first, before the command and after it, so that a run replays.
        clock.wait_for_background();
        let execute = |op: &Op| self.connection.execute(op, timeout);
        let Delivery { at, reply } = self.server.deliver(&self.machine, op, timeout, execute);
        clock.wait_for_background();
        if at > clock.now() {
            Clock::of_test(Arc::clone(clock)).wait(Event::new().listen(), at);
        }
        reply
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        Some(self.execute(op, timeout))
    }

    fn queue_support(&self) -> QueueSupport {
        self.connection.queue_support()
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn diagnose(
        &self,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        self.connection.diagnose(timeout, confirm)
    }
}

impl fmt::Debug for TestConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestConnection").field("machine", &self.machine).finish_non_exhaustive()
    }
}

/// The source of the invalidations of a machine.
#[derive(Debug)]
struct TestSubscribe {
    server: Arc<TestServer>,
    machine: Arc<str>,
    tracking: Arc<dyn Subscribe>,
}

impl Subscribe for TestSubscribe {
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError> {
        let connection = Arc::clone(&self.tracking).subscribe(channel, on_invalidation)?;
        let (server, machine) = (Arc::clone(&self.server), Arc::clone(&self.machine));
        Ok(Arc::new(TestConnection { server, machine, connection }))
    }
}
