//! The change of a writer into a reader.

use crate::{
    BackendError, BackendErrorKind, Error, Lease, LeaseState, LossReason, Operation, Permits, Ttl,
    op::{EnterMode, Op, QueueEntry, Response},
};

/// Returns the operation that keeps the permit of a reader, and gives up the others. A repeated one changes nothing.
#[must_use]
pub fn op(lease: &Lease, ttl: Ttl) -> Op {
    // The server counts the TTL anew, as in a renewal.
    let ttl = lease.ttl_within_max_hold(ttl, lease.clock().now());
    let token = lease.token().clone().for_permits(Some(Permits::READ));
    let entry = QueueEntry::without_queue(lease.key(), &token, ttl, None);
    // A lock that was lost is not acquired again.
    Op::Enter(QueueEntry { mode: EnterMode::Refresh, is_holder: true, ..entry })
}

/// Takes the reply.
///
/// # Errors
/// [`Error::Lost`], [`Error::Backend`].
pub fn on_reply(lease: &Lease, reply: Result<Response, BackendError>) -> Result<(), Error> {
    let key = lease.key().clone();
    // A lease ends before its key, so the server may still have known the writer.
    if let LeaseState::Lost(reason) = lease.state() {
        return Err(Error::Lost { key, reason, cause: None });
    }
    let error = match reply {
        Ok(Response::AlreadyHeld) => {
            lease.lock().usage.is_downgraded = true;
            return Ok(());
        }
        Ok(Response::NotQueued) => {
            return Err(Error::Lost { key, reason: LossReason::KeyMissing, cause: None });
        }
        Ok(Response::OtherKind(_)) => {
            return Err(Error::Lost { key, reason: LossReason::HeldByOther, cause: None });
        }
        Ok(other) => {
            let text = format!("a downgrade got an unexpected reply: {other:?}");
            BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)
        }
        Err(error) => error,
    };
    Err(Error::Backend { key: Some(key), operation: Operation::Renew, error })
}
