//! [`Failovers`]: what one connection learns about a failover moves all connections of its client.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use event_listener::{Event, EventListener};

use super::listener::{Invalidation, OnInvalidation};
use crate::{BackendError, BackendErrorKind, op::Response};

/// The failovers that a client has noticed at one address, or under one name of the sentinels.
///
/// A connection to a former primary keeps working. One that only reads, such as the listener's, would never find out.
/// So each connection has a [`Generation`], and a failover outdates all connections from before it.
#[derive(Debug, Default)]
pub struct Failovers {
    current: AtomicU64,
    /// Generations below this one lead to a server that the sentinels have replaced.
    replaced_below: AtomicU64,
    advanced: Event,
}

impl Failovers {
    /// Returns the generation of a connection that is about to be opened.
    ///
    /// Take it before the address is looked up. Otherwise a failover between the two would leave a connection of the
    /// new generation at the old address.
    #[must_use]
    pub fn generation(self: &Arc<Self>) -> Generation {
        Generation { failovers: Arc::clone(self), number: self.current.load(Ordering::SeqCst) }
    }

    /// Records that the sentinels name another primary. The old one does not know that yet, and still accepts writes.
    pub fn on_replaced(&self) {
        let next = self.current.fetch_add(1, Ordering::SeqCst) + 1;
        self.replaced_below.fetch_max(next, Ordering::SeqCst);
        self.advanced.notify(usize::MAX);
    }
}

/// The place of a connection among the [`Failovers`] of its client.
#[derive(Clone, Debug)]
pub struct Generation {
    failovers: Arc<Failovers>,
    number: u64,
}

impl Generation {
    /// Returns whether there was a failover since, so that the connection must be replaced.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.number < self.failovers.current.load(Ordering::SeqCst)
    }

    /// Returns a listener for the next failover. Check [`Generation::is_outdated`] after this call.
    #[must_use]
    pub fn listen(&self) -> EventListener {
        self.failovers.advanced.listen()
    }

    /// Returns whether a connection that never writes must ask for its server's role.
    ///
    /// After a failover, a name may lead to the old primary for a while. A connection that writes is refused there, and
    /// comes back later. The listener would stay, and the new primary would take the client's waiters for dead. Before
    /// any failover the role does not matter: a client may observe a replica on purpose.
    #[must_use]
    pub const fn needs_role_check(&self) -> bool {
        self.number > 0
    }

    /// Outdates this generation. Of several connections that notice the same failover, only the first has an effect, and
    /// gets `true`.
    pub(crate) fn outdate(&self) -> bool {
        let (current, order) = (&self.failovers.current, Ordering::SeqCst);
        let is_first = current.compare_exchange(self.number, self.number + 1, order, order).is_ok();
        if is_first {
            self.failovers.advanced.notify(usize::MAX);
        }
        is_first
    }

    /// Takes a response on the connection, which may say that its server is a replica.
    pub fn on_response(&self, response: &Result<Response, BackendError>) {
        if Response::is_readonly_replica(response) {
            self.outdate();
        }
    }

    /// Checks that an operation may be sent on the connection.
    ///
    /// # Errors
    /// [`BackendErrorKind::Unreachable`] if the sentinels have replaced its server.
    pub fn check_request(&self) -> Result<(), BackendError> {
        if self.is_replaced() {
            let text = "the sentinels have replaced the primary";
            return Err(BackendError::new(BackendErrorKind::Unreachable, text));
        }
        Ok(())
    }

    /// Returns `response`, unless the sentinels have replaced the server meanwhile.
    ///
    /// The replica is promoted, the old primary grants a lock, and the sentinels' message overtakes that reply: the new
    /// primary grants the same lock. The write may also have been replicated in time, so its outcome is ambiguous. A
    /// server that says itself that it is a replica needs no such check, because it grants nothing from then on.
    ///
    /// # Errors
    /// That of `response`, or an ambiguous [`BackendErrorKind::Unreachable`].
    pub fn check_response(
        &self,
        response: Result<Response, BackendError>,
    ) -> Result<Response, BackendError> {
        if response.is_ok() && self.is_replaced() {
            let text = "the sentinels replaced the primary while the command was under way";
            return Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text));
        }
        response
    }

    /// Returns `on_invalidation` without the messages that arrive after a failover: one of them may hand over a lock
    /// that only the old primary knows.
    #[must_use]
    pub fn filter(&self, on_invalidation: OnInvalidation) -> OnInvalidation {
        let generation = self.clone();
        Arc::new(move |invalidation| {
            if invalidation == Invalidation::Disconnected || !generation.is_outdated() {
                on_invalidation(invalidation);
            }
        })
    }

    fn is_replaced(&self) -> bool {
        self.number < self.failovers.replaced_below.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readonly() -> Result<Response, BackendError> {
        Err(BackendError::from_server("READONLY", "You can't write against a read only replica."))
    }

    #[test]
    fn one_refusal_outdates_all_older_connections_once() {
        let failovers = Arc::<Failovers>::default();
        let (writer, listener) = (failovers.generation(), failovers.generation());
        writer.on_response(&Ok(Response::Released));
        assert!(!listener.is_outdated() && !listener.needs_role_check());
        writer.on_response(&readonly());
        let next = failovers.generation();
        assert!(listener.is_outdated() && next.needs_role_check());
        listener.on_response(&readonly());
        assert!(!next.is_outdated(), "the same failover");
        assert_eq!(listener.check_response(Ok(Response::Released)), Ok(Response::Released));
    }

    #[test]
    fn replaced_primary_is_neither_asked_nor_believed() {
        let failovers = Arc::<Failovers>::default();
        let old = failovers.generation();
        failovers.on_replaced();
        let unsent = old.check_request().unwrap_err();
        assert!(unsent.is_connection_error() && !unsent.is_ambiguous());
        let late = old.check_response(Ok(Response::Renewed)).unwrap_err();
        assert!(late.is_connection_error() && late.is_ambiguous());
        let new = failovers.generation();
        assert_eq!(new.check_request(), Ok(()));
        assert_eq!(new.check_response(Ok(Response::Renewed)), Ok(Response::Renewed));
    }

    #[test]
    fn outdated_listener_reports_only_its_end() {
        let (failovers, count) = (Arc::<Failovers>::default(), Arc::new(AtomicU64::new(0)));
        let counted = Arc::clone(&count);
        let report = failovers.generation().filter(Arc::new(move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
        }));
        report(Invalidation::All);
        failovers.on_replaced();
        report(Invalidation::All);
        assert_eq!(count.load(Ordering::Relaxed), 1);
        report(Invalidation::Disconnected);
        assert_eq!(count.load(Ordering::Relaxed), 2);
    }
}
