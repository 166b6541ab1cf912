//! [`LeaderObserver`]: the changes of an election, as a stream.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use event_listener::EventListener;
use futures_util::{
    StreamExt as _,
    stream::{Stream, unfold},
};
use tairlock_core::{
    client::invalidations::no_listener,
    keys::KeyObserver,
    op::{Op, Response},
    proto::{self, Channel, LeaderWatch, StateMachine},
    sync::lock_ignoring_poison,
};

use super::Election;
use crate::{
    BackendError, Error, Key, Leadership, Operation,
    backend::{self, ConnectionRole},
    client::inner::Inner,
    driver::{self, Transport, tracked::Tracked},
    runtime::{BoxFuture, Runtime},
};

/// The changes of an election: the present result first, then each new one.
///
/// [`Election::observe`] returns it. It is a [`Stream`], and [`LeaderObserver::next`] needs no crate for streams. An observer
/// that comes late, or is slow, misses results that have changed again, and never the last one. The stream ends when the
/// client is closed.
pub struct LeaderObserver {
    key: Key,
    changes: Pin<Box<dyn Stream<Item = Leadership> + Send>>,
}

impl Election {
    /// Observes the election, without being a candidate.
    ///
    /// The server pushes each change if it tracks keys. Otherwise, the observer reads the leader five times a second. A
    /// leader's death is reported when its TTL ends. While the server cannot be read, the result is
    /// [`Leadership::Unknown`].
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let election = client.election("scheduler").payload("10.0.0.7:8080");
    /// let mut changes = election.observe()?;
    /// assert!(changes.next().await.expect("the present result").leader().is_none());
    ///
    /// let term = election.campaign().await?;
    /// let change = changes.next().await.expect("a change");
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
        let observer = Arc::new(KeyObserver::new(&inner.state.keys, key.clone()));
        let machine = LeaderWatch::new(Arc::clone(&observer), inner.state.timeouts.response);
        let call = ObserveCall { inner: Arc::clone(inner), observer, machine: Mutex::new(machine) };
        let changes = unfold(Some(call), |call| async move { call?.next().await }).fuse();
        Ok(LeaderObserver { key, changes: Box::pin(changes) })
    }
}

impl LeaderObserver {
    /// Waits for the next result; `None` once the client is closed.
    ///
    /// # Cancel safety
    /// Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<Leadership> {
        poll_fn(|cx| self.changes.as_mut().poll_next(cx)).await
    }
}

impl Stream for LeaderObserver {
    type Item = Leadership;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Leadership>> {
        self.changes.as_mut().poll_next(cx)
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderObserver").field("key", &self.key).finish_non_exhaustive()
    }
}

/// The connections of an observer.
struct ObserveCall {
    inner: Arc<Inner>,
    observer: Arc<KeyObserver>,
    machine: Mutex<LeaderWatch>,
}

impl ObserveCall {
    /// Returns the next result, and the call that waits for the one after it; `None` at the end.
    async fn next(self) -> Option<(Leadership, Option<Self>)> {
        let runtime = match Runtime::try_current() {
            Ok(runtime) => runtime,
            Err(error) => {
                let (key, operation) = (Some(self.observer.key().clone()), Operation::Inspect);
                let error = Error::Backend { key, operation, error };
                return Some((Leadership::Unknown(error), None));
            }
        };
        let notified = self.observer.listen();
        if let Some(event) = self.pending_event() {
            lock_ignoring_poison(&self.machine).handle(event, self.inner.state.clock.now());
        }
        let clock = &self.inner.state.clock;
        let driving = driver::drive(&self.machine, &self, Some(notified), (runtime, clock));
        let state = Tracked::new(clock, driving).await?;
        let worker = &self.inner.lease_worker;
        let leadership = Leadership::new(self.observer.key(), state, |state| {
            worker.with_manager(|manager| manager.owns(&state.lock.token))
        });
        Some((leadership, Some(self)))
    }
}

impl Transport<Channel> for ObserveCall {
    fn send(
        &self,
        channel: Channel,
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        Box::pin(async move {
            match (channel, &self.inner.listener) {
                (Channel::Command, _) => {
                    let backend = &*self.inner.backend;
                    backend::execute(backend, ConnectionRole::Commands, &op, timeout).await
                }
                (Channel::Tracking, Some(listener)) => listener.send(&op, timeout).await,
                (Channel::Tracking, None) => Err(no_listener()),
            }
        })
    }

    fn listen(&self) -> Option<EventListener> {
        Some(self.observer.listen())
    }

    fn pending_event(&self) -> Option<proto::Event> {
        self.observer.take_change().then_some(proto::Event::KeyChanged)
    }
}
