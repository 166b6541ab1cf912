//! Requests that are sent at most twice: a single operation, and the releases of guards.
//!
//! A connection that broke while it was idle, or that predates a failover, is no outage. So one
//! failure is repeated at once, within the timeout of the first attempt.

use std::time::Duration;

use super::{
    backend::{self, Backend, ConnectionRole},
    io::{BoxFuture, Io},
    tracked::Tracked,
};
use crate::{
    BackendError, BackendErrorKind,
    client::state::ClientState,
    op::{Op, Response},
};

type Reply = Result<Response, BackendError>;

/// The parts of a client that send a request.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a> {
    pub(super) io: &'a dyn Io,
    pub(super) state: &'a ClientState,
    pub(super) backend: &'a dyn Backend,
}

impl<'a> Sender<'a> {
    /// Sends `op`. One that is not `idempotent` is sent again only if it was certainly not executed.
    ///
    /// It is on the heap, because every caller's future would otherwise hold room for it.
    pub(super) fn request(
        self,
        op: Op,
        timeout: Duration,
        idempotent: bool,
    ) -> BoxFuture<'a, Reply> {
        let clock = &self.state.clock;
        Box::pin(Tracked::new(clock, async move {
            let deadline = clock.now() + timeout;
            let first = match self.send(&op, timeout).await {
                Err(error) if may_repeat(&error, idempotent) && clock.now() < deadline => error,
                reply => return reply,
            };
            keep_ambiguity(&first, self.send(&op, deadline.since(clock.now())).await)
        }))
    }

    fn send(self, op: &Op, timeout: Duration) -> impl Future<Output = Reply> {
        backend::execute(self.io, self.backend, ConnectionRole::Commands, op, timeout)
    }
}

fn may_repeat(error: &BackendError, idempotent: bool) -> bool {
    let is_unclear = error.is_ambiguous()
        && matches!(error.kind(), BackendErrorKind::Server | BackendErrorKind::NotReady);
    (may_succeed_elsewhere(error) || is_unclear) && (idempotent || !error.is_ambiguous())
}

fn may_succeed_elsewhere(error: &BackendError) -> bool {
    error.kind() == BackendErrorKind::Unreachable || error.is_readonly_replica()
}

/// The refusal of the second attempt does not show that the first was not executed.
fn keep_ambiguity(first: &BackendError, second: Reply) -> Reply {
    if first.is_ambiguous() { second.map_err(BackendError::into_ambiguous) } else { second }
}

/// The sender of the releases of guards.
#[derive(Clone, Copy)]
pub(super) struct Releaser<'a> {
    pub(super) sender: Sender<'a>,
    /// The longest wait of a guard that is being dropped. Its release also ends with `None` if the
    /// server is known to be down, or each drop in an outage would block its thread for a timeout.
    pub(super) drop_limit: Option<Duration>,
}

impl Releaser<'_> {
    /// Sends the release `op`. A token is released once, however often it is sent.
    pub(super) async fn release(self, op: &Op) -> Option<Reply> {
        let (clock, timeout) = (&self.sender.state.clock, self.sender.state.timeouts.response);
        let deadline = clock.now() + timeout;
        let first = match self.send(op, timeout)?.await {
            Err(error) if may_release_again(&error) && clock.now() < deadline => error,
            reply => return Some(reply),
        };
        let second = self.send(op, deadline.since(clock.now()))?.await;
        Some(second_release(&first, second))
    }

    /// Sends several releases as one request, and those that fail as another. Returns their replies
    /// in the same order.
    pub(super) async fn release_all(self, ops: &[&Op]) -> Option<Vec<Reply>> {
        let (clock, timeout) = (&self.sender.state.clock, self.sender.state.timeouts.response);
        let deadline = clock.now() + timeout;
        let mut replies = self.send_all(ops, timeout).await?;
        let has_failed = |reply: &Reply| reply.as_ref().is_err_and(may_release_again);
        let (failed_ops, failed): (Vec<&Op>, Vec<_>) =
            ops.iter().copied().zip(&mut replies).filter(|(_, reply)| has_failed(reply)).unzip();
        if clock.now() < deadline {
            let seconds = self.send_all(&failed_ops, deadline.since(clock.now())).await?;
            for (reply, second) in failed.into_iter().zip(seconds) {
                if let Err(first) = reply {
                    *reply = second_release(first, second);
                }
            }
        }
        Some(replies)
    }

    async fn send_all(self, ops: &[&Op], timeout: Duration) -> Option<Vec<Reply>> {
        Some(match ops {
            [] => Vec::new(),
            [op] => vec![self.send(op, timeout)?.await],
            _ => {
                let batch = Op::ReleaseBatch(ops.iter().copied().cloned().collect());
                Response::split_batch(self.send(&batch, timeout)?.await, ops.len())
            }
        })
    }

    fn send(self, op: &Op, timeout: Duration) -> Option<impl Future<Output = Reply>> {
        let (backend, role) = (self.sender.backend, ConnectionRole::Commands);
        if self.drop_limit.is_some() && backend.open_connection(role).is_none() && backend.is_down()
        {
            return None;
        }
        let timeout = self.drop_limit.map_or(timeout, |limit| timeout.min(limit));
        Some(self.sender.send(op, timeout))
    }
}

fn may_release_again(error: &BackendError) -> bool {
    may_succeed_elsewhere(error) || error.is_unknown()
}

/// Returns the outcome of a release whose `first` attempt has failed.
fn second_release(first: &BackendError, second: Reply) -> Reply {
    match second {
        // The first attempt may have removed the token, or the server may have lost it. It is gone
        // in either case, so the caller gets an unknown outcome, and no lasting error.
        Ok(Response::KeyMissing | Response::HeldByOther) if first.is_ambiguous() => {
            let kind = if first.is_unknown() { BackendErrorKind::NotReady } else { first.kind() };
            Err(BackendError::ambiguous(kind, "").followed_by(first))
        }
        second => keep_ambiguity(first, second),
    }
}
