//! The return types of functions under `#[distributed_lock]`.
//!
//! Such types can carry a lock's error, or have a value for a skipped call.

use crate::{Error, telemetry};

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
    note = "return `()`, `Option<_>`, `Result<(), E>` or `Result<Option<_>, E>` where `E: \
            From<tairlock::Error>`; or say what to return for other errors with `or_else = |error| value`"
)]
pub trait SkipOrError: SkipValue {
    /// Returns the result of a call whose lock failed but was not busy. The body did not run.
    fn from_failure(error: Error) -> Self;

    /// Returns the result of a call whose body ran to its end although the lease was lost.
    #[must_use]
    fn with_lease_lost(self, error: Error) -> Self;
}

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
impl SkipOrError for () {
    fn from_failure(error: Error) {
        report(&error);
    }

    fn with_lease_lost(self, error: Error) {
        report(&error);
    }
}

#[diagnostic::do_not_recommend]
impl<T> SkipOrError for Option<T> {
    fn from_failure(error: Error) -> Self {
        report(&error);
        None
    }

    fn with_lease_lost(self, error: Error) -> Self {
        report(&error);
        None
    }
}

/// Reports an error that the function cannot return. The metrics count it as that of any other call.
///
/// # Panics
/// If there is no default client. That is a mistake in the program, which no later call repairs: a job would never run,
/// and look like one that another machine has done.
fn report(error: &Error) {
    telemetry::log_unreportable(error);
    assert!(!matches!(error, Error::NoDefaultClient), "{error}");
}

#[diagnostic::do_not_recommend]
impl<T, E: From<Error>> SkipOrError for Result<T, E>
where
    Self: SkipValue,
{
    fn from_failure(error: Error) -> Self {
        Err(error.into())
    }

    fn with_lease_lost(self, error: Error) -> Self {
        FromLockError::with_lease_lost(self, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_default_client_is_not_mistaken_for_a_skip() {
        for call in [
            || SkipOrError::from_failure(Error::NoDefaultClient),
            || {
                let _: Option<u8> = SkipOrError::from_failure(Error::NoDefaultClient);
            },
        ] {
            assert!(std::panic::catch_unwind(call).is_err());
        }
        let returned: Result<(), Error> = SkipOrError::from_failure(Error::NoDefaultClient);
        assert!(matches!(returned, Err(Error::NoDefaultClient)));
        assert_eq!(<Option<u8>>::from_failure(Error::Closed), None);
    }
}
