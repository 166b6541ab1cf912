//! The invalidation listener of one client: one tracking connection, whose invalidations wake local waiters and the lease
//! worker.

use std::{fmt, sync::Arc, time::Duration};

use super::{
    backend::{Backend, Call, SharedConnection},
    io::Io,
    tracked::Tracked,
};
use crate::{
    BackendError,
    client::invalidations::Invalidations,
    op::{Op, Response},
    proto::{ListenerAccess, OnInvalidation, WatchedKeys, callers::Keys},
    time::Clock,
};

/// Wakes the waiters of a client, and its lease worker. It connects, in the background, when one of them first uses
/// it.
pub(super) struct Listener {
    io: Arc<dyn Io>,
    backend: Arc<dyn Backend>,
    invalidations: Invalidations<SharedConnection>,
    clock: Clock,
}

impl Listener {
    pub(super) fn new(
        io: Arc<dyn Io>,
        backend: Arc<dyn Backend>,
        keys: Arc<Keys>,
        clock: Clock,
    ) -> Arc<Self> {
        let invalidations = Invalidations::new(keys);
        Arc::new(Self { io, backend, invalidations, clock })
    }

    /// Returns the keys whose changes wake the lease worker.
    pub(super) const fn watched_keys(&self) -> &Arc<WatchedKeys> {
        self.invalidations.watched_keys()
    }

    /// Sends `op` on the tracking connection. Without a connection it fails at once, and starts to connect if it should.
    pub(super) async fn send(
        self: &Arc<Self>,
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let (generation, connection) = match self.invalidations.access(self.clock.now()) {
            ListenerAccess::Ready(generation, connection) => (generation, connection),
            ListenerAccess::Connect(generation, error) => {
                let listener = Arc::clone(self);
                let connecting = Tracked::background(&self.clock, listener.connect(generation));
                self.io.spawn_background(Box::pin(connecting));
                self.clock.run_background();
                return Err(error);
            }
            ListenerAccess::Unavailable(error) => return Err(error),
        };
        let reply = connection.execute(op, Call::default(), timeout).await;
        self.invalidations.on_reply(generation, &reply, self.clock.now());
        reply
    }

    async fn connect(self: Arc<Self>, generation: u64) {
        let listener = Arc::downgrade(&self);
        let on_invalidation: OnInvalidation = Arc::new(move |invalidation| {
            if let Some(listener) = listener.upgrade() {
                let now = listener.clock.now();
                listener.invalidations.on_invalidation(generation, invalidation, now);
            }
        });
        match self.backend.subscribe(self.invalidations.channel().clone(), on_invalidation).await {
            Ok(connection) => self.invalidations.on_connected(generation, connection),
            Err(error) => self.invalidations.on_connect_failed(generation, error, self.clock.now()),
        }
    }

    /// Closes the connection, for good.
    pub(super) fn close(&self) {
        drop(self.invalidations.close());
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").field("backend", &self.backend).finish_non_exhaustive()
    }
}
