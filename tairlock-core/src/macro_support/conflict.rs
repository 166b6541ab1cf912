//! [`IsConflict`]: the errors that `#[optimistic_retry]` retries.

use std::{error::Error as StdError, iter};

use crate::{Error, Key};

/// An error that may be a conflict: another client changed the value first, and nothing was written.
///
/// `#[optimistic_retry]` without a key repeats a call whose error is a conflict.
///
/// ```
/// # extern crate tairlock_core as tairlock;
/// #[derive(Debug)]
/// enum AppError {
///     SoldOut,
///     Value(tairlock::Error),
/// }
///
/// impl tairlock::IsConflict for AppError {
///     fn is_conflict(&self) -> bool {
///         matches!(self, Self::Value(error) if error.is_conflict())
///     }
/// }
/// # use tairlock::IsConflict;
/// # assert!(!AppError::SoldOut.is_conflict());
/// # assert!(!AppError::Value(tairlock::Error::Closed).is_conflict());
/// ```
///
/// An error may wrap another one, for example `anyhow::Error`, `eyre::Report` or `Box<dyn Error + Send + Sync>`. It
/// is a conflict if it, or one of its sources, is an [`Error`] that is a conflict, also behind `#[error(transparent)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not say whether it is a conflict",
    label = "`#[optimistic_retry]` without a `key` tries again on a conflict, and on nothing else",
    note = "implement `tairlock::IsConflict` for it, or give the attribute a `key`"
)]
pub trait IsConflict {
    /// Returns whether the same call, repeated on the current value, may succeed.
    fn is_conflict(&self) -> bool;

    /// Returns the key of the value that another client changed, if the error names it.
    fn key(&self) -> Option<&Key> {
        None
    }
}

impl IsConflict for Error {
    fn is_conflict(&self) -> bool {
        Self::is_conflict(self)
    }

    fn key(&self) -> Option<&Key> {
        Self::key(self)
    }
}

#[diagnostic::do_not_recommend]
impl<E: AsRef<dyn StdError + Send + Sync>> IsConflict for E {
    fn is_conflict(&self) -> bool {
        causes(self.as_ref()).filter_map(<dyn StdError>::downcast_ref).any(Error::is_conflict)
    }

    fn key(&self) -> Option<&Key> {
        let mut errors = causes(self.as_ref()).filter_map(<dyn StdError>::downcast_ref::<Error>);
        errors.find(|error| error.is_conflict())?.key()
    }
}

/// Returns `error` and its sources.
fn causes<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("while counting")]
    struct Counting(#[source] Error);

    #[test]
    fn conflict_is_found_among_the_error_sources() {
        let key = Key::new(b"n").expect("a key");
        let moved = Error::Conflict { key: key.clone(), expected: Some(1), found: Some(2) };
        let boxed = |error: Error| -> Box<dyn StdError + Send + Sync> { Counting(error).into() };
        assert!(IsConflict::is_conflict(&boxed(moved.clone())));
        assert_eq!(IsConflict::key(&boxed(moved)), Some(&key));
        assert!(!IsConflict::is_conflict(&boxed(Error::NotFound { key })));
    }
}
