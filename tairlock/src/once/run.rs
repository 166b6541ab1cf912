//! [`Once::run`]: the body between the two records of a run.

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    task::{Context, Poll, Waker},
    time::Duration,
};

use tairlock_core::{
    macro_support::run_once::{OutputShape, RunOutput, RunPolicy},
    scope::reentrancy::enter,
};

use super::{
    Once,
    record::{Run, Start},
};
use crate::{Error, Lock, OnceAttempt, driver::report};

impl<T> Once<T> {
    /// Returns the stored result if there is one. Otherwise runs `body` under the lock, and stores its result.
    ///
    /// After an `Err` of the body, [`on_error`](Self::on_error) decides whether the next caller runs it
    /// again. A lost lease does not stop the body.
    ///
    /// If the server does not take the result within 5 s, the call still returns it, and the client stores it in the background when
    /// the server is back. A result that the codec cannot encode, or that is too large for the server or the link, is
    /// returned too, with a warning in the log. The work is then recorded as done, and later callers get [`Error::Decode`].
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
    ///
    /// # Cancel safety
    /// If the future is dropped before the body starts, the next caller runs the body. If it is dropped after the body has ended, the
    /// outcome is recorded in the background. **In between, the body is cut off, and its outcome is unknown.** In a web handler or under
    /// a timeout, spawn the call, or use `#[run_once]`, whose body finishes.
    pub async fn run<E, F>(&self, body: impl FnOnce(OnceAttempt) -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        report(self.run_under(&self.lock, false, RunOutput::SHAPE, body).await)?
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
        report(
            match self
                .run_under(&self.lock.clone().wait(Duration::ZERO), true, RunOutput::SHAPE, body)
                .await
            {
                Err(error) if error.is_busy() => Ok(Ok(None)),
                ran => ran.map(|output| output.map(Some)),
            },
        )?
    }

    /// As [`run`](Self::run), for the attribute. `policy` has the results of a call whose body does not run.
    #[doc(hidden)]
    pub async fn run_with<O, H: FnOnce(Error) -> O, F: Future<Output = O>>(
        self,
        policy: RunPolicy<O, T, H>,
        body: impl FnOnce(OnceAttempt) -> F,
    ) -> O {
        let (skips, shape) = (policy.skips(), policy.shape());
        let ran = self.run_under(&self.lock, skips, shape, body).await;
        ran.unwrap_or_else(|error| policy.on_error(error))
    }

    /// Returns the body's output or the stored one. The error is the library's.
    async fn run_under<O, F: Future<Output = O>>(
        &self,
        lock: &Lock,
        skips: bool,
        shape: OutputShape<O, T>,
        body: impl FnOnce(OnceAttempt) -> F,
    ) -> Result<O, Error> {
        let mut run = match self.start_under(lock, skips).await? {
            Start::Stored(result) => return Ok((shape.from_stored)(result)),
            Start::Begun(run) => run,
        };
        // No await lies between the body and either record, so a cancellation leaves the outcome unknown only inside the body.
        let attempt = run.attempt();
        let work = pin!(async move { body(attempt).await });
        let mut running = Running { run: &mut run, work, success: shape.success };
        let output = poll_fn(|cx| running.poll(cx)).await;
        // The body has ended, so there is nothing to cancel.
        std::mem::forget(running);
        let success = run.encode((shape.success)(&output));
        run.record(success).await?;
        Ok(output)
    }
}

/// A body that has not ended. Its drop tells the run of the cancellation, before the body itself is dropped.
struct Running<'a, 'c, T, F: Future> {
    run: &'a mut Run<'c, T>,
    work: Pin<&'a mut F>,
    success: fn(&F::Output) -> Option<&T>,
}

impl<T, F: Future> Running<'_, '_, T, F> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<F::Output> {
        let scope = enter([self.run.guard().held()]);
        scope.stop_if_crashed(cx.waker());
        self.work.as_mut().poll(cx)
    }
}

impl<T, F: Future> Drop for Running<'_, '_, T, F> {
    fn drop(&mut self) {
        if self.run.begun.cancel()
            && let Poll::Ready(output) = self.poll(&mut Context::from_waker(Waker::noop()))
        {
            let success = self.run.encode((self.success)(&output));
            self.run.begun.conclude(success);
        }
    }
}
