//! The shared state of a client, which its locks and guards hold.

use std::{fmt, ops::Deref, sync::Arc};

use tairlock_core::{
    client::{config::ClientOptions, state::ClientState},
    doctor::Examination,
    driver::ClientCore,
    keys::QueueSupport,
    options::WaitMode,
};

use crate::{
    BackendError,
    backend::Backend,
    driver::{lease_worker::LeaseWorker, listener::Listener},
    runtime::AsyncIo,
};

pub(crate) struct Inner {
    pub(crate) lease_worker: Arc<LeaseWorker>,
    /// `None` if waiters poll, and no lease is watched.
    pub(crate) listener: Option<Arc<Listener>>,
    pub(crate) core: Arc<ClientCore>,
}

impl Inner {
    pub(super) fn new(backend: Arc<dyn Backend>, options: ClientOptions) -> Self {
        let (wait_mode, seed, clock) = (options.wait_mode, options.seed(), options.clock.clone());
        let state = ClientState::new(options, seed);
        state.keys.set_support(backend.queue_support());
        let listener = (wait_mode == WaitMode::Push)
            .then(|| Listener::new(Arc::clone(&backend), Arc::clone(&state.keys), clock.clone()));
        let lease_worker = LeaseWorker::new(Arc::clone(&backend), listener.clone(), &state);
        let core = Arc::new(ClientCore { io: Arc::new(AsyncIo), backend, state });
        Self { lease_worker, listener, core }
    }

    /// Returns a number that no other client has while this one lives.
    pub(crate) fn id(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }

    /// Returns whether each operation goes to several independent servers.
    pub(crate) fn is_quorum(&self) -> bool {
        self.backend.queue_support() == QueueSupport::None
    }

    /// Diagnoses the deployment.
    pub(super) async fn diagnose(&self) -> Result<Examination, BackendError> {
        self.backend.diagnose(self.state.timeouts.response, self.state.confirm).await
    }

    /// Rejects new operations, and starts to release every lease.
    pub(super) fn close(&self) {
        self.state.close();
        self.stop_listener();
        self.lease_worker.close();
    }

    fn stop_listener(&self) {
        if let Some(listener) = &self.listener {
            listener.close();
        }
    }
}

impl Deref for Inner {
    type Target = ClientCore;

    fn deref(&self) -> &ClientCore {
        &self.core
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // At the fork, a thread of the parent may have held a lock, which nobody unlocks here.
        if self.state.is_forked() {
            return;
        }
        self.stop_listener();
        self.lease_worker.close();
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("backend", &self.backend).finish_non_exhaustive()
    }
}
