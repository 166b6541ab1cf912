//! The return value of a function under `#[distributed_lock]` whose body did not run, or whose lease was lost.
//!
//! Each function has one policy, which follows from its return type and its options.

use crate::{
    Error,
    lease::effects::Phase,
    macro_support::output::{FromLockError, SkipOrError, SkipValue},
    scope::{
        effects::{advance, report_fallback, with_unknown_outcome},
        reentrancy::HeldScope,
    },
    telemetry,
};

/// The return values of a function whose lock was not acquired or was lost.
#[derive(Clone, Copy, Debug)]
pub struct FailurePolicy<T, O> {
    on_error: O,
    skipped: Option<fn() -> T>,
    on_lease_lost: Option<fn(T, Error) -> T>,
    cancels_body: bool,
    lingers: bool,
    is_under_once: bool,
    /// Whether only releases follow the body, before `#[run_once]` gets the result.
    ends_run: bool,
}

/// Returns the lock's error as the function's result.
///
/// Only this function requires `FromLockError`, so that the compiler reports a missing implementation once.
#[must_use]
pub fn outcome<T: FromLockError>() -> FailurePolicy<T, fn(Error) -> T> {
    FailurePolicy {
        on_error: T::from_not_acquired,
        skipped: None,
        on_lease_lost: Some(T::with_lease_lost),
        cancels_body: true,
        lingers: false,
        is_under_once: false,
        ends_run: false,
    }
}

/// Returns the result of `on_error` for every error.
pub const fn or_else<T, O: FnOnce(Error) -> T>(on_error: O) -> FailurePolicy<T, O> {
    FailurePolicy {
        on_error,
        skipped: None,
        on_lease_lost: None,
        cancels_body: true,
        lingers: false,
        is_under_once: false,
        ends_run: false,
    }
}

/// Returns the skip value if the lock is busy. Otherwise returns the error.
#[must_use]
pub fn skip<T: SkipOrError>() -> FailurePolicy<T, fn(Error) -> T> {
    FailurePolicy { skipped: Some(T::skipped), ..outcome() }
}

/// Returns the skip value if the lock is busy. Otherwise returns the result of `on_error`.
pub fn skip_or_else<T: SkipValue, O: FnOnce(Error) -> T>(on_error: O) -> FailurePolicy<T, O> {
    FailurePolicy {
        on_error,
        skipped: Some(T::skipped),
        on_lease_lost: None,
        cancels_body: true,
        lingers: false,
        is_under_once: false,
        ends_run: false,
    }
}

impl<T, O: FnOnce(Error) -> T> FailurePolicy<T, O> {
    /// Lets a body whose lease is lost run to its end.
    #[must_use]
    pub fn finish(mut self) -> Self {
        self.cancels_body = false;
        self
    }

    /// Leaves an exclusive lock busy for a moment if the body is dropped at an await.
    #[must_use]
    pub fn linger(self) -> Self {
        Self { lingers: true, ..self }
    }

    /// Returns whether [`linger`](Self::linger) was called.
    pub const fn lingers(&self) -> bool {
        self.lingers
    }

    /// Declares that `#[run_once]` is above this attribute, and must store no result that the body has not returned.
    #[must_use]
    pub fn under_once(mut self) -> Self {
        // An update around the lock makes a policy for each attempt, and only the last attempt counts.
        report_fallback(false);
        advance(Phase::Direct, Phase::Waiting);
        self.is_under_once = true;
        self
    }

    /// As [`under_once`](Self::under_once), if no update lies between the two attributes.
    #[must_use]
    pub fn ending_once(self) -> Self {
        Self { ends_run: true, ..self.under_once() }
    }

    /// Takes the scope in which the body is about to run.
    pub fn on_enter(&self, scope: &HeldScope) {
        if self.is_under_once {
            scope.mark_under_once();
        }
    }

    /// Takes the end of the body. Returns whether `#[run_once]` may keep its result, even if the call is dropped during the release.
    ///
    /// `is_held` returns whether the lock is still held. A release without a reply proves no more than that.
    pub fn on_body_end(&self, is_held: impl FnOnce() -> bool) -> bool {
        self.ends_run && is_held() && advance(Phase::Working, Phase::Releasing).is_some()
    }

    /// Returns whether `#[run_once]` was dropped during the release, and asks for the result at once.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        advance(Phase::Cancelled, Phase::Cancelled) == Some(Phase::Cancelled)
    }

    /// Returns whether a body whose lease is lost is dropped at its next await.
    pub const fn cancels_body(&self) -> bool {
        self.cancels_body
    }

    /// Returns the value of a call whose body did not run, or did not run to its end.
    pub fn not_acquired(self, error: Error) -> T {
        if self.is_under_once {
            report_fallback(true);
        }
        match self.skipped {
            Some(skipped) if error.is_busy() => {
                telemetry::log_skipped(&error);
                skipped()
            }
            _ if error.is_lost() => (self.on_error)(with_unknown_outcome(error)),
            _ => (self.on_error)(error),
        }
    }

    /// Returns the value of a call whose body ran to its end although the lease was lost.
    pub fn lease_lost(self, output: T, error: Error) -> T {
        if self.is_under_once {
            report_fallback(true);
        }
        let error = with_unknown_outcome(error);
        match self.on_lease_lost {
            Some(on_lease_lost) => on_lease_lost(output, error),
            None => (self.on_error)(error),
        }
    }
}
