//! [`RequestStatus`]: the state of an idempotent request, and the settling of one that is unfinished.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::{HeaderName, HeaderValue};
use tairlock::{
    __private::{RecordGuard, gate, holder_token, report},
    Error, Expiry, Key,
};

use super::{
    config::Idempotency,
    execution::execution_id,
    fingerprint::{former_keys, key_of_record, parse_key},
    record::{Record, RecordState, StoredResponse},
};

/// The state of an idempotent request at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestStatus {
    /// There is no record: the request was never executed, was refused, or its record has expired or was removed.
    Missing,
    /// The request is being executed. After a crash, it stays in this state until its [`ttl`](Idempotency::ttl) has passed.
    Running,
    /// The outcome is unknown: the request has begun, and may have done its work.
    #[non_exhaustive]
    Unknown {
        /// The execution, which [`resolve_run`](Idempotency::resolve_run) and [`forget_run`](Idempotency::forget_run) take.
        run: RequestRun,
    },
    /// The request has completed.
    #[non_exhaustive]
    Done {
        /// The response that is replayed; `None` if it was too large or too slow to store.
        response: Option<StoredResponse>,
    },
}

/// An execution that [`Idempotency::status`] has found with an unknown outcome.
///
/// There is none for an execution in progress, because what you found out about that could be outdated by its end.
#[derive(Clone, Debug, Eq)]
pub struct RequestRun {
    record_key: String,
    id: String,
    pub(super) began: Option<u64>,
    holder: Option<String>,
}

/// The start and the holder are not compared, because an earlier release may have dropped them.
impl PartialEq for RequestRun {
    fn eq(&self, other: &Self) -> bool {
        (&self.record_key, &self.id) == (&other.record_key, &other.id)
    }
}

impl RequestRun {
    /// Returns 16 hexadecimal digits that identify the execution, as `--run` of the command line takes them.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the time at which the execution began, by its holder's clock. Releases before 0.1.5
    /// have stored none.
    #[must_use]
    pub fn began(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_millis(self.began?))
    }

    /// Returns the label of the client that executed the request, by default its host and process
    /// id. Releases before 0.1.5 have stored none.
    #[must_use]
    pub fn holder(&self) -> Option<&str> {
        self.holder.as_deref()
    }
}

