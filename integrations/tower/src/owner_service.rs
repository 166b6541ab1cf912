//! [`TairlockService`]: a service whose requests own the locks of their extractors.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use tairlock::{__private::finish_on_cancel, Client};
use tower_service::Service;

use crate::{
    body::LockBody,
    extracted::Extractors,
    held_body::{BoxError, HeldBody},
    lock_owner::LockOwner,
    rejection_handler::LockRejection,
};

/// A service under the `TairlockLayer` of `tairlock-axum`.
#[derive(Clone, Debug)]
pub struct TairlockService<S> {
    inner: S,
    client: Client,
}

impl<S> TairlockService<S> {
    #[doc(hidden)]
    pub const fn new(inner: S, client: Client) -> Self {
        Self { inner, client }
    }
}

impl<S, A, B> Service<Request<A>> for TairlockService<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<LockBody<HeldBody<B>>>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let owner = LockOwner::default();
        request.extensions_mut().insert(Extractors::new(self.client.clone(), owner.clone()));
        let work = self.inner.call(request);
        Box::pin(async move {
            let serve = finish_on_cancel(|begun| async move {
                let response = match owner.run(move || begun.mark(), work).await {
                    Ok((response, locks)) => {
                        locks.on_response(&response);
                        HeldBody::hold(response?, locks, true).await
                    }
                    Err(error) => Err(error),
                };
                Ok(response.unwrap_or_else(|error| {
                    let rejection = LockRejection::new(error.into(), owner.rejection_handler());
                    rejection.response().map(LockBody::full)
                }))
            });
            serve.unless_lost().await
        })
    }
}
