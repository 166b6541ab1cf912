//! [`LockBody`]: a body that a layer passes on, and that can hold a lock until it has ended.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use tairlock::Error;

use crate::{held_locks::HeldLocks, held_stream::HeldStream};

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The response body of a service under a layer of this crate: the service's own body, or the layer's. Also the body of
/// a request that a layer has read.
///
/// Its error is that of the service's body, or [`Error::Lost`] if a stream was ended with its lock.
pub struct LockBody<B> {
    prefix: Option<Bytes>,
    inner: Option<Pin<Box<B>>>,
    trailers: Option<HeaderMap>,
    /// Takes the place of `inner` if the body holds locks.
    held: Option<HeldStream<B>>,
    error: Option<BoxError>,
}

impl<B> LockBody<B> {
    /// Yields `prefix`, then the frames of `inner`.
    pub(crate) const fn new(prefix: Option<Bytes>, inner: Option<Pin<Box<B>>>) -> Self {
        Self { prefix, inner, trailers: None, held: None, error: None }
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

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> LockBody<B> {
    /// Releases `locks` now if the response's body is complete, and otherwise when it has ended.
    ///
    /// # Errors
    /// [`Error::Lost`] if a lease has ended before the response.
    pub(crate) async fn hold(
        response: Response<B>,
        locks: HeldLocks,
        ends_on_loss: bool,
    ) -> Result<Response<Self>, Error> {
        if locks.is_empty() {
            return Ok(response.map(Self::passthrough));
        }
        locks.loss().map_or(Ok(()), Err)?;
        let (head, body) = response.into_parts();
        let mut inner = Box::pin(body);
        let mut body = Self::new(None, None);
        if poll_fn(|cx| Poll::Ready(body.read_ahead(inner.as_mut(), cx))).await {
            body.inner = Some(inner);
            locks.release().await?;
        } else {
            let (held, watchdog) = HeldStream::new(inner, locks, ends_on_loss);
            body.held = Some(held);
            tokio::spawn(watchdog);
        }
        Ok(Response::from_parts(head, body))
    }

    /// Returns whether `inner` has no data left to produce, after taking a frame that is ready.
    ///
    /// The length alone does not tell, because a stream can announce one too.
    fn read_ahead(&mut self, inner: Pin<&mut B>, cx: &mut Context<'_>) -> bool {
        if inner.is_end_stream() {
            return true;
        }
        let length = match inner.size_hint().exact() {
            None => return false,
            Some(0) => return true,
            Some(length) => length,
        };
        match inner.poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => self.prefix = frame.into_data().ok(),
            Poll::Ready(Some(Err(error))) => self.error = Some(error.into()),
            Poll::Ready(None) | Poll::Pending => {}
        }
        self.prefix.as_ref().is_some_and(|data| data.len() as u64 >= length)
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>>> Body for LockBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(prefix) = self.prefix.take().filter(|prefix| !prefix.is_empty()) {
            return Poll::Ready(Some(Ok(Frame::data(prefix))));
        }
        if let Some(error) = self.error.take() {
            return Poll::Ready(Some(Err(error)));
        }
        if let Some(held) = &self.held {
            return held.poll_next(cx, |body, cx| body.poll_frame(cx).map_err(Into::into));
        }
        let next = match &mut self.inner {
            Some(inner) => std::task::ready!(inner.as_mut().poll_frame(cx).map_err(Into::into)),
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
            && self.held.is_none()
            && self.error.is_none()
            && self.inner.as_ref().is_none_or(|inner| inner.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let prefix = self.prefix.as_ref().map_or(0, |prefix| prefix.len() as u64);
        let inner = match (&self.held, &self.inner) {
            (Some(held), _) => held.inspect(B::size_hint).unwrap_or_default(),
            (None, Some(inner)) => inner.size_hint(),
            (None, None) => SizeHint::with_exact(0),
        };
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
        f.debug_struct("LockBody").field("held", &self.held).finish_non_exhaustive()
    }
}
