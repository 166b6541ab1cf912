//! [`HeldStream`]: a response body that keeps the locks of its request, and ends with them.

use std::{
    fmt,
    future::poll_fn,
    mem,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker, ready},
};

use tairlock::{__private::DropCause, Error};

use crate::held_locks::HeldLocks;

/// A streamed body under the locks of its request.
pub struct HeldStream<B>(Arc<Mutex<Shared<B>>>);

struct Shared<B> {
    phase: Phase<B>,
    ends_on_loss: bool,
    /// The server's task, while the body is at work on its next chunk.
    reader: Option<Waker>,
    watchdog: Option<Waker>,
}

enum Phase<B> {
    // In this order: the body is dropped before the locks.
    Flowing {
        body: Pin<Box<B>>,
        locks: HeldLocks,
    },
    /// The reader learns of the end only when the locks are free, or that the body is incomplete.
    Ending(Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>),
    Ended,
}

impl<B> HeldStream<B> {
    /// Returns the stream and its watchdog, which the caller must spawn.
    ///
    /// The stream cannot watch itself, because a server stops polling it when its client stops reading.
    pub fn new(
        body: Pin<Box<B>>,
        mut locks: HeldLocks,
        ends_on_loss: bool,
    ) -> (Self, impl Future<Output = ()>) {
        locks.on_progress();
        let stream = Self(Arc::new(Mutex::new(Shared {
            phase: Phase::Flowing { body, locks },
            ends_on_loss,
            reader: None,
            watchdog: None,
        })));
        let watched = Arc::downgrade(&stream.0);
        let watchdog = poll_fn(move |cx| match watched.upgrade() {
            Some(shared) => Self(shared).shared().watch(cx),
            None => Poll::Ready(()),
        });
        (stream, watchdog)
    }

    fn shared(&self) -> MutexGuard<'_, Shared<B>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what `read` says of the body; `None` once the body is gone.
    pub fn inspect<T>(&self, read: impl FnOnce(&B) -> T) -> Option<T> {
        if let Phase::Flowing { body, .. } = &self.shared().phase { Some(read(body)) } else { None }
    }

    /// Polls the body by `next`. A body that was cut off ends with [`Error::Lost`].
    pub fn poll_next<T, E: From<Error>>(
        &self,
        cx: &mut Context<'_>,
        next: impl FnOnce(Pin<&mut B>, &mut Context<'_>) -> Poll<Option<Result<T, E>>>,
    ) -> Poll<Option<Result<T, E>>> {
        let shared = &mut *self.shared();
        if let Phase::Flowing { body, locks } = &mut shared.phase {
            let _scope = locks.enter();
            if let Some(error) = locks.loss().filter(|_| shared.ends_on_loss) {
                shared.cut_off(error);
            } else {
                shared.reader = Some(cx.waker().clone());
                if let Some(item) = ready!(next(body.as_mut(), cx)) {
                    shared.reader = None;
                    locks.on_progress();
                    return Poll::Ready(Some(item));
                }
                let locks = mem::take(locks);
                // The body is whole, so a loss that only the release finds cannot fail it.
                shared.phase = Phase::Ending(Box::pin(async { locks.release().await.or(Ok(())) }));
            }
        }
        let Phase::Ending(end) = &mut shared.phase else { return Poll::Ready(None) };
        let end = ready!(end.as_mut().poll(cx));
        shared.phase = Phase::Ended;
        Poll::Ready(end.err().map(|error| Err(error.into())))
    }
}

impl<B> Shared<B> {
    fn watch(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Phase::Flowing { locks, .. } = &mut self.phase else { return Poll::Ready(()) };
        let Some(error) = locks.reason_to_end(self.ends_on_loss, cx) else {
            self.watchdog = Some(cx.waker().clone());
            return Poll::Pending;
        };
        self.cut_off(error);
        self.reader.take().into_iter().for_each(Waker::wake);
        Poll::Ready(())
    }

    fn cut_off(&mut self, error: Error) {
        DropCause::LostLease.during(|| self.phase = Phase::Ending(Box::pin(async { Err(error) })));
    }
}

impl<B> Drop for Shared<B> {
    fn drop(&mut self) {
        // The client has hung up while the body awaits a write, which may still land.
        if let (Phase::Flowing { locks, .. }, Some(_)) = (&self.phase, &self.reader) {
            locks.linger();
        }
        self.watchdog.take().into_iter().for_each(Waker::wake);
    }
}

impl<B> fmt::Debug for HeldStream<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldStream").finish_non_exhaustive()
    }
}
