//! The backend for the embedded server.

use std::{sync::Arc, time::Duration};

use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    memory::{ChannelSubscription, SharedStore, Subscription},
    op::{Op, PubSubChannel, Response},
    proto::{Invalidation, OnInvalidation},
};

use super::{Backend, Connection, SharedConnection, Subscribe};
use crate::{BackendError, Confirm};

/// Returns the backend of `store`.
pub(crate) fn backend(store: Arc<SharedStore>) -> Backend {
    let tracking: Arc<dyn Subscribe> = Arc::new(MemoryBackend(Arc::clone(&store)));
    let connection: SharedConnection = Arc::new(MemoryConnection(store));
    // The store itself rejects confirmed operations.
    let confirm = Some(Arc::clone(&connection));
    Backend { tracking: Some(tracking), confirm, ..Backend::of_one_connection(connection) }
}

/// A [`SharedStore`], which is always reachable and responds at once.
#[derive(Debug)]
struct MemoryConnection(Arc<SharedStore>);

impl Connection for MemoryConnection {
    fn execute(&self, op: &Op, _timeout: Duration) -> Result<Response, BackendError> {
        self.0.apply(op)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        Some(self.execute(op, timeout))
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn diagnose(
        &self,
        _timeout: Duration,
        _confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        Ok(Examination::of_memory("the embedded server"))
    }
}

/// A [`SharedStore`] that tracks keys.
#[derive(Debug)]
struct MemoryBackend(Arc<SharedStore>);

impl Subscribe for MemoryBackend {
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError> {
        Ok(Arc::new(MemorySubscription::new(&self.0, channel, on_invalidation)))
    }
}

#[derive(Debug)]
struct MemorySubscription {
    invalidations: Subscription,
    _messages: ChannelSubscription,
}

impl MemorySubscription {
    fn new(
        store: &Arc<SharedStore>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Self {
        let of_messages = Arc::clone(&on_invalidation);
        let messages = store.subscribe(
            channel,
            Arc::new(move |message| of_messages(Invalidation::Message(message))),
        );
        on_invalidation(Invalidation::Subscribed);
        let invalidations =
            store.listen(Arc::new(move |key| on_invalidation(Invalidation::Key(key.as_bytes()))));
        Self { invalidations, _messages: messages }
    }
}

impl Connection for MemorySubscription {
    fn execute(&self, op: &Op, _timeout: Duration) -> Result<Response, BackendError> {
        self.invalidations.apply(op)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        Some(self.execute(op, timeout))
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        Ok(())
    }
}
