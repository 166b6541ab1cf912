//! [`Holders`]: who holds a lock with permits, and how many wait for it.

use crate::{
    BackendError, BackendErrorKind, Error, Holder, LockKind, Operation, Token,
    op::{PermitHolders, Response},
    options::LockOptions,
};

/// The holders of a read/write lock or semaphore at one moment, and the number of its waiters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    holders: Vec<Holder>,
    waiting: u64,
}

impl Holders {
    /// Returns an iterator over the holders.
    pub fn iter(&self) -> std::slice::Iter<'_, Holder> {
        self.holders.iter()
    }

    /// Returns the number of holders.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.holders.len()
    }

    /// Returns whether the lock is free.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    /// Returns the number of callers that wait in the server's queue.
    #[must_use]
    pub const fn waiting(&self) -> u64 {
        self.waiting
    }

    /// Converts a server's reply about the lock of `options`; `is_own` returns whether a token is the client's own.
    ///
    /// # Errors
    /// [`Error::Backend`], [`Error::OtherKind`].
    #[doc(hidden)]
    pub fn from_reply(
        options: &LockOptions,
        reply: Result<Response, BackendError>,
        is_own: impl Fn(&Token) -> bool,
    ) -> Result<Self, Error> {
        match reply {
            Ok(Response::KeyMissing) => Ok(Self::default()),
            Ok(Response::Holder(_)) => Err(other_kind(options, LockKind::Exclusive)),
            Ok(Response::Holders(PermitHolders { kind, waiting, holders })) => {
                if !options.kind().accepts(kind, options.adopts_permits) {
                    return Err(other_kind(options, kind));
                }
                let holders =
                    holders.into_iter().map(|holder| Holder::of_permits(kind, holder, &is_own));
                Ok(Self { holders: holders.collect(), waiting })
            }
            other => Err(unexpected(options, Operation::Inspect, other)),
        }
    }
}

impl<'a> IntoIterator for &'a Holders {
    type Item = &'a Holder;
    type IntoIter = std::slice::Iter<'a, Holder>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Takes the reply to a change of the number of permits.
///
/// # Errors
/// [`Error::Backend`], [`Error::OtherKind`].
#[doc(hidden)]
pub fn on_resized(
    options: &LockOptions,
    reply: Result<Response, BackendError>,
) -> Result<(), Error> {
    match reply {
        Ok(Response::Resized | Response::KeyMissing) => Ok(()),
        Ok(Response::OtherKind(found)) => Err(other_kind(options, found)),
        other => Err(unexpected(options, Operation::Write, other)),
    }
}

fn other_kind(options: &LockOptions, found: LockKind) -> Error {
    Error::OtherKind { key: options.key.clone(), wanted: options.kind(), found }
}

fn unexpected(
    options: &LockOptions,
    operation: Operation,
    reply: Result<Response, BackendError>,
) -> Error {
    let error = reply.map_or_else(
        |error| error,
        |other| {
            let text = format!("a request about permits got an unexpected reply: {other:?}");
            BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)
        },
    );
    Error::Backend { key: Some(options.key.clone()), operation, error }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        Key, Permits,
        op::{KeyState, PermitHolder},
    };

    const KIND: LockKind = LockKind::Semaphore { permits: 8 };

    fn semaphore() -> LockOptions {
        let permits = Some(Permits::of_semaphore(8, 1));
        LockOptions { permits, ..LockOptions::new(Key::new("k").unwrap()) }
    }

    fn inspect(reply: Response) -> Result<Holders, Error> {
        Holders::from_reply(&semaphore(), Ok(reply), |token| token.as_bytes() == b"me")
    }

    #[test]
    fn holders_show_permits_times_and_waiters() {
        let ttl = Some(Duration::from_secs(1));
        let holders = [("me", 2), ("other", 3)].map(|(name, permits)| PermitHolder {
            state: KeyState { token: Token::from_bytes(name), ttl },
            permits,
        });
        let reply = PermitHolders { kind: KIND, waiting: 4, holders: holders.into() };
        let all = inspect(Response::Holders(reply)).unwrap();
        assert_eq!((all.len(), all.is_empty(), all.waiting()), (2, false, 4));
        let shown = |holder: &Holder| (holder.is_own(), holder.permits(), holder.remaining());
        let shown: Vec<_> = (&all).into_iter().map(shown).collect();
        assert_eq!(shown, [(true, 2, ttl), (false, 3, ttl)]);
        assert!(inspect(Response::KeyMissing).unwrap().is_empty());
    }

    #[test]
    fn semaphore_that_adopts_permits_reads_the_holders_of_another_number() {
        let read = |adopts_permits, kind| {
            let reply = Response::Holders(PermitHolders { kind, waiting: 4, holders: Vec::new() });
            let options = LockOptions { adopts_permits, ..semaphore() };
            Holders::from_reply(&options, Ok(reply), |_| false).map(|all| all.waiting())
        };
        let smaller = LockKind::Semaphore { permits: 3 };
        assert!(matches!(read(true, smaller), Ok(4)));
        assert!(matches!(read(false, smaller), Err(Error::OtherKind { .. })));
        assert!(matches!(read(true, LockKind::ReadWrite), Err(Error::OtherKind { .. })));
    }

    #[test]
    fn lock_of_another_kind_is_an_error() {
        let kind = LockKind::ReadWrite;
        let reply = Response::Holders(PermitHolders { kind, waiting: 0, holders: Vec::new() });
        let resized = on_resized(&semaphore(), Ok(Response::OtherKind(kind)));
        for error in [inspect(reply).unwrap_err(), resized.unwrap_err()] {
            assert!(matches!(error, Error::OtherKind { wanted: KIND, found, .. } if found == kind));
        }
        let plain = KeyState { token: Token::from_bytes("other"), ttl: None };
        let error = inspect(Response::Holder(plain)).unwrap_err();
        assert!(matches!(error, Error::OtherKind { wanted: KIND, found: LockKind::Exclusive, .. }));
    }
}
