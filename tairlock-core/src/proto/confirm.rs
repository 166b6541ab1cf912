//! [`ConfirmSequence`]: a grant, then `WAIT`, then the release of the grant if too few replicas acknowledged it.

use std::time::Duration;

use crate::{
    BackendError, BackendErrorKind, Key, Token, Ttl,
    op::{ConfirmedOp, Op, QueueEntry, Renewal, Response, WAIT_OVERRUN},
};

/// The steps of one confirmed operation on one exclusive connection. The driver sends [`ConfirmSequence::next_op`] and
/// passes its reply to [`ConfirmSequence::on_reply`], until that returns a result.
///
/// A server counts acknowledgements for the writes of one connection only, and therefore every step uses the same
/// connection. If the connection is lost, the sequence ends with that error.
#[derive(Debug)]
pub struct ConfirmSequence {
    confirmed: ConfirmedOp,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The operation has not been sent.
    Begun,
    /// The token was stored by another connection; this connection writes it again.
    Refreshing(Response),
    /// The replicas must acknowledge it; then this is the result.
    AwaitingAcks(Response),
    /// Too few replicas acknowledged it. The grant is being released; then this is the result.
    RollingBack(Result<Response, BackendError>),
}

impl ConfirmSequence {
    /// Creates the sequence of `confirmed`, before anything is sent.
    #[must_use]
    pub fn new(confirmed: &ConfirmedOp) -> Self {
        Self { confirmed: confirmed.clone(), state: State::Begun }
    }

    /// Returns the next operation, and the timeout of its reply.
    #[must_use]
    pub fn next_op(&self) -> (Op, Duration) {
        let ConfirmedOp { op, confirm, each } = &self.confirmed;
        match (&self.state, grant_parts(op), routing_key(op)) {
            (State::Refreshing(_), Some((key, token, ttl)), _) => {
                let (key, token) = (key.clone(), token.clone());
                (Op::RenewBatch(vec![Renewal { key, token, ttl, lease: None }]), *each)
            }
            (State::RollingBack(_), Some((key, token, _)), _) => {
                (Op::Release { key: key.clone(), token: token.clone() }, *each)
            }
            (State::AwaitingAcks(_), _, Some(key)) => {
                let op = Op::WaitReplicas { key, confirm: *confirm };
                (op, confirm.effective_timeout() + WAIT_OVERRUN + *each)
            }
            _ => (op.clone(), *each),
        }
    }

