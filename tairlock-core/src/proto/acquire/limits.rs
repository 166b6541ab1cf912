//! [`Limits`]: the time that an acquisition has, and the timeouts of its requests.

use std::time::Duration;

use crate::{
    op::{Op, response_timeout},
    options::LockOptions,
    time::Timestamp,
};

/// The caller gets its answer within one response timeout after its deadline, unless it is itself late.
#[derive(Debug)]
pub(super) struct Limits {
    began: Timestamp,
    /// `None` allows one attempt.
    deadline: Option<Timestamp>,
    /// The end of the last request; `None` before the first attempt.
    ends_at: Option<Timestamp>,
    /// Whether the next attempt shares `ends_at` with the one before. Otherwise retries could put off the end for ever.
    is_end_fixed: bool,
    /// The timeout of a reply, which is at most a third of the TTL.
    timeout: Duration,
    /// The client's response timeout.
    limit: Duration,
}

impl Limits {
    pub(super) fn new(options: &LockOptions, limit: Duration, now: Timestamp) -> Self {
        let deadline = (!options.wait.is_zero()).then(|| now + options.wait);
        let timeout = response_timeout(limit, options.ttl);
        Self { began: now, deadline, ends_at: None, is_end_fixed: false, timeout, limit }
    }

    pub(super) const fn began(&self) -> Timestamp {
        self.began
    }

    pub(super) const fn waits(&self) -> bool {
        self.deadline.is_some()
    }

    /// Returns the time of the last attempt.
    pub(super) fn deadline(&self) -> Timestamp {
        self.deadline.unwrap_or(self.began)
    }

    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) const fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns whether the caller must get its answer now.
    pub(super) fn is_over(&self, now: Timestamp) -> bool {
        self.ends_at.is_some_and(|end| now >= end)
    }

    /// Gives the next attempt its whole time, because the caller was not polled.
    pub(super) const fn restart(&mut self) {
        (self.ends_at, self.is_end_fixed) = (None, false);
    }

    /// Returns the timeout of the attempt `op`. The first one from the deadline on has its whole time, however late it is sent.
    pub(super) fn attempt_timeout(&mut self, op: &Op, now: Timestamp) -> Duration {
        let is_last = now >= self.deadline();
        if !std::mem::replace(&mut self.is_end_fixed, is_last) {
            self.ends_at = Some(self.deadline().max(now) + op.total_timeout(self.limit));
        }
        self.timeout_of(op, now)
    }

    /// Keeps the end where it is, because the next attempt repeats one that has taken its time.
    pub(super) const fn fix_end(&mut self) {
        self.is_end_fixed = true;
    }

    pub(super) fn timeout_of(&self, op: &Op, now: Timestamp) -> Duration {
        let total = op.total_timeout(self.timeout);
        self.ends_at.map_or(total, |end| total.min(end.since(now)))
    }
}
