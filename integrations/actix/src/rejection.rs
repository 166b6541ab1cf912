//! [`LockRejection`]: a rejection as actix's response.

use std::fmt;

use actix_web::{HttpResponse, ResponseError, http::StatusCode};
use tairlock::{Error, IsConflict, Key};
use tairlock_tower::{Rejection, RejectionHandler, RequestOutcome};

/// An error of tairlock as an HTTP response, such as 423 for a busy lock. Handlers can return it,
/// and it is also the error of [`Locked`](crate::Locked).
///
/// ```
/// # use actix_web::{post, web};
/// use tairlock::distributed_lock;
/// use tairlock_actix::LockRejection;
///
/// #[post("/orders/{id}/settle")]
/// #[distributed_lock(key = "lock:order:{id}")]
/// async fn settle(id: web::Path<u64>) -> Result<String, LockRejection> {
///     Ok(format!("order {id} is settled"))
/// }
/// ```
///
/// A handler with `on_cancel = finish` cannot return `HttpResponse` or `actix_web::Error`, because
/// they are not `Send`. [The crate's page](crate) shows an inner function for such a handler.
///
/// The response is JSON with the fields `type`, `title` and `status`. The part of `type` after `#`
/// is the kind of the problem. These are the usual kinds:
///
/// | Kind | Status | Cause |
/// |---|---|---|
/// | `busy`, `timed-out` | 423 | Another caller holds the lock. |
/// | `unavailable`, `closed` | 503 | The lock server is down, or this process is shutting down. |
/// | `not-replicated` | 503 | Too few replicas have confirmed the lock. |
/// | `lost` | 503 | The lock was lost during the work, so part of the work may be done. |
/// | `maybe-committed` | 503 | A write or a job may have taken effect. |
/// | `misconfigured` | 500 | A password, a permission or an option is wrong. |
///
/// A retry may repeat work after `lost` and `maybe-committed`, so these two have no `Retry-After`.
#[derive(Clone, Debug)]
pub struct LockRejection(pub(crate) tairlock_tower::LockRejection);

impl LockRejection {
    /// Responds to `rejection` by `handler`.
    #[must_use]
    pub const fn new(rejection: Rejection, handler: RejectionHandler) -> Self {
        Self(tairlock_tower::LockRejection::new(rejection, handler))
    }

    /// States that nothing of the request was done, so that a repetition with its `Idempotency-Key` is executed.
    ///
    /// Without this, a request whose handler returns the rejection has an unknown outcome.
    #[must_use]
    pub fn not_executed(self) -> Self {
        Self(self.0.not_executed())
    }

    /// The reason why the request was rejected.
    #[must_use]
    pub const fn rejection(&self) -> &Rejection {
        self.0.rejection()
    }
}

impl ResponseError for LockRejection {
    fn status_code(&self) -> StatusCode {
        actix_status(self.0.response().status().as_u16())
    }

    fn error_response(&self) -> HttpResponse {
        let (parts, body) = self.0.response().into_parts();
        let mut response = HttpResponse::build(actix_status(parts.status.as_u16()));
        for (name, value) in &parts.headers {
            response.append_header((name.as_str(), value.as_bytes()));
        }
        // In the response, so that they also reach the idempotency middleware from an error type that wraps this one.
        response.extensions_mut().insert(self.rejection().clone());
        if let Some(&outcome) = parts.extensions.get::<RequestOutcome>() {
            response.extensions_mut().insert(outcome);
        }
        response.body(body)
    }
}

/// Converts a status of http 1 to one of http 0.2, which actix uses.
pub(crate) fn actix_status(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

impl From<Rejection> for LockRejection {
    fn from(rejection: Rejection) -> Self {
        Self(rejection.into())
    }
}

impl From<Error> for LockRejection {
    fn from(error: Error) -> Self {
        Self(error.into())
    }
}

impl IsConflict for LockRejection {
    fn is_conflict(&self) -> bool {
        self.0.is_conflict()
    }

    fn key(&self) -> Option<&Key> {
        self.0.key()
    }
}

impl fmt::Display for LockRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for LockRejection {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}
