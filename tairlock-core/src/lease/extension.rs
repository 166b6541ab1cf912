//! [`Extension`]: the wait for a renewal that a holder requested by hand.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, OnceLock},
    task::Poll,
    time::Duration,
};

use event_listener::Event;

use super::{Lease, state::LeaseState};
use crate::{BackendError, BackendErrorKind, Error, Operation, time::Timestamp};

/// The end of an extension, which the lease manager reports.
#[derive(Clone, Debug, Default)]
pub struct Extension(Arc<ExtensionState>);

#[derive(Debug, Default)]
struct ExtensionState {
    /// The error that prevented the extension, if any.
    outcome: OnceLock<Option<BackendError>>,
    ended: Event,
    /// The end of the caller's wait. The lease manager may be busy with other requests for longer.
    deadline: Timestamp,
    /// The error of an attempt that is repeated.
    first_error: OnceLock<BackendError>,
}

impl Extension {
    pub(crate) fn new(deadline: Timestamp) -> Self {
        Self(Arc::new(ExtensionState { deadline, ..ExtensionState::default() }))
    }

    /// Returns the time at which the caller's wait ends.
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        self.0.deadline
    }

    /// Keeps the error of an attempt for a caller whose wait ends.
    pub(crate) fn record_error(&self, error: &BackendError) {
        self.0.first_error.get_or_init(|| error.clone());
    }

    /// Ends the extension. Call it without any lock, because it wakes tasks of the program.
    pub(super) fn end(&self, error: Option<BackendError>) {
        if self.0.outcome.set(error).is_ok() {
            self.0.ended.notify(usize::MAX);
        }
    }

    /// Creates an extension that has ended, because no renewal can change the lease any more.
    pub(crate) fn ended() -> Self {
        let extension = Self::default();
        extension.end(None);
        extension
    }

    /// Returns the error that ended it, if any; `None` while it is under way.
    #[cfg(test)]
    pub(crate) fn error(&self) -> Option<Option<BackendError>> {
        self.0.outcome.get().cloned()
    }

    /// Waits for the end or for `timer`, which ends at the [deadline](Self::deadline). Returns the time for which `lease` is
    /// then certainly valid.
    ///
    /// # Errors
    /// [`Error::Lost`], [`Error::Backend`], [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The extension goes on if the future is dropped.
    pub async fn finish(
        &self,
        lease: &Lease,
        timer: impl Future<Output = ()>,
    ) -> Result<Duration, Error> {
        let (mut ended, mut timer) = (pin!(self.0.ended.listen()), pin!(timer));
        poll_fn(|cx| {
            let is_over = self.0.outcome.get().is_some()
                || ended.as_mut().poll(cx).is_ready()
                || timer.as_mut().poll(cx).is_ready();
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.result(lease)
    }

    /// Returns the result for a caller that waits no longer.
    fn result(&self, lease: &Lease) -> Result<Duration, Error> {
        let error = self.0.outcome.get().cloned().unwrap_or_else(|| {
            let timeout = || {
                BackendError::ambiguous(
                    BackendErrorKind::Timeout,
                    "no renewal was confirmed in time",
                )
            };
            Some(self.0.first_error.get().cloned().unwrap_or_else(timeout))
        });
        outcome(lease, error)
    }
}

fn outcome(lease: &Lease, error: Option<BackendError>) -> Result<Duration, Error> {
    let key = lease.key().clone();
    match (lease.state(), error) {
        (LeaseState::Lost(reason), _) => Err(Error::Lost { key, reason, cause: None }),
        // The client was closed, which has released the lock.
        (LeaseState::Released, _) => Err(Error::Closed),
        (_, Some(error)) => {
            Err(Error::Backend { key: Some(key), operation: Operation::Renew, error })
        }
        (_, None) => Ok(lease.remaining()),
    }
}
