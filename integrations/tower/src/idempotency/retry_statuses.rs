//! The statuses of [`Idempotency::retry_statuses`]: 503 if a retry is safe, and 422 if it is hopeless.

use std::time::Duration;

use bytes::Bytes;
use http::{
    Response, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER},
    response::Parts,
};
use tairlock::Error;

use super::{
    config::{Idempotency, NAME},
    outcome::RequestOutcome,
};
use crate::{
    problem::Problem,
    rejection::Rejection,
    rejection_handler::{LockRejection, RejectionHandler},
};

/// `Retry-After` for a problem that has none of its own.
const AFTER: Duration = Duration::from_secs(1);

impl Idempotency {
    /// Returns the middleware's own `rejection`. `has_begun` tells that the handler was called.
    #[doc(hidden)]
    #[must_use]
    pub fn reject(&self, rejection: Rejection, has_begun: bool) -> LockRejection {
        let rejection = LockRejection::new(rejection, self.own_rejections(has_begun)).named(NAME);
        if has_begun { rejection } else { rejection.not_executed() }
    }

    /// The mapping of the layer's own rejections to responses. `has_begun` tells that the handler was called.
    #[doc(hidden)]
    #[must_use]
    pub fn own_rejections(&self, has_begun: bool) -> RejectionHandler {
        if !self.config.has_retry_statuses {
            return self.handler().clone();
        }
        let this = self.clone();
        RejectionHandler::new(move |rejection| {
            let (mut head, body) = this.handler().respond(rejection).into_parts();
            let problem = Problem::from_rejection(rejection);
            let may_retry = match rejection {
                // The work was dropped in its middle.
                Rejection::Lock(Error::Lost { .. }) if has_begun => this.config.reruns_at_once(),
                // The retry gets the response of the other execution.
                Rejection::Overtaken { .. } => true,
                _ => is_transient(&problem),
            };
            let restated = restate(&mut head, problem, may_retry, Some(body.len() as u64));
            Response::from_parts(head, restated.unwrap_or(body))
        })
    }

    /// Changes the status of a rejection that the handler has returned. Returns the body that replaces the one of `length`.
    #[doc(hidden)]
    #[must_use]
    pub fn restate_rejection(
        &self,
        response: &mut Parts,
        outcome: RequestOutcome,
        length: Option<u64>,
    ) -> Option<Bytes> {
        let problem = Problem::of_response(response).filter(|_| self.config.has_retry_statuses)?;
        let may_retry = match outcome {
            RequestOutcome::Completed => return None,
            RequestOutcome::NotExecuted => is_transient(&problem),
            // A retry would miss the same value.
            RequestOutcome::Unknown if problem.status == StatusCode::NOT_FOUND => return None,
            RequestOutcome::Unknown => self.config.reruns_at_once(),
        };
        restate(response, problem, may_retry, length)
    }
}

/// Returns whether the retry of a request that has done nothing can succeed.
fn is_transient(problem: &Problem) -> bool {
    problem.retry_after.is_some() || problem.kind == "lost"
}

/// Returns the new body if the old one, of `length`, is the problem's document, which repeats the status.
fn restate(
    head: &mut Parts,
    problem: Problem,
    may_retry: bool,
    length: Option<u64>,
) -> Option<Bytes> {
    let (status, retry_after) = match problem.status.as_u16() {
        // The application has chosen this status itself.
        _ if head.status != problem.status => return None,
        // A fault of the service must stay visible as one.
        500 if problem.kind != "answer-broken" => return None,
        _ if may_retry => (StatusCode::SERVICE_UNAVAILABLE, problem.retry_after.or(Some(AFTER))),
        409 | 423 | 429 | 500.. => (StatusCode::UNPROCESSABLE_ENTITY, None),
        _ => return None,
    };
    let is_document = length == Some(problem.body().len() as u64)
        && head.headers.get(CONTENT_TYPE).is_some_and(|it| it == "application/problem+json");
    head.status = status;
    match retry_after {
        Some(after) => _ = head.headers.entry(RETRY_AFTER).or_insert(after.as_secs().into()),
        None => _ = head.headers.remove(RETRY_AFTER),
    }
    is_document.then(|| {
        head.headers.remove(CONTENT_LENGTH);
        Problem { status, retry_after, ..problem }.body()
    })
}
