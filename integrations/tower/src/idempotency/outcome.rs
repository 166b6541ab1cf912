//! [`RequestOutcome`]: what a response says about the work of its request.

use http::{HeaderMap, header::RETRY_AFTER, response::Parts};

use crate::problem::Problem;

/// The outcome of an idempotent request, as its response states it. It decides what repetitions get.
///
/// A handler can state it in the response's extensions, which takes precedence over every rule:
///
/// ```
/// use http::{Response, StatusCode};
/// use tairlock_tower::RequestOutcome;
///
/// let mut response = Response::new("the printer is out of paper");
/// *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
/// response.extensions_mut().insert(RequestOutcome::NotExecuted); // nothing was done: send it again
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestOutcome {
    /// The work was done. The response is recorded, and sent to every repetition.
    Completed,
    /// The work was not begun. The record is removed, and the next request with the key is executed.
    NotExecuted,
    /// The work was done, or not, or in part. Repetitions are handled as
    /// [`OnIncomplete`](super::OnIncomplete) says.
    Unknown,
}

impl RequestOutcome {
    /// Returns the outcome that a response states. The first rule that fits decides:
    ///
    /// 1. The [`RequestOutcome`] in its extensions. A rejection from before the handler began has `NotExecuted` there.
    /// 2. `Unknown` for any other [`Rejection`](crate::Rejection) or [`Problem`] in its extensions: the handler may have met the error
    ///    after a side effect. Only one with the status 400 or 422 is `Completed`.
    /// 3. The `grpc-status` in its headers: `NotExecuted` for 5, 7, 10, 12 and 16; `Completed` for 0, 3, 6, 9 and 11;
    ///    otherwise `Unknown`.
    /// 4. `NotExecuted` for statuses of requests that were refused: 401, 403 to 407, 409, 411 to 415, 417, 421,
    ///    425, 426, 428, 429 and 431; and for 408 and 5xx with `Retry-After`, which invites the client to repeat it.
    /// 5. `Unknown` for 423, a lock that the handler met on its way, and for any other 408 and 5xx: a time limit, a
    ///    panic, or an error in the middle of the work.
    /// 6. `Completed`.
    ///
    /// The layer turns a `NotExecuted` of the rules 3 and 4 into `Unknown` if it has seen a write
    /// of a value commit, or that work may be done, by [the rules of `once`](tairlock::OnceAttempt::is_unknown).
    #[must_use]
    pub fn from_response(response: &Parts) -> Self {
        let Parts { status, headers, extensions, .. } = response;
        if let Some(&stated) = extensions.get() {
            return stated;
        }
        if let Some(problem) = Problem::of_response(response) {
            return Self::from_status(problem.status.as_u16(), false).after_work_began();
        }
        Self::from_grpc_status(headers).unwrap_or_else(|| {
            Self::from_status(status.as_u16(), headers.contains_key(RETRY_AFTER))
        })
    }

    /// Whether `response` is a 5xx of the handler itself, which states no outcome.
    pub(super) fn is_own_server_error(response: &Parts) -> bool {
        response.status.is_server_error()
            && response.extensions.get::<Self>().is_none()
            && Problem::of_response(response).is_none()
    }

    /// Whether the trailers of a completed response say that its work broke off.
    pub(super) fn is_broken_off(response: &Parts, trailers: &HeaderMap) -> bool {
        response.extensions.get::<Self>().is_none()
            && Self::from_grpc_status(trailers).is_some_and(|outcome| outcome != Self::Completed)
    }

    const fn after_work_began(self) -> Self {
        match self {
            Self::NotExecuted => Self::Unknown,
            other => other,
        }
    }

    const fn from_status(status: u16, invites_retry: bool) -> Self {
        match status {
            401 | 403..=407 | 409 | 411..=415 | 417 | 421 | 425 | 426 | 428 | 429 | 431 => {
                Self::NotExecuted
            }
            408 | 500.. if invites_retry => Self::NotExecuted,
            408 | 423 | 500.. => Self::Unknown,
            _ => Self::Completed,
        }
    }

    /// gRPC sends its errors with the HTTP status 200.
    fn from_grpc_status(fields: &HeaderMap) -> Option<Self> {
        Some(match fields.get("grpc-status")?.as_bytes() {
            // OK, INVALID_ARGUMENT, ALREADY_EXISTS, FAILED_PRECONDITION, OUT_OF_RANGE.
            b"0" | b"3" | b"6" | b"9" | b"11" => Self::Completed,
            // NOT_FOUND, PERMISSION_DENIED, ABORTED, UNIMPLEMENTED, UNAUTHENTICATED.
            b"5" | b"7" | b"10" | b"12" | b"16" => Self::NotExecuted,
            // Among them RESOURCE_EXHAUSTED, which a server also sends for a response that is too large.
            _ => Self::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use http::Response;
    use tairlock::{Error, Key, LossReason};

    use super::{RequestOutcome::*, *};
    use crate::Rejection;

    fn outcome(status: u16, change: impl FnOnce(&mut Parts)) -> RequestOutcome {
        let mut parts = Response::builder().status(status).body(()).unwrap().into_parts().0;
        change(&mut parts);
        RequestOutcome::from_response(&parts)
    }

    #[test]
    fn status_states_the_outcome() {
        for (statuses, expected) in [
            (&[200, 201, 303, 400, 402, 410, 422][..], Completed),
            (&[401, 403, 404, 405, 409, 411, 412, 413, 414, 415, 425, 426, 429, 431], NotExecuted),
            (&[408, 423, 500, 502, 503, 504], Unknown),
        ] {
            for &status in statuses {
                assert_eq!(outcome(status, |_| {}), expected, "{status}");
            }
        }
        let retry_after = |parts: &mut Parts| _ = parts.headers.insert(RETRY_AFTER, 1.into());
        assert_eq!(outcome(503, retry_after), NotExecuted);
        assert_eq!(outcome(200, retry_after), Completed);
    }

    #[test]
    fn extension_takes_precedence_over_status() {
        assert_eq!(outcome(500, |parts| _ = parts.extensions.insert(NotExecuted)), NotExecuted);
        let key = Key::new("k").unwrap();
        let lost = Error::Lost { key: key.clone(), reason: LossReason::Expired, cause: None };
        let busy = Error::Busy { key, kind: tairlock::LockKind::Exclusive };
        for error in [lost, busy, Error::Closed] {
            let problem = Problem::from_error(&error).response().into_parts().0;
            assert_eq!(RequestOutcome::from_response(&problem), Unknown);
            // The application's own response to every rejection.
            let rejection = Rejection::Lock(error);
            assert_eq!(outcome(418, |parts| _ = parts.extensions.insert(rejection)), Unknown);
        }
    }
}
