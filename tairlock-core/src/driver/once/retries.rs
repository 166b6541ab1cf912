//! [`Retries`]: the pauses between the attempts to read or write a record.

use std::time::Duration;

use crate::{
    BackendError, BackendErrorKind, Error,
    driver::{client::ClientCore, tracked::Tracked},
    proto::Backoff,
    time::Timestamp,
};

/// The pauses between attempts, up to a deadline.
pub(super) struct Retries {
    deadline: Timestamp,
    backoff: Backoff,
    is_first: bool,
}

impl Retries {
    pub(super) fn until(client: &ClientCore, deadline: Timestamp) -> Self {
        // After an outage that has cost the lease, the longest pause adds to the time in which others find the outcome unknown.
        let [shortest, first, longest] = [1, 8, 250].map(Duration::from_millis);
        let backoff = Backoff::new(client.state.next_seed(), shortest, first, longest);
        Self { deadline, backoff, is_first: true }
    }

    /// As [`pause`](Self::pause), for a background task, whose time is up one `ttl` after it has found the client closed.
    pub(super) async fn pause_unless_closed(&mut self, client: &ClientCore, ttl: Duration) -> bool {
        if client.state.is_closed() {
            self.deadline = self.deadline.min(client.state.clock.now() + ttl);
        }
        self.pause(client).await
    }

    /// Waits for the next attempt. Returns `false` at once if the time is up.
    pub(super) async fn pause(&mut self, client: &ClientCore) -> bool {
        let (clock, now) = (&client.state.clock, client.state.clock.now());
        if now >= self.deadline {
            return false;
        }
        // A connection that broke while it was idle is no outage, so the first retry needs no pause.
        if !std::mem::take(&mut self.is_first) {
            let at = self.deadline.min(now + self.backoff.next().unwrap_or_default());
            Tracked::new(clock, client.io.sleep_until_on(clock, at)).await;
        }
        true
    }
}

/// Returns whether another attempt may succeed soon. A record's write can be repeated even if it may have committed.
pub(super) fn is_transient(error: &Error) -> bool {
    error.is_conflict() || error.backend_error().is_some_and(BackendError::is_transient)
}

/// Returns whether a write that failed with `error` can succeed later.
///
/// Three errors that no caller waits for are worth a wait in the background: a full server, a password that is being rotated, and an
/// unknown reply, by which a proxy may report an outage.
pub(super) fn is_outage(error: &Error) -> bool {
    let may_pass = |it: &BackendError| {
        it.is_unknown()
            || matches!(it.kind(), BackendErrorKind::OutOfMemory | BackendErrorKind::Auth)
    };
    is_transient(error) || error.backend_error().is_some_and(may_pass)
}
