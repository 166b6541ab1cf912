//! [`RejectionHandler`] and [`LockRejection`]: how a [`Rejection`] becomes a response, and when it is logged.

use std::{fmt, hash::Hash, mem::discriminant, sync::Arc};

use bytes::Bytes;
use http::{Response, StatusCode};
use tairlock::{
    __private::log_failed_request, BackendError, BackendErrorKind, ConfigError, Error, IsConflict,
    Key,
};

use crate::{problem::Problem, rejection::Rejection};

type MapFn = dyn Fn(&Rejection) -> Response<Bytes> + Send + Sync;

/// Maps rejections to responses: to a [`Problem`] by default, or by the application's own function.
///
/// ```
/// use bytes::Bytes;
/// use http::Response;
/// use tairlock_tower::{Problem, Rejection, RejectionHandler};
///
/// let handler = RejectionHandler::new(|rejection| {
///     let problem = Problem::from_rejection(rejection);
///     let text = Bytes::from(format!("sorry: {}", problem.kind));
///     Response::builder().status(problem.status).body(text).unwrap()
/// });
/// let rejection = Rejection::Lock(tairlock::Error::Closed);
/// assert_eq!(handler.respond(&rejection).body(), "sorry: closed");
/// ```
#[derive(Clone, Default)]
pub struct RejectionHandler(Option<Arc<MapFn>>);

impl RejectionHandler {
    /// Responds with what `map` returns.
    pub fn new(map: impl Fn(&Rejection) -> Response<Bytes> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(map)))
    }

    /// Returns the response to `rejection`.
    #[must_use]
    pub fn respond(&self, rejection: &Rejection) -> Response<Bytes> {
        match &self.0 {
            Some(map) => map(rejection),
            None => Problem::from_rejection(rejection).response(),
        }
    }
}

impl fmt::Debug for RejectionHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RejectionHandler").field("is_custom", &self.0.is_some()).finish()
    }
}

/// A [`Rejection`] together with the [`RejectionHandler`] that turns it into a response.
///
/// A handler can return it as its error type: `?` and the attributes convert a [`tairlock::Error`] into
/// it. An idempotent request that ends with it has an unknown outcome, because the handler may have done part of its work.
/// [`not_executed`](Self::not_executed) says otherwise.
#[derive(Clone, Debug)]
pub struct LockRejection {
    rejection: Rejection,
    handler: RejectionHandler,
    is_not_executed: bool,
    /// The name of the lock in the log. An error that a handler returns has none.
    name: Option<&'static str>,
}

impl LockRejection {
    /// Responds to `rejection` by `handler`.
    #[must_use]
    pub const fn new(rejection: Rejection, handler: RejectionHandler) -> Self {
        Self { rejection, handler, is_not_executed: false, name: None }
    }

    /// States that nothing of the request was done, so that a repetition with its `Idempotency-Key` is executed.
    #[must_use]
    pub const fn not_executed(mut self) -> Self {
        self.is_not_executed = true;
        self
    }

    /// Sets the name under which a server error is logged.
    pub(crate) const fn named(mut self, name: &'static str) -> Self {
        self.name = Some(name);
        self
    }

    /// The reason why the request was rejected.
    #[must_use]
    pub const fn rejection(&self) -> &Rejection {
        &self.rejection
    }

    /// Returns the response. The [`Rejection`] is among its extensions, so that a layer can log it.
    ///
    /// If its [`Problem`] has the status 500, the cause is logged, once for each lock's name and
    /// kind of error.
    #[must_use]
    pub fn response(&self) -> Response<Bytes> {
        log_server_error(self.name, &self.rejection);
        let mut response = self.handler.respond(&self.rejection);
        response.extensions_mut().insert(self.rejection.clone());
        if self.is_not_executed {
            #[cfg(feature = "idempotency")]
            response.extensions_mut().get_or_insert(crate::RequestOutcome::NotExecuted);
        }
        response
    }
}

