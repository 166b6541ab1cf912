//! [`HeldBody`]: the body of a response whose request may hold locks.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::Response;
use http_body::{Body, Frame, SizeHint};
use tairlock::Error;

use crate::{body::LockBody, held_locks::HeldLocks, held_stream::HeldStream};

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The body of a service, which keeps the locks of its request if it is a stream.
///
/// Its error is that of the service's body, or [`Error::Lost`] if it was ended with its lock.
pub struct HeldBody<B>(Source<B>);

enum Source<B> {
    Free(Pin<Box<B>>),
    Held(HeldStream<B>),
    /// The body has failed before its response was passed on.
    Failed(Option<BoxError>),
}

impl<B> HeldBody<B> {
    /// Returns `body` without locks.
    pub(crate) fn free(body: B) -> LockBody<Self> {
        LockBody::passthrough(Self(Source::Free(Box::pin(body))))
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> HeldBody<B> {
    /// Releases `locks` now if the response's body is complete, and otherwise when it has ended.
    ///
    /// # Errors
    /// [`Error::Lost`] if a lease has ended before the response.
    pub(crate) async fn hold(
        response: Response<B>,
        locks: HeldLocks,
        ends_on_loss: bool,
    ) -> Result<Response<LockBody<Self>>, Error> {
        if locks.is_empty() {
            return Ok(response.map(Self::free));
        }
        locks.loss().map_or(Ok(()), Err)?;
        let (head, body) = response.into_parts();
        let mut body = Box::pin(body);
        let length = if body.is_end_stream() { Some(0) } else { body.size_hint().exact() };
        // A length does not make a body complete, because a stream can announce one too.
        let mut first = Ok(Bytes::new());
        if length.is_some_and(|length| length > 0) {
            first = poll_fn(|cx| Poll::Ready(ready_data(body.as_mut(), cx))).await;
        }
        let (prefix, source) = match first {
            Err(error) => (None, Source::Failed(Some(error))),
            Ok(data) if length.is_some_and(|length| data.len() as u64 >= length) => {
                locks.release().await?;
                (Some(data), Source::Free(body))
            }
            Ok(data) => {
                let (stream, watchdog) = HeldStream::new(body, locks, ends_on_loss);
                tokio::spawn(watchdog);
                (Some(data), Source::Held(stream))
            }
        };
        Ok(Response::from_parts(head, LockBody::new(prefix, Some(Box::pin(Self(source))))))
    }
}

/// Takes the data that `body` has without a wait.
fn ready_data<B>(body: Pin<&mut B>, cx: &mut Context<'_>) -> Result<Bytes, BoxError>
where
    B: Body<Data = Bytes, Error: Into<BoxError>>,
{
    let Poll::Ready(Some(frame)) = body.poll_frame(cx) else { return Ok(Bytes::new()) };
    Ok(frame.map_err(Into::into)?.into_data().unwrap_or_default())
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>>> Body for HeldBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let next =
            |body: Pin<&mut B>, cx: &mut Context<'_>| body.poll_frame(cx).map_err(Into::into);
        match &mut self.0 {
            Source::Free(body) => next(body.as_mut(), cx),
            Source::Held(stream) => stream.poll_next(cx, next),
            Source::Failed(error) => Poll::Ready(error.take().map(Err)),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, Source::Free(body) if body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Free(body) => body.size_hint(),
            Source::Held(stream) => stream.inspect(B::size_hint).unwrap_or_default(),
            Source::Failed(_) => SizeHint::new(),
        }
    }
}

impl<B> fmt::Debug for HeldBody<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldBody").finish_non_exhaustive()
    }
}
