//! Applies the rules of [`Eviction`](crate::proto::Eviction) to the connections of one server.

use super::endpoint::Endpoint;
use crate::{
    BackendError,
    dialect::{self, Reply},
    driver::lock,
    op::{Op, QueueEntry, Response},
    proto::{EVICTION_REMEDY, Missing, Victims},
    telemetry::log_server_can_evict,
    time::Timestamp,
};

impl Endpoint {
    /// Returns whether the server's eviction counts. It does wherever `INFO` may be asked.
    pub(super) fn watches_eviction(&self) -> bool {
        !self.settings.accepts_eviction && self.replicas.lock().may_list()
    }

    /// Returns whether a pipeline that is sent `now` must ask about eviction.
    pub(super) fn asks_eviction(&self, now: Timestamp) -> bool {
        let has_listed = self.replicas.lock().has_listed();
        self.watches_eviction() && lock(&self.eviction).is_due(now, has_listed)
    }

    pub(super) fn can_evict(&self) -> bool {
        lock(&self.eviction).can_evict()
    }

    /// Takes the `replies` to a [`dialect::query_eviction`] that was sent at `asked_at`.
    pub(super) fn on_eviction(&self, replies: &[Reply], asked_at: Timestamp) {
        let Ok(report) = dialect::parse_eviction(replies) else { return };
        let is_news = lock(&self.eviction).on_report(report, asked_at, self.now());
        if is_news {
            let takes_all = report.is_some_and(|it| it.victims == Victims::All);
            let evicts = if takes_all { "any key" } else { "keys with a TTL" };
            log_server_can_evict(&self.address(), evicts, EVICTION_REMEDY);
        }
    }

    /// As [`Eviction::check`](crate::proto::Eviction::check).
    pub(super) fn check_missing(&self, missing: Missing) -> Result<(), BackendError> {
        if !self.watches_eviction() {
            return Ok(());
        }
        let checked = lock(&self.eviction).check(missing, self.now());
        checked.map_err(|error| error.at_address(&self.address()))
    }

    /// Returns the `response` to `op`, with errors in the place of grants that prove nothing.
    ///
    /// They are ambiguous, because the key has the token, and its caller must release it.
    pub(super) fn check_grants(
        &self,
        op: &Op,
        response: Result<Response, BackendError>,
    ) -> Result<Response, BackendError> {
        match (op, response) {
            (Op::AcquireBatch(ops), Ok(Response::Batch(parts))) => {
                let parts = ops.iter().zip(parts).map(|(op, part)| self.check_grants(op, part));
                Ok(Response::Batch(parts.collect()))
            }
            (
                Op::Acquire { ttl, .. }
                | Op::AcquireFenced { ttl, .. }
                | Op::Enter(QueueEntry { ttl, is_holder: false, .. }),
                Ok(
                    grant @ (Response::Granted
                    | Response::AlreadyHeld
                    | Response::GrantedFenced { .. }),
                ),
            ) => {
                let checked = self.check_missing(Missing::Lock(ttl.as_duration()));
                checked.map(|()| grant).map_err(BackendError::into_ambiguous)
            }
            (_, response) => response,
        }
    }
}
