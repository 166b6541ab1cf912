//! [`TairlockMiddleware`]: the middleware that the extractors need.

use std::{
    future::{Ready, ready},
    pin::Pin,
    task::{Context, Poll},
};

use actix_web::{
    Error, HttpMessage as _,
    body::{BodySize, BoxBody, EitherBody, MessageBody},
    dev::{Service, ServiceRequest, ServiceResponse, Transform},
    rt,
};
use bytes::Bytes;
use tairlock::Client;
use tairlock_tower::__private::{Extractors, HeldLocks, HeldStream, LockOwner};

use crate::{finish::finish_on_cancel, rejection::LockRejection};

/// Gives [`Locked`](crate::Locked) and [`Permit`](crate::Permit) their client, and keeps their locks
/// until the request's work has ended.
///
/// Pass it to `wrap` of an application or a scope. A request that takes no lock passes through. Put a
/// timeout outside of this middleware, where it cannot cut off a write.
///
/// If an [`IdempotencyMiddleware`](crate::IdempotencyMiddleware) lies between this one and the
/// handler, the handler runs in that middleware's task. Neither a lost lease nor a stall can end it
/// there.
///
/// The [crate's](crate) page has an example.
#[derive(Clone, Debug)]
#[must_use]
pub struct TairlockMiddleware(Client);

impl TairlockMiddleware {
    /// Creates the middleware whose extractors lock with `client`.
    pub const fn new(client: Client) -> Self {
        Self(client)
    }
}

impl<S, B> Transform<S, ServiceRequest> for TairlockMiddleware
where
    S: Service<ServiceRequest, Response = ServiceResponse<B>, Error = Error, Future: 'static>,
    B: MessageBody + 'static,
{
    type Response = ServiceResponse<EitherBody<B>>;
    type Error = Error;
    type Transform = TairlockService<S>;
    type InitError = ();
    type Future = Ready<Result<TairlockService<S>, ()>>;

    fn new_transform(&self, inner: S) -> Self::Future {
        ready(Ok(TairlockService { inner, client: self.0.clone() }))
    }
}

/// A service under a [`TairlockMiddleware`].
#[derive(Debug)]
pub struct TairlockService<S> {
    inner: S,
    client: Client,
}

impl<S, B> Service<ServiceRequest> for TairlockService<S>
where
    S: Service<ServiceRequest, Response = ServiceResponse<B>, Error = Error, Future: 'static>,
    B: MessageBody + 'static,
{
    type Response = ServiceResponse<EitherBody<B>>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>>>>;

    fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&self, request: ServiceRequest) -> Self::Future {
        let owner = LockOwner::default();
        request.extensions_mut().insert(Extractors::new(self.client.clone(), owner.clone()));
        let work = self.inner.call(request);
        Box::pin(finish_on_cancel(|standby| async move {
            let reject = |error: tairlock::Error| {
                LockRejection::new(error.into(), owner.rejection_handler())
            };
            // After a loss, the request is gone with its work, so there is only an error to return.
            let (response, locks) = owner.run(|| standby.start(), work).await.map_err(reject)?;
            locks.on_answer(response.as_ref().ok().map(|it| it.status().as_u16()));
            let response = response?;
            if locks.is_empty() {
                return Ok(response.map_into_left_body());
            }
            let (request, response) = response.into_parts();
            let (head, body) = response.into_parts();
            let response = match hold(body, locks).await {
                Ok(body) => ServiceResponse::new(request, head.set_body(body)),
                Err(error) => ServiceResponse::from_err(reject(error), request),
            };
            Ok(response.map_into_right_body())
        }))
    }
}

/// Releases `locks` now if `body` is complete, and otherwise when it has ended.
async fn hold<B>(body: B, locks: HeldLocks) -> Result<BoxBody, tairlock::Error>
where
    B: MessageBody + 'static,
{
    locks.loss().map_or(Ok(()), Err)?;
    let size = body.size();
    let complete =
        if size.is_eof() { Ok(body.boxed()) } else { body.try_into_bytes().map(BoxBody::new) };
    match complete {
        Ok(body) => locks.release().await.map(|()| body),
        Err(body) => {
            let (stream, watchdog) = HeldStream::new(Box::pin(body), locks, true);
            rt::spawn(watchdog);
            Ok(BoxBody::new(HeldBody { stream, size }))
        }
    }
}

struct HeldBody<B> {
    stream: HeldStream<B>,
    size: BodySize,
}

impl<B: MessageBody> MessageBody for HeldBody<B> {
    type Error = Box<dyn std::error::Error>;

    fn size(&self) -> BodySize {
        self.size
    }

    fn poll_next(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        self.stream.poll_next(cx, |body, cx| body.poll_next(cx).map_err(Into::into))
    }
}
