//! [`Invalidations`]: the state of a client's listener, and the waiters and leases that its invalidations concern.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use crate::{
    BackendError, BackendErrorKind, Key,
    op::PubSubChannel,
    proto::{Invalidation, ListenerAccess, ListenerState, WatchedKeys, callers::Keys},
    sync::{Mutex, lock_ignoring_poison},
    time::Timestamp,
};

/// The state of a client's listener, the callers that its invalidations notify, and the watched leases. `C` is a
/// driver's connection.
#[derive(Debug)]
pub struct Invalidations<C> {
    keys: Arc<Keys>,
    watched: Arc<WatchedKeys>,
    /// The client's channel, on which it receives the messages of the server's queues.
    channel: PubSubChannel,
    state: Mutex<ListenerState<C>>,
}

/// Returns the error of an operation for the tracking connection of a client that has no listener.
#[must_use]
pub(crate) fn no_listener() -> BackendError {
    BackendError::new(BackendErrorKind::Unsupported, "this client polls")
}

impl<C: Clone> Invalidations<C> {
    /// Creates the state without a connection.
    #[must_use]
    pub fn new(keys: Arc<Keys>) -> Self {
        let watched = Arc::new(WatchedKeys::new(Arc::clone(keys.wake_worker())));
        Self { keys, watched, channel: PubSubChannel::generate(), state: Mutex::default() }
    }

    /// Returns the client's channel. The listener subscribes to it.
    #[must_use]
    pub const fn channel(&self) -> &PubSubChannel {
        &self.channel
    }

    /// Returns the keys of the watched leases, for the client's lease manager.
    #[must_use]
    pub(crate) const fn watched_keys(&self) -> &Arc<WatchedKeys> {
        &self.watched
    }

    /// Returns the access to the listener at `now`.
    pub fn access(&self, now: Timestamp) -> ListenerAccess<C> {
        lock_ignoring_poison(&self.state).access(now)
    }

    /// Stores the connection of `generation`, and notifies the waiters, which must subscribe on it.
    pub fn on_connected(&self, generation: u64, connection: C) {
        // The state is unlocked before waiters are notified.
        let is_current = lock_ignoring_poison(&self.state).on_connected(generation, connection);
        if is_current {
            self.keys.on_all_changed();
        }
    }

    /// Records that the connection of `generation` could not be opened.
    pub fn on_connect_failed(&self, generation: u64, error: BackendError, now: Timestamp) {
        self.keys.set_channel(None);
        lock_ignoring_poison(&self.state).on_connect_failed(generation, error, now);
    }

    /// Checks a reply on the connection of `generation`, which may show that the connection is lost.
    pub fn on_reply<T>(&self, generation: u64, reply: &Result<T, BackendError>, now: Timestamp) {
        if let Err(error) = reply
            && matches!(error.kind(), BackendErrorKind::Unreachable | BackendErrorKind::Timeout)
        {
            self.on_disconnected(generation, now);
        }
    }

    /// Notifies the waiters and the lease manager, if `invalidation` concerns them.
    pub fn on_invalidation(&self, generation: u64, invalidation: Invalidation<'_>, now: Timestamp) {
        // Wakers are the program's code. If one panics, the listener must go on.
        _ = catch_unwind(AssertUnwindSafe(|| match invalidation {
            Invalidation::Key(key) => {
                if let Ok(key) = Key::new(key) {
                    self.watched.on_changed(&key);
                    self.keys.on_changed(&key);
                }
            }
            Invalidation::All => {
                self.watched.on_all_changed();
                self.keys.on_all_changed();
            }
            Invalidation::Subscribed => self.keys.set_channel(Some(self.channel.clone())),
            Invalidation::SlotSubscribed(slot) => {
                self.keys.set_slot_channel(slot, Some(self.channel.clone()))
            }
            Invalidation::SlotUnsubscribed(slot) => self.keys.set_slot_channel(slot, None),
            Invalidation::Message(message) => self.keys.on_hint(message),
            Invalidation::Disconnected => self.on_disconnected(generation, now),
        }));
    }

    fn on_disconnected(&self, generation: u64, now: Timestamp) {
        let was_current = lock_ignoring_poison(&self.state).on_disconnected(generation, now);
        if was_current {
            self.watched.on_all_changed();
            self.keys.set_channel(None);
            self.keys.on_all_changed();
        }
    }

    /// Closes the listener for good, and returns its connection.
    pub fn close(&self) -> Option<C> {
        lock_ignoring_poison(&self.state).close()
    }
}
