//! The return types of functions under `#[distributed_lock]`.
//!
//! Such types can carry a lock's error, or have a value for a skipped call.

use crate::Error;

/// A return type that can carry the error of a lock that was not acquired, or of a lease that was lost.
#[diagnostic::on_unimplemented(
    message = "a function under `#[distributed_lock]` must be able to return a lock's error",
    label = "this type cannot carry a `tairlock::Error`",
    note = "return `Result<_, E>` where `E: From<tairlock::Error>` (`Box<dyn Error + Send + Sync>` and \
            `anyhow::Error` are such), or say what to return instead with `or_else = |error| value`",
    note = "in a web handler, return `Result<_, LockRejection>`, with the type of `tairlock_axum` or `tairlock_actix`; for \
            the framework's own `Result`, add `or_else = |error| Err(LockRejection::from(error).into())`"
)]
pub trait FromLockError: Sized {
    /// Returns the result of a call whose lock was not acquired. The body did not run.
    fn from_not_acquired(error: Error) -> Self;

    /// Returns the result of a call whose body ran to its end although the lease was lost.
    ///
    /// An error of the body takes precedence over `error`.
    #[must_use]
    fn with_lease_lost(self, error: Error) -> Self;
}

#[diagnostic::do_not_recommend]
impl<T, E: From<Error>> FromLockError for Result<T, E> {
    fn from_not_acquired(error: Error) -> Self {
        Err(error.into())
    }

    fn with_lease_lost(self, error: Error) -> Self {
        self.and_then(|_| Err(error.into()))
    }
}

/// A return type with a value for a call that was skipped, because the lock was busy.
#[diagnostic::on_unimplemented(
    message = "with `on_busy = skip` a function must be able to say that it did nothing",
    label = "this type has no value for a call that was skipped",
    note = "return `()`, `Option<_>`, `Result<(), _>` or `Result<Option<_>, _>`, or remove `on_busy` and \
            look for `Error::Busy` in the result"
)]
pub trait SkipValue: Sized {
    /// Returns the result of a call that was skipped. The body did not run.
    fn skipped() -> Self;
}

/// A return type of a function that is skipped if its lock is busy, and has no `or_else` for other errors.
#[diagnostic::on_unimplemented(
    message = "with `on_busy = skip` a function must be able to say that it did nothing, or that its \
               lock failed",
    label = "this type has no value for a call that was skipped, or cannot carry a `tairlock::Error`",
    note = "return `Result<(), E>` or `Result<Option<_>, E>` where `E: From<tairlock::Error>`, so that an \
            outage does not look like a busy lock",
    note = "to keep `()` or `Option<_>`, handle the other errors in the attribute, as in \
            `or_else = |error| eprintln!(\"{{error}}\")` or `or_else = |error| {{ …; None }}`"
)]
pub trait SkipOrError: SkipValue + FromLockError {}

#[diagnostic::do_not_recommend]
impl SkipValue for () {
    fn skipped() -> Self {}
}

#[diagnostic::do_not_recommend]
impl<T> SkipValue for Option<T> {
    fn skipped() -> Self {
        None
    }
}

#[diagnostic::do_not_recommend]
impl<E> SkipValue for Result<(), E> {
    fn skipped() -> Self {
        Ok(())
    }
}

#[diagnostic::do_not_recommend]
impl<T, E> SkipValue for Result<Option<T>, E> {
    fn skipped() -> Self {
        Ok(None)
    }
}

#[diagnostic::do_not_recommend]
impl<T, E: From<Error>> SkipOrError for Result<T, E> where Self: SkipValue {}
