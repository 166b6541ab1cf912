//! [`Once::run`]: the body between the two records of a run.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    time::Duration,
};

use tairlock_core::macro_support::reentrancy::enter;

use super::{Once, Start};
use crate::{Error, Lock, OnceAttempt};

impl<T> Once<T> {
    /// Returns the stored result if there is one. Otherwise runs `body` under the lock, and stores its result.
    ///
    /// An `Err` of the body must mean that nothing was done: the next caller runs the body. Otherwise call
    /// [`OnceAttempt::mark_unknown`]. A lost lease does not stop the body.
    ///
    /// If the server does not take the result within 5 s, the call still returns it, and logs a warning. Later callers may then
    /// find the outcome unknown.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let invoice = client.once::<u32>("invoice:7");
    /// assert_eq!(invoice.run(|_| async { Ok::<_, tairlock::Error>(1) }).await?, 1);
    /// assert_eq!(invoice.run(|_| async { Ok::<_, tairlock::Error>(2) }).await?, 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// - The error of `body`.
    /// - [`Error::OutcomeUnknown`]: an earlier run may have done the work.
    /// - [`Error::TimedOut`] or [`Error::Busy`]: another caller was still at work at the end of the [`wait`](Self::wait).
    /// - [`Error::Lost`]: the lease was lost, before the body or while another run began. The body may have run.
    /// - [`Error::Encode`]: the body has run, and its result cannot be stored. The outcome is unknown to later callers.
    /// - The other errors of [`Lock::acquire`] and of [`Versioned::read`](crate::Versioned::read). The body has not run.
    ///
    /// # Cancel safety
    /// Not cancel safe from the grant of the lock on: later callers find the outcome unknown. Spawn a call that may be dropped,
    /// as in a web handler or under a timeout.
    pub async fn run<E, F>(&self, body: impl FnOnce(OnceAttempt) -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        self.run_under(&self.lock, body).await?
    }

    /// As [`run`](Self::run), without a wait. `Ok(None)` means that another caller has the lock, whose run may yet fail.
    ///
    /// # Errors
    /// As [`run`](Self::run), but never [`Error::Busy`] or [`Error::TimedOut`].
    ///
    /// # Cancel safety
    /// As [`run`](Self::run).
    pub async fn try_run<E, F>(&self, body: impl FnOnce(OnceAttempt) -> F) -> Result<Option<T>, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        match self.run_under(&self.lock.clone().wait(Duration::ZERO), body).await {
            Err(error) if error.is_busy() => Ok(None),
            ran => ran?.map(Some),
        }
    }

    /// As [`run`](Self::run), for the attribute. `skipped` returns the result of a call that finds the lock busy.
    #[doc(hidden)]
    pub async fn run_or_skip<E, F>(
        self,
        skipped: Option<fn() -> Result<T, E>>,
        body: impl FnOnce(OnceAttempt) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        match (self.run_under(&self.lock, body).await, skipped) {
            (Err(error), Some(skipped)) if error.is_busy() => skipped(),
            (ran, _) => ran?,
        }
    }

    /// The outer error is that the body has not run.
    async fn run_under<E, F>(
        &self,
        lock: &Lock,
        body: impl FnOnce(OnceAttempt) -> F,
    ) -> Result<Result<T, E>, Error>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        // Both steps are on the heap: the future of every caller would hold room for them.
        let run = match Box::pin(self.start(lock)).await? {
            Start::Stored(result) => return Ok(Ok(result)),
            Start::Begun(run) => run,
        };
        let attempt = run.attempt();
        let mut work = pin!(async move { body(attempt).await });
        let result = poll_fn(|cx| {
            let _scope = enter([run.guard().held()]);
            work.as_mut().poll(cx)
        })
        .await;
        Ok(Box::pin(run.finish(result)).await)
    }
}
