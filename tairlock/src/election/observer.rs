//! [`LeaderObserver`]: the changes of an election, as a stream.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{
    StreamExt as _,
    stream::{Stream, unfold},
};
use tairlock_core::driver::election::Observer;

use super::Election;
use crate::{Error, Key, Leadership, Operation, driver::report};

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
        report(self.key().and_then(|key| {
            let observer = Observer::new(self.client.inner(), key.clone())?;
            let changes =
                unfold(Some(observer), |observer| async move { next(observer?).await }).fuse();
            Ok(LeaderObserver { key: key.clone(), changes: Box::pin(changes) })
        }))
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

/// Returns the next result, and the observer if there may be another; `None` at the end.
async fn next(observer: Observer) -> Option<(Leadership, Option<Observer>)> {
    if let Err(error) = observer.client().io.check_executor() {
        let (key, operation) = (Some(observer.key().clone()), Operation::Inspect);
        return Some((Leadership::Unknown(Error::Backend { key, operation, error }), None));
    }
    Some((observer.next().await?, Some(observer)))
}
