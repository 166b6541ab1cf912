//! [`Once::run`]: the body between the two records of a run.

use std::time::Duration;

use tairlock_core::{
    macro_support::run_once::{OutputShape, RunOutput, RunPolicy},
    scope::reentrancy::enter,
};

use super::{Once, record::Start};
use crate::{Error, Lock, OnceAttempt, driver::report};

impl<T> Once<T> {
    /// Returns the stored result if there is one. Otherwise runs `body` under the lock, and stores its result.
    ///
    /// After an `Err` of the body, [`on_error`](Self::on_error) decides whether the next caller runs it
    /// again. A lost lease does not stop the body.
    ///
    /// If the server does not take the result within 5 s, the call still returns it, and the client stores it in the background when
    /// the server is back. It gives up a result that is too large for the server or the link.
    /// A result that the codec cannot encode is returned too, with a warning in the log. The work
    /// is then recorded as done, and later callers get [`Error::Decode`].
    ///
    /// [`Once`] has an example.
    ///
    /// # Errors
    /// - The error of `body`.
    /// - [`Error::OutcomeUnknown`]: an earlier run may have done the work.
    /// - [`Error::TimedOut`] or [`Error::Busy`]: another caller was still at work at the end of the [`wait`](Self::wait).
    /// - [`Error::Lost`]: the lease was lost, before the body or while another run began. The body may have run.
    /// - [`Error::FingerprintMismatch`]: the key was used with another [`fingerprint`](Self::fingerprint).
    /// - [`Error::OtherWork`]: the key was used with another [`name`](Self::name).
    /// - [`Error::Config`]: [`keep`](Self::keep) or [`on_error`](Self::on_error) is missing, or a
    ///   value in the key [is empty](crate::ConfigError::EmptyValueInKey). Nothing was sent.
    /// - The other errors of [`Lock::acquire`] and of [`Versioned::read`](crate::Versioned::read). The body has not run.
    pub fn run<E>(&self, body: impl FnOnce(OnceAttempt) -> Result<T, E>) -> Result<T, E>
    where
        E: From<Error>,
    {
        report(self.run_under(&self.lock, false, RunOutput::SHAPE, body))?
    }

    /// As [`run`](Self::run), without a wait. `Ok(None)` means that another caller has the lock, whose run may yet fail.
    ///
    /// # Errors
    /// As [`run`](Self::run), but never [`Error::Busy`] or [`Error::TimedOut`].
    pub fn try_run<E>(&self, body: impl FnOnce(OnceAttempt) -> Result<T, E>) -> Result<Option<T>, E>
    where
        E: From<Error>,
    {
        report(
            match self.run_under(
                &self.lock.clone().wait(Duration::ZERO),
                true,
                RunOutput::SHAPE,
                body,
            ) {
                Err(error) if error.is_busy() => Ok(Ok(None)),
                ran => ran.map(|output| output.map(Some)),
            },
        )?
    }

    /// As [`run`](Self::run), for the attribute. `policy` has the results of a call whose body does not run.
    #[doc(hidden)]
    pub fn run_with<O, H: FnOnce(Error) -> O>(
        self,
        policy: RunPolicy<O, T, H>,
        body: impl FnOnce(OnceAttempt) -> O,
    ) -> O {
        let (skips, shape) = (policy.skips(), policy.shape());
        let ran = self.run_under(&self.lock, skips, shape, body);
        ran.unwrap_or_else(|error| policy.on_error(error))
    }

    /// Returns the body's output or the stored one. The error is the library's.
    fn run_under<O>(
        &self,
        lock: &Lock,
        skips: bool,
        shape: OutputShape<O, T>,
        body: impl FnOnce(OnceAttempt) -> O,
    ) -> Result<O, Error> {
        let run = match self.start_under(lock, skips)? {
            Start::Stored(result) => return Ok((shape.from_stored)(result)),
            Start::Begun(run) => run,
        };
        let scope = enter([run.guard().held()]);
        let output = body(run.attempt());
        drop(scope);
        let success = run.encode((shape.success)(&output));
        run.record(success)?;
        Ok(output)
    }
}
