//! [`LockBody`]: a body that a layer passes on.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};

/// The response body of a service under a layer of this crate: the service's own body, or the layer's. Also the body of
/// a request that a layer has read.
pub struct LockBody<B> {
    prefix: Option<Bytes>,
    inner: Option<Pin<Box<B>>>,
    trailers: Option<HeaderMap>,
}

impl<B> LockBody<B> {
    /// Yields `prefix`, then the frames of `inner`.
    pub(crate) const fn new(prefix: Option<Bytes>, inner: Option<Pin<Box<B>>>) -> Self {
        Self { prefix, inner, trailers: None }
    }

    pub(crate) const fn full(bytes: Bytes) -> Self {
        Self::new(Some(bytes), None)
    }

    pub(crate) fn passthrough(body: B) -> Self {
        Self::new(None, Some(Box::pin(body)))
    }

    /// Yields `trailers` at the end, if there is no inner body.
    #[cfg(feature = "idempotency")]
    pub(crate) fn with_trailers(self, trailers: Option<HeaderMap>) -> Self {
        Self { trailers: trailers.filter(|trailers| !trailers.is_empty()), ..self }
    }
}

impl<B: Body<Data = Bytes>> Body for LockBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if let Some(prefix) = self.prefix.take().filter(|prefix| !prefix.is_empty()) {
            return Poll::Ready(Some(Ok(Frame::data(prefix))));
        }
        let next = match &mut self.inner {
            Some(inner) => std::task::ready!(inner.as_mut().poll_frame(cx)),
            None => self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))),
        };
        if next.is_none() {
            self.inner = None;
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.prefix.as_ref().is_none_or(Bytes::is_empty)
            && self.trailers.is_none()
            && self.inner.as_ref().is_none_or(|inner| inner.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let prefix = self.prefix.as_ref().map_or(0, |prefix| prefix.len() as u64);
        let inner =
            self.inner.as_ref().map_or_else(|| SizeHint::with_exact(0), |inner| inner.size_hint());
        let mut hint = SizeHint::new();
        hint.set_lower(inner.lower().saturating_add(prefix));
        // HTTP/1 sends no trailers after a body of known length.
        if let Some(upper) = inner.upper().filter(|_| self.trailers.is_none()) {
            hint.set_upper(upper.saturating_add(prefix));
        }
        hint
    }
}

impl<B> fmt::Debug for LockBody<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockBody").finish_non_exhaustive()
    }
}
