//! [`Once::run`]: the body between the two records of a run.

use std::time::Duration;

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
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let invoice = client.once::<u32>("invoice:7");
    /// assert_eq!(invoice.run(|_| Ok::<_, tairlock_sync::Error>(1))?, 1);
    /// assert_eq!(invoice.run(|_| Ok::<_, tairlock_sync::Error>(2))?, 1);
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
    pub fn run<E>(&self, body: impl FnOnce(OnceAttempt) -> Result<T, E>) -> Result<T, E>
    where
        E: From<Error>,
    {
        self.run_under(&self.lock, body)?
    }

    /// As [`run`](Self::run), without a wait. `Ok(None)` means that another caller has the lock, whose run may yet fail.
    ///
    /// # Errors
    /// As [`run`](Self::run), but never [`Error::Busy`] or [`Error::TimedOut`].
    pub fn try_run<E>(&self, body: impl FnOnce(OnceAttempt) -> Result<T, E>) -> Result<Option<T>, E>
    where
        E: From<Error>,
    {
        match self.run_under(&self.lock.clone().wait(Duration::ZERO), body) {
            Err(error) if error.is_busy() => Ok(None),
            ran => ran?.map(Some),
        }
    }

    /// As [`run`](Self::run), for the attribute. `skipped` returns the result of a call that finds the lock busy.
    #[doc(hidden)]
    pub fn run_or_skip<E>(
        self,
        skipped: Option<fn() -> Result<T, E>>,
        body: impl FnOnce(OnceAttempt) -> Result<T, E>,
    ) -> Result<T, E>
    where
        E: From<Error>,
    {
        match (self.run_under(&self.lock, body), skipped) {
            (Err(error), Some(skipped)) if error.is_busy() => skipped(),
            (ran, _) => ran?,
        }
    }

    /// The outer error is that the body has not run.
    fn run_under<E>(
        &self,
        lock: &Lock,
        body: impl FnOnce(OnceAttempt) -> Result<T, E>,
    ) -> Result<Result<T, E>, Error>
    where
        E: From<Error>,
    {
        let run = match self.start(lock)? {
            Start::Stored(result) => return Ok(Ok(result)),
            Start::Begun(run) => run,
        };
        let scope = enter([run.guard().held()]);
        let result = body(run.attempt());
        drop(scope);
        Ok(run.finish(result))
    }
}
