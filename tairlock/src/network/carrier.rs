//! [`Carrier`]: what takes pipelines to a server, and brings their replies back.

use std::task::{Context, Poll};

use tairlock_core::dialect::{Batch, Reply};

use crate::BackendError;

/// A reply for each command of a batch, or the error of the connection.
pub(super) type Replies = Result<Vec<Reply>, BackendError>;

/// A connection that executes batches in order. It wakes only the waker of the latest call.
pub(super) trait Carrier: Send {
    /// Sends `batch` after all earlier ones. `cx` is woken when there is a reason to call [`Carrier::poll_replies`].
    fn send(&mut self, batch: Batch, cx: &mut Context<'_>);

    /// Polls for the replies to the oldest batch. After an error, the carrier must not be used again.
    fn poll_replies(&mut self, cx: &mut Context<'_>) -> Poll<Replies>;

    /// Returns whether the connection has ended, although [`Carrier::poll_replies`] may never report that.
    fn has_ended_silently(&mut self) -> bool {
        false
    }
}

pub(super) fn closed() -> BackendError {
    BackendError::closed()
}
