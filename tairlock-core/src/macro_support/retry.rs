//! The trait bounds of `#[optimistic_retry]` on a function.
//!
//! The bounds decide which results are failures, how the function returns an error, and how each attempt gets its
//! arguments.

use std::panic::Location;

use super::conflict::FindConflict;
use crate::{
    Error, Key,
    lease::effects::Phase,
    scope::{
        effects::{advance, report_fallback, reported},
        retried::RetriedConflicts,
    },
    telemetry::misuse::log_hidden_conflict,
};

/// A result that can carry the error of an update.
#[diagnostic::on_unimplemented(
    message = "a function under `#[optimistic_retry]` must be able to return an update's error",
    label = "this type cannot carry a `tairlock::Error`",
    note = "return `Result<_, E>` where `E: From<tairlock::Error>` (`Box<dyn Error + Send + Sync>` and \
            `anyhow::Error` are such), or say what to return instead with `or_else = |error| value`",
    note = "in a web handler, return `Result<_, LockRejection>`, with the type of `tairlock_axum` or `tairlock_actix`; for \
            the framework's own `Result`, add `or_else = |error| Err(LockRejection::from(error).into())`"
)]
pub trait FromUpdateError: Sized + IsFailure {
    /// Returns the result for a failed update.
    fn from_error(error: Error) -> Self;
}

#[diagnostic::do_not_recommend]
impl<T, E: From<Error>> FromUpdateError for Result<T, E> {
    fn from_error(error: Error) -> Self {
        Err(error.into())
    }
}

/// A result that shows whether the body failed, in which case nothing is written.
#[diagnostic::on_unimplemented(
    message = "a function under `#[optimistic_retry(key = …)]` returns a `Result`, an `Option` or `()`",
    label = "nothing in this type says whether the value is to be written",
    note = "an `Err` or `None` writes nothing, everything else writes what the body left"
)]
pub trait IsFailure {
    /// Returns whether the body failed.
    fn is_failure(&self) -> bool;
}

#[diagnostic::do_not_recommend]
impl<T, E> IsFailure for Result<T, E> {
    fn is_failure(&self) -> bool {
        self.is_err()
    }
}

#[diagnostic::do_not_recommend]
impl<T> IsFailure for Option<T> {
    fn is_failure(&self) -> bool {
        self.is_none()
    }
}

#[diagnostic::do_not_recommend]
impl IsFailure for () {
    fn is_failure(&self) -> bool {
        false
    }
}

/// The policy of a function: its result for an error, and the failures among its body's results.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy<T, O> {
    on_error: O,
    is_under_once: bool,
    /// Returns `Some` if the body failed or met a conflict, with the key of the conflict if it is known.
    failure_of: fn(&T) -> Option<Option<Key>>,
    /// As in [`FindConflict`].
    may_hide: fn(&T) -> bool,
}

/// Returns the policy of a body that changes a value.
#[must_use]
pub fn update<T: FromUpdateError>() -> RetryPolicy<T, fn(Error) -> T> {
    update_or_else(T::from_error)
}

/// Returns the policy of a body that changes a value, where `on_error` maps an error to the result.
pub fn update_or_else<T: IsFailure, O: FnOnce(Error) -> T>(on_error: O) -> RetryPolicy<T, O> {
    RetryPolicy { on_error, is_under_once: false, failure_of: failure, may_hide: |_| false }
}

/// Returns the policy of a body that reads and writes by itself.
#[must_use]
pub fn repeat<T: FromUpdateError>(conflict: FindConflict<T>) -> RetryPolicy<T, fn(Error) -> T> {
    repeat_or_else(T::from_error, conflict)
}

/// Returns the policy of a body that reads and writes by itself, where `on_error` maps an error to the result.
pub fn repeat_or_else<T, O: FnOnce(Error) -> T>(
    on_error: O,
    FindConflict { find, may_hide }: FindConflict<T>,
) -> RetryPolicy<T, O> {
    RetryPolicy { on_error, is_under_once: false, failure_of: find, may_hide }
}

fn failure<T: IsFailure>(output: &T) -> Option<Option<Key>> {
    output.is_failure().then_some(None)
}

impl<T, O: FnOnce(Error) -> T> RetryPolicy<T, O> {
    /// Declares that `#[run_once]` is above this attribute, and must store no result that the body has not returned.
    #[must_use]
    pub fn under_once(mut self) -> Self {
        advance(Phase::Direct, Phase::Waiting);
        self.is_under_once = true;
        self
    }

    /// Returns the result of a call whose update failed with `error`.
    pub fn on_error(self, error: Error) -> T {
        if self.is_under_once {
            report_fallback(true);
        }
        (self.on_error)(reported(error))
    }

    /// Returns whether the body failed, in which case nothing is written.
    pub fn is_failure(&self, output: &T) -> bool {
        (self.failure_of)(output).is_some()
    }

    /// Returns the result unless it is a conflict.
    ///
    /// # Errors
    /// The key of the conflict; `None` if the error names no key.
    #[track_caller]
    pub fn without_conflict(&self, output: T, met: &RetriedConflicts) -> Result<T, Option<Key>> {
        if let Some(key) = (self.failure_of)(&output) {
            return Err(key);
        }
        // It is not retried, because the body may have made a refusal of the conflict on purpose.
        if (self.may_hide)(&output) && met.ends_in_conflict() {
            log_hidden_conflict(Location::caller());
        }
        Ok(output)
    }
}

/// Returns the copy of `argument` for one attempt.
///
/// The bound is `Clone` itself, so that the compiler suggests `#[derive(Clone)]` or `T: Clone`.
pub fn clone_for_each_attempt<T>(argument: &T) -> T
where
    T: Clone, // for actix's `Json` or `Path`, annotate a function that takes its `into_inner()`
{
    argument.clone()
}
