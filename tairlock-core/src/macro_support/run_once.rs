//! The trait bounds of `#[run_once]` on a function's return type.
//!
//! Each bound is required by one function only, so that the compiler reports a mistake once.

use super::output::SkipValue;
use crate::{Codec, DefaultCodec, Error, scope::effects::reported, telemetry::log_skipped};

/// A return type whose successes hold a `T`.
#[diagnostic::on_unimplemented(
    message = "a function under `#[run_once]` must return a `Result`",
    label = "this type does not say whether the work was done",
    note = "return `Result<T, E>`: an `Ok` is stored, and an `Err` is not"
)]
pub trait RunOutput<T>: Sized {
    /// The conversions between this type and the stored result.
    const SHAPE: OutputShape<Self, T>;
}

#[diagnostic::do_not_recommend]
impl<T, E> RunOutput<T> for Result<T, E> {
    const SHAPE: OutputShape<Self, T> =
        OutputShape { success: |output| output.as_ref().ok(), from_stored: Ok };
}

/// A return type that can also carry the library's errors.
#[diagnostic::on_unimplemented(
    message = "a function under `#[run_once]` must return a `Result` that can carry a `tairlock::Error`",
    label = "this type cannot report a busy key or an unknown outcome",
    note = "return `Result<T, E>` where `E: From<tairlock::Error>`, such as `anyhow::Error` or, in a web handler, \
            `LockRejection`; for another `E`, add `or_else = |error| Err(…)`"
)]
pub trait FromRunError<T>: RunOutput<T> {
    /// Returns the result of a call that the library has failed.
    fn from_error(error: Error) -> Self;
}

#[diagnostic::do_not_recommend]
impl<T, E: From<Error>> FromRunError<T> for Result<T, E> {
    fn from_error(error: Error) -> Self {
        Err(error.into())
    }
}

/// A result that can be stored without the option `codec`.
#[diagnostic::on_unimplemented(
    message = "`#[run_once]` cannot store a result of type `{Self}`",
    label = "later calls get the stored result, so it must be `serde::Serialize` and `serde::de::DeserializeOwned`",
    note = "derive both, or add `codec = …` to the attribute; in a web handler, put the attribute on a function that \
            returns the data without `Json`"
)]
pub trait StorableResult: Sized {
    /// The type's default codec.
    const DEFAULT_CODEC: Codec<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: DefaultCodec> StorableResult for T {
    const DEFAULT_CODEC: Codec<Self> = T::CODEC;
}

/// The conversions between a return type `O` and the result `T` that is stored.
#[derive(Debug)]
pub struct OutputShape<O, T> {
    /// Returns the result to store; `None` if the body has failed.
    pub success: fn(&O) -> Option<&T>,
    /// Returns the output of a call that has found a stored result.
    pub from_stored: fn(T) -> O,
}

/// The return values of a function whose body did not run.
#[derive(Debug)]
pub struct RunPolicy<O, T, H> {
    shape: OutputShape<O, T>,
    on_error: H,
    skipped: Option<fn() -> O>,
}

/// Returns the library's error as the function's result.
#[must_use]
pub fn run_outcome<O: FromRunError<T>, T>() -> RunPolicy<O, T, fn(Error) -> O> {
    run_or_else(O::from_error)
}

/// Returns the result of `on_error` for every error of the library.
pub const fn run_or_else<O: RunOutput<T>, T, H: FnOnce(Error) -> O>(
    on_error: H,
) -> RunPolicy<O, T, H> {
    RunPolicy { shape: O::SHAPE, on_error, skipped: None }
}

impl<O, T, H: FnOnce(Error) -> O> RunPolicy<O, T, H> {
    /// Returns the skip value if the lock is busy.
    #[must_use]
    pub fn skip(self) -> Self
    where
        O: SkipValue,
    {
        Self { skipped: Some(O::skipped), ..self }
    }

    /// Returns whether a call is skipped if the lock is busy.
    pub const fn skips(&self) -> bool {
        self.skipped.is_some()
    }

    /// Returns the conversions of the return type.
    pub const fn shape(&self) -> OutputShape<O, T> {
        OutputShape { ..self.shape }
    }

    /// Returns the value of a call that the library has failed.
    pub fn on_error(self, error: Error) -> O {
        match self.skipped {
            Some(skipped) if error.is_busy() => {
                log_skipped(&error);
                skipped()
            }
            _ => (self.on_error)(reported(error)),
        }
    }
}
