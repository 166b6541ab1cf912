//! The backend for the embedded server.

use std::{fmt, sync::Arc, time::Duration};

use super::{
    backend::{Backend, Call, Connection, ConnectionRole, SharedConnection},
    io::BoxFuture,
};
use crate::{
    BackendError, Confirm,
    doctor::Examination,
    memory::{ChannelSubscription, SharedStore, Subscription},
    op::{Op, PubSubChannel, Response},
    proto::{Invalidation, OnInvalidation, callers::QueueSupport},
};

/// A [`SharedStore`], which is always reachable and responds at once.
pub struct MemoryBackend(Arc<SharedStore>, SharedConnection);

impl MemoryBackend {
    /// Creates the backend of `store`.
    #[must_use]
    pub fn new(store: Arc<SharedStore>) -> Self {
        Self(Arc::clone(&store), Arc::new(MemoryConnection(store)))
    }
}

impl Backend for MemoryBackend {
    fn connection(
        &self,
        _role: ConnectionRole,
        _timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(std::future::ready(Ok(Arc::clone(&self.1))))
    }

    fn open_connection(&self, _role: ConnectionRole) -> Option<SharedConnection> {
        Some(Arc::clone(&self.1))
    }

    fn is_embedded(&self) -> bool {
        true
    }

    fn respond_now(&self, op: &Op) -> Option<Result<Response, BackendError>> {
        Some(self.0.execute(op))
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        let connection: SharedConnection =
            Arc::new(MemorySubscription::new(&self.0, channel, on_invalidation));
        Box::pin(std::future::ready(Ok(connection)))
    }

    fn embedded(&self) -> Option<&SharedStore> {
        Some(&self.0)
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn diagnose(
        &self,
        _timeout: Duration,
        _confirm: Option<Confirm>,
    ) -> BoxFuture<'_, Result<Examination, BackendError>> {
        Box::pin(std::future::ready(Ok(Examination::of_memory(self.address()))))
    }

    fn address(&self) -> String {
        "the in-memory store".to_owned()
    }
}

impl fmt::Debug for MemoryBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryBackend")
    }
}

struct MemoryConnection(Arc<SharedStore>);

impl Connection for MemoryConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        _call: Call,
        _timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move { self.0.execute(op) })
    }
}

impl fmt::Debug for MemoryConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryConnection")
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
        let messages = store.open_channel(
            channel,
            Arc::new(move |message| of_messages(Invalidation::Message(message))),
        );
        on_invalidation(Invalidation::Subscribed);
        let invalidations =
            store.track(Arc::new(move |key| on_invalidation(Invalidation::Key(key.as_bytes()))));
        Self { invalidations, _messages: messages }
    }
}

impl Connection for MemorySubscription {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        _call: Call,
        _timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move { self.invalidations.apply(op) })
    }
}
