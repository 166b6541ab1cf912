//! [`LeaderObserver`]: the changes of an election, as an iterator.

use std::fmt;

use tairlock_core::driver::election::Observer;

use super::Election;
use crate::{
    Error, Leadership,
    driver::{complete, gate},
};

/// The changes of an election: the present result first, then each new one.
///
/// [`Election::observe`] returns it. [`Iterator::next`] blocks until the next change. An observer that comes late, or is
/// slow, misses results that have changed again, and never the last one. The iterator ends when the client is closed.
pub struct LeaderObserver {
    observer: Observer,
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
        gate(|| {
            Ok(LeaderObserver {
                observer: Observer::new(self.client.inner(), self.key()?.clone())?,
            })
        })
    }
}

impl Iterator for LeaderObserver {
    type Item = Leadership;

    fn next(&mut self) -> Option<Leadership> {
        complete(&self.observer.client().state.clock, self.observer.next())
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderObserver").field("key", self.observer.key()).finish_non_exhaustive()
    }
}