    /// Takes the reply. Returns `Some` at the end of the sequence.
    pub fn on_reply(
        &mut self,
        reply: Result<Response, BackendError>,
    ) -> Option<Result<Response, BackendError>> {
        match std::mem::replace(&mut self.state, State::Begun) {
            State::Begun => match reply {
                Ok(
                    response @ (Response::Granted
                    | Response::GrantedFenced { already_held: false, .. }
                    // The script of a resumption writes in any case.
                    | Response::Renewed),
                ) => self.wait(response),
                Ok(
                    response @ (Response::AlreadyHeld
                    | Response::GrantedFenced { already_held: true, .. }),
                ) => {
                    self.state = State::Refreshing(response);
                    None
                }
                Ok(Response::Batch(leases)) if leases.contains(&Ok(Response::Renewed)) => {
                    self.wait(Response::Batch(leases))
                }
                other => Some(other),
            },
            State::Refreshing(response) => match reply {
                Ok(Response::Batch(leases)) => match leases.into_iter().next() {
                    Some(Ok(Response::Renewed)) => self.wait(response),
                    Some(Err(error)) => Some(Err(as_ambiguous(&error))),
                    // The lease ended in between; another acquire finds the current holder.
                    _ => {
                        let text = "the lease ran out before copies had it";
                        Some(Err(BackendError::ambiguous(BackendErrorKind::Timeout, text)))
                    }
                },
                Ok(other) => {
                    let text = format!("a renewal got an unexpected reply: {other:?}");
                    Some(Err(BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)))
                }
                Err(error) => Some(Err(as_ambiguous(&error))),
            },
            State::AwaitingAcks(response) => {
                let required = self.confirmed.confirm.required();
                match reply {
                    Ok(Response::AckedReplicas(acked)) if acked >= required => Some(Ok(response)),
                    Ok(Response::AckedReplicas(acked)) => {
                        let too_few =
                            Response::NotReplicated { acked, required, may_remain: false };
                        self.refuse(response, Ok(too_few))
                    }
                    Ok(other) => {
                        let text =
                            format!("the wait for replicas got an unexpected reply: {other:?}");
                        self.refuse(
                            response,
                            Err(BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)),
                        )
                    }
                    Err(error) => self.refuse(response, Err(error)),
                }
            }
            State::RollingBack(answer) => {
                let gone = matches!(
                    reply,
                    Ok(Response::Released | Response::KeyMissing | Response::HeldByOther)
                );
                Some(match answer {
                    Ok(Response::NotReplicated { acked, required, .. }) => {
                        Ok(Response::NotReplicated { acked, required, may_remain: !gone })
                    }
                    // Another attempt would use the token again, and the late release would delete its grant.
                    Err(error) if !gone && error.is_transient() => {
                        let required = self.confirmed.confirm.required();
                        Ok(Response::NotReplicated { acked: 0, required, may_remain: true })
                    }
                    Err(error) if !gone => Err(as_ambiguous(&error)),
                    other => other,
                })
            }
        }
    }

    fn wait(&mut self, response: Response) -> Option<Result<Response, BackendError>> {
        self.state = State::AwaitingAcks(response);
        None
    }

    /// Handles a grant or renewals that the replicas did not confirm.
    fn refuse(
        &mut self,
        granted: Response,
        why: Result<Response, BackendError>,
    ) -> Option<Result<Response, BackendError>> {
        match (granted, why) {
            // Renewals are not rolled back: the leases run on to their last confirmed end. The other replies of the
            // batch remain valid.
            (Response::Batch(leases), why) => {
                let unless =
                    |lease| if lease == Ok(Response::Renewed) { why.clone() } else { lease };
                Some(Ok(Response::Batch(leases.into_iter().map(unless).collect())))
            }
            // The connection is lost, and nothing can be sent on it; the caller retries.
            (_, Err(error)) if error.is_ambiguous() => Some(Err(error)),
            (_, why) => {
                self.state = State::RollingBack(why);
                None
            }
        }
    }
}

/// Returns the reason why a renewal does not count.
pub(super) fn failure_reason(renewed: Result<Response, BackendError>) -> Option<BackendError> {
    match renewed {
        Ok(Response::NotReplicated { acked, required, .. }) => {
            let text = format!("{acked} of {required} copies had it in time");
            Some(BackendError::new(BackendErrorKind::NotReady, text))
        }
        other => other.err(),
    }
}

/// Returns the error as ambiguous, because the token may remain on the server.
fn as_ambiguous(error: &BackendError) -> BackendError {
    BackendError::ambiguous(error.kind(), error.to_string())
}

fn grant_parts(op: &Op) -> Option<(&Key, &Token, Ttl)> {
    match op {
        Op::Acquire { key, token, ttl }
        | Op::AcquireFenced { key, token, ttl, .. }
        | Op::Enter(QueueEntry { key, token, ttl, .. })
        | Op::Resume { key, token, ttl, .. } => Some((key, token, *ttl)),
        _ => None,
    }
}

/// Returns a key that routes the operation. On a cluster, all keys of the operation are on one node.
fn routing_key(op: &Op) -> Option<Key> {
    match op {
        Op::RenewBatch(renewals) => renewals.first().map(|renewal| renewal.key.clone()),
        other => grant_parts(other).map(|(key, ..)| key.clone()),
    }
}
