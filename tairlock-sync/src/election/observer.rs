//! [`LeaderObserver`]: the changes of an election, as an iterator.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use event_listener::EventListener;
use tairlock_core::{
    client::invalidations::no_listener,
    keys::KeyObserver,
    op::{Op, Response},
    proto::{self, Channel, LeaderWatch, StateMachine},
    sync::lock_ignoring_poison,
};

use super::Election;
use crate::{
    BackendError, Error, Leadership,
    client::inner::Inner,
    driver::{self, Transport},
};

/// The changes of an election: the present result first, then each new one.
///
/// [`Election::observe`] returns it. [`Iterator::next`] blocks until the next change. An observer that comes late, or is
/// slow, misses results that have changed again, and never the last one. The iterator ends when the client is closed.
pub struct LeaderObserver {
    inner: Arc<Inner>,
    observer: Arc<KeyObserver>,
    machine: Mutex<LeaderWatch>,
}

impl Election {
    /// Observes the election, without being a candidate.
    ///
    /// The server pushes each change if it tracks keys. Otherwise, the observer reads the leader five times a second. A
    /// leader's death is reported when its TTL ends. While the server cannot be read, the result is
    /// [`Leadership::Unknown`].
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let election = client.election("scheduler").payload("10.0.0.7:8080");
    /// let mut changes = election.observe()?;
    /// assert!(changes.next().expect("the present result").leader().is_none());
    ///
    /// let term = election.campaign()?;
    /// let change = changes.next().expect("a change");
    /// assert_eq!(change.leader().and_then(|leader| leader.payload()), Some("10.0.0.7:8080"));
    /// # drop(term); Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] for an invalid name or option; [`Error::Closed`].
    pub fn observe(&self) -> Result<LeaderObserver, Error> {
        let inner = self.client.inner();
        let key = self.key()?.clone();
        if inner.state.is_closed() {
            return Err(Error::Closed);
        }
        let observer = Arc::new(KeyObserver::new(&inner.state.keys, key));
        let machine = LeaderWatch::new(Arc::clone(&observer), inner.state.timeouts.response);
        Ok(LeaderObserver { inner: Arc::clone(inner), observer, machine: Mutex::new(machine) })
    }
}

impl Iterator for LeaderObserver {
    type Item = Leadership;

    fn next(&mut self) -> Option<Leadership> {
        let notified = self.observer.listen();
        if let Some(event) = self.pending_event() {
            lock_ignoring_poison(&self.machine).handle(event, self.inner.state.clock.now());
        }
        let clock = &self.inner.state.clock;
        let state =
            clock.begin().run(|| driver::drive(&self.machine, self, Some(notified), clock))?;
        let worker = &self.inner.lease_worker;
        Some(Leadership::new(self.observer.key(), state, |state| {
            worker.with_manager(|manager| manager.owns(&state.lock.token))
        }))
    }
}

impl Transport<Channel> for LeaderObserver {
    fn send(&self, channel: Channel, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        match (channel, &self.inner.listener) {
            (Channel::Command, _) => self.inner.commands.execute(op, timeout),
            (Channel::Tracking, Some(listener)) => listener.send(op, timeout),
            (Channel::Tracking, None) => Err(no_listener()),
        }
    }

    fn listen(&self) -> EventListener {
        self.observer.listen()
    }

    fn pending_event(&self) -> Option<proto::Event> {
        self.observer.take_change().then_some(proto::Event::KeyChanged)
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderObserver").field("key", self.observer.key()).finish_non_exhaustive()
    }
}
