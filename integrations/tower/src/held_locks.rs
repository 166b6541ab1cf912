//! [`HeldLocks`]: the locks of a request, and the rules that end its work.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Response;
use tairlock::{
    __private::{HeldScope, WatchedGuard, release_checked, stall_limit, with_usual_wait},
    Error, Lock, LockGuard,
};

use crate::Rejection;

/// A lock of a request. It is released when the last of its clones ends.
#[derive(Clone, Debug)]
pub(crate) struct SharedGuard {
    pub(crate) guard: Arc<LockGuard>,
    stall_limit: Option<Duration>,
}

impl SharedGuard {
    pub(crate) async fn acquire(lock: &Lock) -> Result<Self, Error> {
        let guard = Box::pin(async { with_usual_wait(lock.clone()).acquire().await }).await?;
        Ok(Self { guard: Arc::new(guard), stall_limit: stall_limit(lock) })
    }
}

/// The locks of a request, in the order of their acquisition.
#[derive(Debug, Default)]
pub struct HeldLocks(Vec<WatchedGuard>);

impl HeldLocks {
    pub(crate) fn of(lock: SharedGuard) -> Self {
        let mut locks = Self::default();
        locks.push(lock);
        locks
    }

    pub(crate) fn push(&mut self, lock: SharedGuard) {
        self.0.push(WatchedGuard::new(lock.guard, lock.stall_limit));
    }

    pub(crate) fn remove(&mut self, lock: &SharedGuard) {
        self.0.retain(|watched| !Arc::ptr_eq(watched.guard(), &lock.guard));
    }

    /// Returns whether the request holds no lock.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the scope in which a nested acquire of these locks does not wait for itself.
    pub(crate) fn enter(&self) -> HeldScope {
        WatchedGuard::enter(&self.0)
    }

    /// Returns the error of a lease that has ended, if there is one.
    #[must_use]
    pub fn loss(&self) -> Option<Error> {
        self.0.iter().find_map(WatchedGuard::loss)
    }

    /// Returns the reason to drop the work now, or wakes the task when there is one.
    pub(crate) fn reason_to_end(
        &mut self,
        ends_on_loss: bool,
        cx: &mut Context<'_>,
    ) -> Option<Error> {
        let error = self.0.iter_mut().find_map(|watched| {
            if ends_on_loss && let Poll::Ready(error) = watched.poll_lost(cx) {
                return Some(error);
            }
            if let Poll::Ready(error) = watched.poll_stalled(cx) { Some(error) } else { None }
        })?;
        self.linger();
        Some(error)
    }

    /// Lets a drop leave the exclusive locks busy for a moment, so that a last write can land.
    pub(crate) fn linger(&self) {
        self.0.iter().for_each(WatchedGuard::linger);
    }

    /// Takes the `status` of the response; `None` after an error. A time limit inside the layer
    /// answers like this after it has dropped the handler, whose last write may be under way.
    pub fn on_answer(&self, status: Option<u16>) {
        if matches!(status, None | Some(408 | 503 | 504)) {
            self.linger();
        }
    }

    /// As [`on_answer`](Self::on_answer). A rejection of the library has dropped nothing.
    pub(crate) fn on_response<B, E>(&self, response: &Result<Response<B>, E>) {
        match response {
            Ok(response) if response.extensions().get::<Rejection>().is_some() => {}
            response => self.on_answer(response.as_ref().ok().map(|it| it.status().as_u16())),
        }
    }

    pub(crate) fn on_progress(&mut self) {
        self.0.iter_mut().for_each(WatchedGuard::on_progress);
    }

    /// Releases the locks, and waits until they are free. A lock that other work still has, such as
    /// a blocking task or an idempotent request behind a timeout, is left to that work.
    ///
    /// # Errors
    /// [`Error::Lost`] if a lease had ended before.
    pub async fn release(mut self) -> Result<(), Error> {
        while let Some(watched) = self.0.pop() {
            let loss = watched.loss();
            let guard = Arc::clone(watched.guard());
            drop(watched);
            match Arc::into_inner(guard) {
                Some(guard) => release_checked(guard).await?,
                None => loss.map_or(Ok(()), Err)?,
            }
        }
        Ok(())
    }
}
