//! [`UnknownRequest`]: a request that a listing has found with an unknown outcome.

use std::time::Duration;

use tairlock::{
    __private::{Listed, report},
    Error, KeyBuilder,
};

use super::{config::Idempotency, record::StoredResponse, status::RequestRun};

/// The beginning of the key of every record.
pub(super) const KEY_START: &str = "idempotency:";

/// A request that [`Idempotency::unknown_requests`] has found with an unknown outcome.
#[derive(Clone, Debug)]
pub struct UnknownRequest {
    idempotency: Idempotency,
    scope: Option<String>,
    key: String,
    listed: Listed<RequestRun>,
}

impl UnknownRequest {
    pub(super) fn new(idempotency: Idempotency, listed: Listed<RequestRun>) -> Self {
        let name = String::from_utf8_lossy(&listed.key[KEY_START.len()..]);
        // A colon within a scope or a key is encoded, so this one is the separator.
        let (scope, key) = match name.split_once(':') {
            Some((scope, key)) => {
                (Some(KeyBuilder::decode_value(scope)), KeyBuilder::decode_value(key))
            }
            None => (None, KeyBuilder::decode_value(&name)),
        };
        Self { idempotency, scope, key, listed }
    }

    /// Returns what the layer's `scope` has returned; `None` if it has no such function.
    #[must_use]
    pub fn scope(&self) -> Option<&str> {
        self.scope.as_deref()
    }

    /// Returns the request's `Idempotency-Key`, without quotes.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the execution, with its id, holder and start.
    #[must_use]
    pub const fn run(&self) -> &RequestRun {
        &self.listed.record
    }

    /// Returns the request's age when it was listed; `None` if its [start](RequestRun::began) is
    /// missing or in the future.
    #[must_use]
    pub const fn age(&self) -> Option<Duration> {
        self.listed.age
    }

    /// Returns the time that was left until the record expires, after which a retry is executed
    /// again. It is `None` if the server has told none.
    #[must_use]
    pub const fn remaining(&self) -> Option<Duration> {
        self.listed.remaining
    }

    /// Stores `response` for every retry. Returns `false`, and changes nothing, if somebody else
    /// has settled or repeated the request.
    ///
    /// # Errors
    /// As [`Idempotency::resolve_run`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the response may be stored or not.
    pub async fn resolve(&self, response: StoredResponse) -> Result<bool, Error> {
        report(self.idempotency.resolve_run(self.run(), response).await)
    }

    /// Removes the record, so that the next retry is executed. Returns `false` as
    /// [`resolve`](Self::resolve) does.
    ///
    /// Call it only if the handler is safe to repeat, or if the request has done nothing and is
    /// [too old](super::UnknownRequests::older_than) to take effect.
    ///
    /// # Errors
    /// As [`Idempotency::forget_run`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the record may be removed or not.
    pub async fn forget(&self) -> Result<bool, Error> {
        report(self.idempotency.forget_run(self.run()).await)
    }
}
