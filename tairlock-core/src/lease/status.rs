//! [`LockSnapshot`] and [`Waiter`]: a lock of any kind, with all of its holders and its queue.

use std::time::Duration;

use crate::{
    BackendError, Error, Holder, Key, LockKind, Operation, Token,
    op::{QueuedWaiter, Response},
    token::PAYLOAD,
};

/// A lock of any kind at one moment: who holds it, and who waits for it; returned by `Client::status`.
#[derive(Clone, Debug)]
pub struct LockSnapshot {
    holders: Vec<Holder>,
    waiters: Vec<Waiter>,
    waiting: Option<u64>,
}

impl LockSnapshot {
    /// Returns the kind of the lock; `None` if it is free. The leader of an election holds a plain lock.
    #[must_use]
    pub fn kind(&self) -> Option<LockKind> {
        self.holders.first().map(Holder::kind)
    }

    /// Returns the holders, in the order of [`Holder::since`]. A waiter to which the lock is being offered is among them.
    #[must_use]
    pub fn holders(&self) -> &[Holder] {
        &self.holders
    }

    /// Returns the sum of the holders' [permits](Holder::permits).
    #[must_use]
    pub fn permits_in_use(&self) -> u64 {
        self.holders.iter().map(|holder| u64::from(holder.permits())).sum()
    }

    /// Returns the live waiters among the first 1,000 in the server's queue, in the order in which they get the lock.
    ///
    /// The callers of one client wait for a plain lock as one. A client that stands in no queue is missing.
    #[must_use]
    pub fn waiters(&self) -> &[Waiter] {
        &self.waiters
    }

    /// Returns the number of waiters, with those that are not listed; `None` if this user cannot read the queue.
    #[must_use]
    pub const fn waiting(&self) -> Option<u64> {
        self.waiting
    }

    /// Converts the replies about the queue of `key` and then about its holders; `is_own` returns whether a token is the
    /// client's own.
    ///
    /// # Errors
    /// [`Error::Backend`].
    #[doc(hidden)]
    pub fn from_replies(
        key: Key,
        queue: Result<Response, BackendError>,
        lock: Result<Response, BackendError>,
        is_own: impl FnMut(&Token) -> bool,
    ) -> Result<Self, Error> {
        let operation = Operation::Inspect;
        let mut holders = Holder::all_from_reply(key.clone(), operation, lock, is_own)?;
        holders.sort_by_key(Holder::since);
        let (mut listed, unlisted) = match queue {
            Ok(Response::WaiterList { listed, unlisted }) => (listed, Some(unlisted)),
            // Where no script runs.
            Ok(Response::Waiters(count)) => (Vec::new(), Some(count)),
            Err(error) if error.is_transient() => {
                return Err(Error::Backend { key: Some(key), operation, error });
            }
            Ok(_) | Err(_) => (Vec::new(), None),
        };
        // A waiter may have got the lock between the two replies.
        listed.retain(|waiter| !holders.iter().any(|holder| *holder.token() == waiter.token));
        let waiting = unlisted.map(|unlisted| unlisted.saturating_add(listed.len() as u64));
        Ok(Self { holders, waiters: listed.into_iter().map(Waiter).collect(), waiting })
    }
}

/// A client in the server's queue for a lock.
#[derive(Clone, Debug)]
pub struct Waiter(QueuedWaiter);

impl Waiter {
    /// Returns the waiter's label, as [`Holder::label`] will.
    #[must_use]
    pub fn label(&self) -> Option<&str> {
        self.0.token.label()
    }

    /// Returns the payload of a candidate in an election, which it has in place of a label.
    #[must_use]
    pub fn payload(&self) -> Option<&str> {
        self.label()?.strip_prefix(PAYLOAD)
    }

    /// Returns the time since its arrival in the queue, by the server's clock.
    #[must_use]
    pub const fn waited(&self) -> Duration {
        self.0.waited
    }

    /// Returns the number of permits that it waits for, as [`Holder::permits`] counts them.
    #[must_use]
    pub const fn permits(&self) -> u32 {
        self.0.permits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BackendErrorKind, op::KeyState};

    fn status(queue: Result<Response, BackendError>) -> Result<LockSnapshot, Error> {
        let lock = Response::Holder(KeyState { token: Token::from_bytes("first"), ttl: None });
        LockSnapshot::from_replies(Key::new("k").unwrap(), queue, Ok(lock), |_| false)
    }

    #[test]
    fn waiter_that_got_the_lock_is_only_a_holder() {
        let listed = [("first", 2), ("second", 1)].map(|(token, seconds)| QueuedWaiter {
            token: Token::from_bytes(token),
            waited: Duration::from_secs(seconds),
            permits: 1,
        });
        let status =
            status(Ok(Response::WaiterList { listed: listed.into(), unlisted: 5 })).unwrap();
        let waited: Vec<_> = status.waiters().iter().map(|it| it.waited().as_secs()).collect();
        assert_eq!((status.holders().len(), waited, status.waiting()), (1, vec![1], Some(6)));
    }

    #[test]
    fn queue_that_is_denied_is_unknown_and_not_empty() {
        let failed = |kind| status(Err(BackendError::new(kind, "no")));
        assert_eq!(failed(BackendErrorKind::Permission).unwrap().waiting(), None);
        assert_eq!(status(Ok(Response::Waiters(3))).unwrap().waiting(), Some(3));
        assert!(failed(BackendErrorKind::Timeout).is_err());
    }
}
