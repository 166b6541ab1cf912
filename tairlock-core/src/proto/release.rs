//! [`Release`]: the state machine of a release by a guard.

use std::time::Duration;

use super::{Event, LeaseHandle, RequestId, StateMachine, Step};
use crate::{
    BackendError, BackendErrorKind, Lease,
    op::{Op, Response},
    time::Timestamp,
};

/// Releases one lock: sends one operation, and sends it again after a broken connection or an unknown error. The reply
/// goes to the lease manager.
///
/// [`LeaseManager::start_release`](super::LeaseManager::start_release) creates it, and its output goes to
/// [`LeaseManager::finish_release`](super::LeaseManager::finish_release). If it is dropped before it is done, the lease
/// manager must release the lock in the background.
#[derive(Debug)]
pub struct Release {
    lease: Lease,
    handle: LeaseHandle,
    /// `None` if the lease was transferred, which needs no command.
    op: Option<Op>,
    timeout: Duration,
    /// The end of the last attempt; `None` before the first one.
    ends_at: Option<Timestamp>,
    /// The error of the first attempt, after which the second one is sent.
    first_error: Option<BackendError>,
    state: State,
}

#[derive(Debug)]
enum State {
    Ready,
    InFlight(RequestId),
    Finished(Option<Result<Response, BackendError>>),
}

/// The reply to a release, and the lease that was released.
#[derive(Debug)]
pub struct ReleaseReply {
    pub(super) lease: Lease,
    pub(super) handle: LeaseHandle,
    pub(super) reply: Result<Response, BackendError>,
}

impl Release {
    pub(super) fn new(lease: Lease, handle: LeaseHandle, op: Option<Op>, limit: Duration) -> Self {
        let (ends_at, first_error, state) = (None, None, State::Ready);
        Self { lease, handle, op, timeout: limit, ends_at, first_error, state }
    }

    /// Returns the operation, for a test that sends it itself; `None` if the lease was transferred.
    #[cfg(test)]
    pub(crate) fn into_op(self) -> Option<Op> {
        self.op
    }

    /// Ends the release with the reply to an operation that a test sent itself.
    #[cfg(test)]
    pub(crate) fn with_reply(self, reply: Result<Response, BackendError>) -> ReleaseReply {
        ReleaseReply { lease: self.lease, handle: self.handle, reply }
    }
}

impl StateMachine for Release {
    type Output = ReleaseReply;
    type Channel = ();

    fn poll(&mut self, now: Timestamp) -> Step<ReleaseReply, ()> {
        match &mut self.state {
            State::Ready => {
                let Some(op) = self.op.clone() else {
                    self.state = State::Finished(Some(Ok(Response::Released)));
                    return self.poll(now);
                };
                let id = RequestId(1 + u64::from(self.first_error.is_some()));
                self.state = State::InFlight(id);
                let ends_at = *self.ends_at.get_or_insert(now + self.timeout);
                Step::Send { id, channel: (), op, timeout: ends_at.since(now) }
            }
            State::Finished(reply) => match reply.take() {
                Some(reply) => {
                    let (lease, handle) = (self.lease.clone(), self.handle);
                    Step::Done(ReleaseReply { lease, handle, reply })
                }
                None => Step::Wait(Timestamp::NEVER),
            },
            State::InFlight(_) => Step::Wait(Timestamp::NEVER),
        }
    }

    fn handle(&mut self, event: Event, now: Timestamp) {
        let Event::Reply(id, reply) = event else { return };
        if !matches!(self.state, State::InFlight(request) if request == id) {
            return;
        }
        self.state = match (reply, self.first_error.take()) {
            // A connection that broke while idle is no outage, and a token is released once however often it is sent.
            (Err(error), None)
                if is_retried(&error) && self.ends_at.is_some_and(|end| now < end) =>
            {
                self.first_error = Some(error);
                State::Ready
            }
            // The first attempt may have removed the token, or the server may have lost it.
            (Ok(Response::KeyMissing | Response::HeldByOther), Some(first))
                if first.is_ambiguous() =>
            {
                // The token is gone in either case, so the caller gets an unknown outcome, and no lasting error.
                let kind =
                    if first.is_unknown() { BackendErrorKind::NotReady } else { first.kind() };
                State::Finished(Some(Err(BackendError::ambiguous(kind, "").followed_by(&first))))
            }
            (Err(error), Some(first)) if first.is_ambiguous() => {
                State::Finished(Some(Err(error.into_ambiguous())))
            }
            (reply, _) => State::Finished(Some(reply)),
        };
    }
}

fn is_retried(error: &BackendError) -> bool {
    error.kind() == BackendErrorKind::Unreachable
        || error.is_readonly_replica()
        || error.is_unknown()
}