impl From<Rejection> for LockRejection {
    fn from(rejection: Rejection) -> Self {
        Self::new(rejection, RejectionHandler::default())
    }
}

impl From<Error> for LockRejection {
    fn from(error: Error) -> Self {
        Rejection::Lock(error).into()
    }
}

impl IsConflict for LockRejection {
    fn is_conflict(&self) -> bool {
        matches!(&self.rejection, Rejection::Lock(error) if error.is_conflict())
    }

    fn key(&self) -> Option<&Key> {
        if let Rejection::Lock(error) = &self.rejection { error.key() } else { None }
    }
}

impl fmt::Display for LockRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rejection.fmt(f)
    }
}

impl std::error::Error for LockRejection {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.rejection.source()
    }
}

/// Logs the cause of `rejection` if it needs a person, once for each `name` and kind of error.
/// That is a status of 500 or a full server, which no code of the application may ever see.
pub(crate) fn log_server_error(name: Option<&'static str>, rejection: &Rejection) {
    let is_full = matches!(rejection, Rejection::Lock(error)
        if error.backend_error().is_some_and(|it| it.kind() == BackendErrorKind::OutOfMemory));
    if is_full || Problem::from_rejection(rejection).status == StatusCode::INTERNAL_SERVER_ERROR {
        log_failed_request(name, kind(rejection), || cause(rejection));
    }
}

/// Returns the variants of a rejection without their data, so that the number of kinds is finite.
fn kind(rejection: &Rejection) -> impl Hash {
    let error = if let Rejection::Lock(error) = rejection { Some(error) } else { None };
    let config = if let Some(Error::Config(config)) = error { Some(config) } else { None };
    let backend = error.and_then(Error::backend_error).map(BackendError::kind);
    (discriminant(rejection), error.map(discriminant), config.map(discriminant), backend)
}

/// Returns the text of a rejection without its key, which an HTTP client may have chosen.
fn cause(rejection: &Rejection) -> String {
    let Rejection::Lock(error) = rejection else { return rejection.to_string() };
    let key = match error {
        // The codec's message may quote the value.
        Error::Decode { codec, .. } => return format!("a stored value cannot be read as {codec}"),
        Error::Encode { codec, .. } => return format!("a value cannot be written as {codec}"),
        Error::Config(
            ConfigError::WeakerLease { key, .. }
            | ConfigError::DuplicateKey { key }
            | ConfigError::OtherClient { key }
            | ConfigError::ValueOfOtherClient { key, .. }
            | ConfigError::UnfitGuard { key, .. },
        ) => Some(key.clone()),
        _ => error.key().map(ToString::to_string),
    };
    let text = error.to_string();
    let Some(key) = key else { return text };
    // tairlock puts a key between backticks, and a server that denies it between apostrophes.
    text.replace(&format!("`{key}`"), "`…`").replace(&format!("'{key}'"), "'…'")
}

#[cfg(test)]
mod tests {
    use tairlock::{Key, Operation};

    use super::*;

    #[test]
    fn cause_shows_no_key_and_no_value() {
        let key = || Key::new("secret").unwrap();
        let reason = || "invalid type: string \"secret\"".to_owned();
        let denial = "NOPERM User app has no permissions to access the 'secret' key";
        let error = BackendError::new(BackendErrorKind::Permission, denial);
        for (error, expected) in [
            (Error::Backend { key: Some(key()), operation: Operation::Acquire, error }, "NOPERM"),
            (Error::Decode { key: key(), codec: "JSON", reason: reason() }, "read as JSON"),
            (Error::Encode { key: key(), codec: "JSON", reason: reason() }, "written as JSON"),
            (Error::WouldDeadlock { key: key() }, "deadlock"),
            (ConfigError::OtherClient { key: "secret".into() }.into(), "of another client"),
        ] {
            let text = cause(&error.into());
            assert!(text.contains(expected) && !text.contains("secret"), "{text}");
        }
    }
}
