//! [`SingleRequest`]: one operation, sent once more if the server was unreachable or a replica.

use std::time::Duration;

use super::{Event, RequestId, StateMachine, Step};
use crate::{
    BackendError,
    error::backend::BackendErrorKind,
    op::{Op, Response},
    time::Timestamp,
};

/// The state machine that sends one operation.
#[derive(Debug)]
pub struct SingleRequest {
    op: Op,
    timeout: Duration,
    /// Whether sending the operation twice has the same effect as sending it once.
    idempotent: bool,
    tries: u64,
    /// The end of the last attempt; `None` before the first one.
    ends_at: Option<Timestamp>,
    state: State,
}

#[derive(Debug)]
enum State {
    ReadyAt,
    InFlight(RequestId),
    Finished(Option<Result<Response, BackendError>>),
}

impl SingleRequest {
    /// Creates the request of `op`; all attempts together take at most `timeout`. An operation that is not `idempotent` is sent
    /// again only if it was certainly not executed.
    #[must_use]
    pub const fn new(op: Op, timeout: Duration, idempotent: bool) -> Self {
        Self { op, timeout, idempotent, tries: 0, ends_at: None, state: State::ReadyAt }
    }
}

impl StateMachine for SingleRequest {
    type Output = Result<Response, BackendError>;
    type Channel = ();

    fn poll(&mut self, now: Timestamp) -> Step<Self::Output, ()> {
        match &mut self.state {
            State::ReadyAt => {
                self.tries += 1;
                let id = RequestId(self.tries);
                self.state = State::InFlight(id);
                let ends_at = *self.ends_at.get_or_insert(now + self.timeout);
                Step::Send { id, channel: (), op: self.op.clone(), timeout: ends_at.since(now) }
            }
            State::Finished(output) => {
                output.take().map_or(Step::Wait(Timestamp::NEVER), Step::Done)
            }
            State::InFlight(_) => Step::Wait(Timestamp::NEVER),
        }
    }

    fn handle(&mut self, event: Event, now: Timestamp) {
        let Event::Reply(id, reply) = event else { return };
        if !matches!(self.state, State::InFlight(request) if request == id) {
            return;
        }
        // A connection that died while idle, or that predates a failover, is no outage.
        let again = reply.as_ref().err().is_some_and(|error| {
            let elsewhere =
                error.kind() == BackendErrorKind::Unreachable || error.is_readonly_replica();
            elsewhere && (self.idempotent || !error.is_ambiguous())
        });
        let is_in_time = self.ends_at.is_some_and(|end| now < end);
        self.state = if again && self.tries == 1 && is_in_time {
            State::ReadyAt
        } else {
            State::Finished(Some(reply))
        };
    }
}