impl Idempotency {
    /// Returns the state of the request with the `Idempotency-Key` `key`. It takes no lock.
    ///
    /// `scope` is what the layer's `scope` returns for the request, and `None` if the layer has no such function.
    ///
    /// ```
    /// use tairlock_tower::idempotency::{Idempotency, RequestStatus, StoredResponse};
    ///
    /// # async fn find_ticket(_: &str, _: &str) -> Option<String> { None }
    /// async fn reconcile(idempotency: &Idempotency, account: &str, key: &str) -> Result<bool, tairlock::Error> {
    ///     let RequestStatus::Unknown { run, .. } = idempotency.status(Some(account), key).await? else {
    ///         return Ok(false);
    ///     };
    ///     match find_ticket(account, key).await {
    ///         Some(ticket) => idempotency.resolve_run(&run, StoredResponse::new(201, ticket.into())).await,
    ///         None => Ok(false), // It may still appear, so the outcome stays unknown.
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`], [`Error::Decode`], [`Error::Config`], [`Error::Closed`].
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn status(&self, scope: Option<&str>, key: &str) -> Result<RequestStatus, Error> {
        gate(async { self.status_at(&self.find_record(scope, key).await?).await }).await
    }

    /// Stores `response` for `run`, whose work you have found done. Every retry then gets it, for [`expire_after`](Self::expire_after).
    ///
    /// Returns `false`, and changes nothing, if the request has completed, or its record is gone or belongs to a later execution.
    ///
    /// # Errors
    /// [`Error::Encode`] if the status or a header is not valid, and the errors of [`forget_run`](Self::forget_run).
    ///
    /// # Cancel safety
    /// If the future is dropped, the response may be stored or not.
    pub async fn resolve_run(
        &self,
        run: &RequestRun,
        response: StoredResponse,
    ) -> Result<bool, Error> {
        report(self.settle(run, Some(response), self.config.expire_after.into()).await)
    }

    /// Removes the record of `run`, which you have found to have done nothing. The next request with its key is executed.
    ///
    /// Returns `false` as [`resolve_run`](Self::resolve_run) does.
    ///
    /// **Wait until the execution is too old to still take effect, and only then ask what it did.**
    /// The age counts from [`RequestRun::began`], so it must exceed the longest handler, the
    /// provider's delay and the difference of the clocks together.
    ///
    /// # Errors
    /// [`Error::Busy`] or [`Error::TimedOut`] if another request with the key is in progress for all of [`wait`](Self::wait),
    /// [`Error::MaybeCommitted`], and the errors of [`status`](Self::status).
    ///
    /// # Cancel safety
    /// If the future is dropped, the record may be removed or not.
    pub async fn forget_run(&self, run: &RequestRun) -> Result<bool, Error> {
        report(self.settle(run, None, Expiry::Kept).await)
    }

    /// Returns the key of the record that decides about a request: a former key, if only that has one.
    #[doc(hidden)]
    pub async fn find_record(&self, scope: Option<&str>, key: &str) -> Result<String, Error> {
        // An operator may copy the header's value with its quotes. But `a` and `"a"` may also be the keys of two requests.
        let (literal, unquoted) = (key_of_record(scope, key), parse_key(key.as_bytes()));
        if unquoted.as_deref().ok() != Some(key)
            && self.record_call(&literal)?.read().await?.is_some()
        {
            return Ok(literal);
        }
        let present = key_of_record(scope, unquoted.as_deref().unwrap_or(key));
        if self.record_call(&present)?.read().await?.is_none() {
            for former in former_keys(&present) {
                if self.record_call(&former)?.read().await?.is_some_and(|it| !it.is_unescaped) {
                    return Ok(former);
                }
            }
        }
        Ok(present)
    }

    /// Returns the state of the request whose record has this key.
    #[doc(hidden)]
    pub async fn status_at(&self, record_key: &str) -> Result<RequestStatus, Error> {
        let mut call = self.record_call(record_key)?;
        let mut found = call.read().await?;
        while let Some(record) = found {
            match record.state {
                RecordState::Begun => {}
                RecordState::Done(response) => {
                    return Ok(RequestStatus::Done { response: Some(response) });
                }
                RecordState::TooLarge => return Ok(RequestStatus::Done { response: None }),
            }
            // A retry holds the lock too, while it reads the record.
            let holder = self.client.inspect(format!("{record_key}:lock")).await?;
            if holder.is_some_and(|it| execution_id(holder_token(&it)) == record.execution_id) {
                return Ok(RequestStatus::Running);
            }
            // The execution may have recorded its end and released the lock between the two requests.
            found = call.read().await?;
            if found.as_ref() == Some(&record) {
                let Record { execution_id: id, began, holder, .. } = record;
                let run = RequestRun { record_key: record_key.to_owned(), id, began, holder };
                return Ok(RequestStatus::Unknown { run });
            }
        }
        Ok(RequestStatus::Missing)
    }

    /// Replaces the record of `run` by one with `response`, or removes it.
    ///
    /// Two operators learn that a run has charged nothing. The first one forgets it, and a retry charges the card and
    /// crashes. If the second one forgot that run too, the next retry would charge again.
    #[doc(hidden)]
    pub async fn settle(
        &self,
        run: &RequestRun,
        response: Option<StoredResponse>,
        expiry: Expiry,
    ) -> Result<bool, Error> {
        if let Some(reason) = response.as_ref().and_then(fault_of) {
            let key = Key::new(&run.record_key)?;
            return Err(Error::Encode { key, codec: "an HTTP response", reason });
        }
        let is_run = |it: &Record| it.state == RecordState::Begun && it.execution_id == run.id;
        let change = |record: Record| {
            if !is_run(&record) {
                return Ok(Some(record));
            }
            Ok(response.map(|response| Record { state: RecordState::Done(response), ..record }))
        };
        let edit = self.record_call(&run.record_key)?.edit::<RecordGuard>(|_| expiry, change);
        Ok(Box::pin(edit).await?.as_ref().is_some_and(is_run))
    }
}

/// Returns why `response` could not be replayed. That must be known now, because a stored response cannot be corrected.
fn fault_of(response: &StoredResponse) -> Option<String> {
    if !(200..600).contains(&response.status) {
        return Some(format!("its status is {}, and must be 200 to 599", response.status));
    }
    let is_unfit = |(name, value): &(&str, Vec<u8>)| {
        let Ok(name) = name.parse::<HeaderName>() else { return true };
        name == "content-length"
            || name == "transfer-encoding"
            || HeaderValue::from_bytes(value).is_err()
    };
    let (name, _) = response.headers().chain(response.trailers()).find(is_unfit)?;
    Some(format!("its header {name:?} is not valid, or is one that the server sets"))
}
