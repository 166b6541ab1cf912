//! [`Resumption`]: a detached lease becomes the lease of this client.
//!
//! The server replaces the token, so that only the first of several clients succeeds. Its reply also proves how long the
//! lock is held, whatever the clocks of both machines show.

use std::time::Duration;

use super::{Grant, GrantFacts, OrphanedToken};
use crate::{
    BackendError, BackendErrorKind, Error, LossReason, Operation, Token, Ttl,
    lease::detached::DetachedLease,
    op::{Op, Response, response_timeout},
    options::{HoldLimits, LockOptions},
    time::Timestamp,
};

/// The resumption of a detached lease.
#[derive(Debug)]
pub struct Resumption {
    lease: DetachedLease,
    token: Token,
    began: Timestamp,
}

impl Resumption {
    /// Creates the resumption of `lease` with a new `token`. `unix_ms` is the wall clock's time.
    #[must_use]
    pub fn new(mut lease: DetachedLease, token: Token, began: Timestamp, unix_ms: u64) -> Self {
        // The clocks of two machines may differ by any time, but a lease lives no longer than its TTL.
        let passed = Duration::from_millis(unix_ms.saturating_sub(lease.detached_at));
        let passed = passed.min(lease.ttl.as_duration());
        let left = |time: Duration| time.saturating_sub(passed);
        let HoldLimits { min, max } = lease.hold;
        lease.hold =
            HoldLimits { min: min.map(left).filter(|min| !min.is_zero()), max: max.map(left) };
        let token = token.for_permits(lease.token.held_permits());
        Self { lease, token, began }
    }

    /// Returns the operation; `limit` is the client's response timeout.
    #[must_use]
    pub fn op(&self, limit: Duration) -> Op {
        let DetachedLease { key, token: detached, ttl, confirm, .. } = self.lease.clone();
        let op = Op::Resume { key, detached, token: self.token.clone(), ttl: self.key_ttl() };
        op.confirmed(confirm.map(|it| it.resolve(ttl)), response_timeout(limit, ttl))
    }

    /// Returns the TTL that the key gets, which does not outlast `max_hold`.
    fn key_ttl(&self) -> Ttl {
        self.lease.ttl.limited_to(self.lease.hold.max.unwrap_or(Duration::MAX))
    }

    /// Returns the options of the lock, for telemetry.
    #[must_use]
    pub fn options(&self) -> LockOptions {
        let DetachedLease { key, token, ttl, renew, confirm, hold, .. } = self.lease.clone();
        let permits = token.held_permits();
        LockOptions { ttl, renew, confirm, hold, permits, ..LockOptions::new(key) }
    }

    /// Returns the token that may be on the server although the call failed or was cancelled.
    #[must_use]
    pub fn orphan<R>(&self, now: Timestamp) -> OrphanedToken<R> {
        let (key, token) = (self.lease.key.clone(), self.token.clone());
        let expires_at = now + self.lease.ttl.as_duration();
        OrphanedToken { key, token, expires_at, channel: None, resend: true }
    }

    /// Returns the grant that `reply` proves.
    ///
    /// # Errors
    /// [`Error::Lost`], [`Error::NotReplicated`], [`Error::NoQuorum`], [`Error::Backend`].
    pub fn grant(
        &self,
        reply: Result<Response, BackendError>,
        now: Timestamp,
    ) -> Result<Grant, Error> {
        let DetachedLease { key, ttl, renew, fence, confirm, hold, .. } = self.lease.clone();
        let partial = Response::unsettled(&reply);
        let (reply, _) = Response::split(reply);
        let valid_until = self.began + self.key_ttl().validity();
        let lost = |reason| Err(Error::Lost { key: key.clone(), reason, cause: None });
        match reply {
            Ok(Response::Renewed) if hold.max.is_some_and(|max| now >= self.began + max) => {
                lost(LossReason::MaxHold)
            }
            Ok(Response::Renewed) if now < valid_until => {
                let facts = GrantFacts {
                    token: self.token.clone(),
                    sent: self.began,
                    held_since: self.began,
                    valid_until,
                    fence,
                    was_queued: false,
                    partial,
                    tenure: None,
                };
                // The text does not say whether the TTL was stated.
                let has_default_ttl = ttl == Ttl::DEFAULT;
                Ok(Grant { key, ttl, renew, hold, confirm, has_default_ttl, facts })
            }
            Ok(Response::Renewed) => lost(LossReason::Expired),
            Ok(Response::KeyMissing) => lost(LossReason::KeyMissing),
            Ok(Response::HeldByOther) => lost(LossReason::HeldByOther),
            Ok(Response::NotReplicated { acked, required, cause, .. }) => {
                Err(cause.error(&key, acked, required))
            }
            Err(error) if error.kind() == BackendErrorKind::NoQuorum => {
                Err(Error::NoQuorum { key, error })
            }
            reply => {
                let error = reply.err().unwrap_or_else(|| {
                    let text = "the resumption of a lease got an unexpected reply";
                    BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)
                });
                Err(Error::Backend { key: Some(key), operation: Operation::Resume, error })
            }
        }
    }
}
