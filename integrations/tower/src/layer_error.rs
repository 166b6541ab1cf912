//! [`LayerError`]: how a request fails in a layer of this crate.

use http::Response;

use crate::{
    body::LockBody,
    rejection::Rejection,
    rejection_handler::{LockRejection, RejectionHandler},
};

/// The inner service's own error, which is passed on, or a rejection, which becomes a response.
pub(crate) enum LayerError<E> {
    Inner(E),
    /// The inner service was not called.
    NotExecuted(Rejection),
    /// As `NotExecuted`, for the lock with this name, which the layer's options may have set.
    NotAcquired(tairlock::Error, &'static str),
    Rejected(Rejection),
}

impl<E> LayerError<E> {
    /// Turns a rejection into its response. `name` is that of the layer in the log.
    ///
    /// # Errors
    /// The inner service's own error.
    pub(crate) fn into_response<B>(
        self,
        handler: RejectionHandler,
        name: &'static str,
    ) -> Result<Response<LockBody<B>>, E> {
        let reject = |rejection, name| LockRejection::new(rejection, handler).named(name);
        let rejection = match self {
            Self::Inner(error) => return Err(error),
            Self::NotExecuted(rejection) => reject(rejection, name).not_executed(),
            Self::NotAcquired(error, name) => reject(error.into(), name).not_executed(),
            Self::Rejected(rejection) => reject(rejection, name),
        };
        Ok(rejection.response().map(LockBody::full))
    }
}

impl<E, R: Into<Rejection>> From<R> for LayerError<E> {
    fn from(rejection: R) -> Self {
        Self::Rejected(rejection.into())
    }
}
