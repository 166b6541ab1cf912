//! [`Extractors`] and [`ExtractedLock`]: what the extractors of axum and actix have in common.

use std::sync::Arc;

use http::Extensions;
use tairlock::Client;

use crate::{
    key::LockKey,
    lock_mode::LockMode,
    lock_owner::LockOwner,
    outer_locks::OuterLocks,
    rejection_handler::{LockRejection, RejectionHandler},
    request_lock::RequestLock,
};

/// The extension by which a layer gives the extractors of a request their client and their owner.
#[derive(Clone, Debug)]
pub struct Extractors {
    client: Client,
    owner: LockOwner,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Extractors {
    /// Returns the extension of a request that `owner` runs.
    #[must_use]
    pub fn new(client: Client, owner: LockOwner) -> Self {
        Self { client, owner, turn: Arc::default() }
    }

    /// Returns the owner of the request's locks.
    #[must_use]
    pub fn owner(&self) -> LockOwner {
        self.owner.clone()
    }

    /// Acquires the lock of `key`, and passes it to the request.
    ///
    /// # Errors
    /// As [`RequestLock::acquire`].
    pub async fn extract<K: LockKey>(
        self,
        key: K,
        mode: impl LockMode<K>,
        handler: RejectionHandler,
    ) -> Result<ExtractedLock<K>, LockRejection> {
        // actix polls a handler's extractors side by side, beginning with the first. Without turns,
        // two requests could each get one lock, and wait for the other.
        let _turn = self.turn.lock().await;
        let lock = RequestLock::extract(&self.client, key, mode, handler.clone()).await?;
        let shared = lock.shared().clone();
        match self.owner.adopt(shared, handler.clone()).await {
            Ok(()) => Ok(ExtractedLock { lock, owner: self.owner }),
            Err(error) => Err(LockRejection::new(error.into(), handler).not_executed()),
        }
    }
}

/// A lock that lasts until both this and its request have ended.
#[derive(Debug)]
pub struct ExtractedLock<K> {
    lock: RequestLock<K>,
    owner: LockOwner,
}

impl<K> ExtractedLock<K> {
    /// Returns the lock.
    pub const fn get(&self) -> &RequestLock<K> {
        &self.lock
    }

    /// Lets an idempotency layer further in keep the lock for its task.
    pub fn announce(&self, extensions: &mut Extensions) {
        OuterLocks::insert(extensions, &self.lock.shared().guard);
    }

    /// Takes the lock away from the request.
    pub fn into_lock(self) -> RequestLock<K> {
        self.owner.give_up(self.lock.shared());
        self.lock
    }
}
