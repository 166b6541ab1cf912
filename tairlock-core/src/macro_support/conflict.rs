//! [`IsConflict`]: the errors that `#[optimistic_retry]` retries.

use std::{error::Error as StdError, iter, marker::PhantomData, ops::Deref};

use crate::{Error, Key, error::Changed};

/// An error that may be a conflict: another client changed the value first, and nothing was written.
///
/// `#[optimistic_retry]` without a key repeats a call whose error is a conflict. If the function's
/// error type implements this trait, that decides. Any other [`std::error::Error`] is a conflict if
/// one of its sources is. If such an error follows a conflict and does not show it, a warning is
/// logged once. Implement this trait where that is intended.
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
        conflict_in(self.as_ref()).is_some()
    }

    fn key(&self) -> Option<&Key> {
        conflict_in(self.as_ref())?
    }
}

/// The way to recognise the conflicts among results of the type `T`.
#[derive(Debug)]
pub struct FindConflict<T> {
    /// Returns `Some` if a result is a conflict, with the key if the error names it.
    pub(super) find: fn(&T) -> Option<Option<Key>>,
    /// Returns whether a result is an error whose type may have lost a conflict by mistake.
    pub(super) may_hide: fn(&T) -> bool,
}

/// Chooses how the conflicts among results of the type `T` are recognised.
///
/// Blanket implementations would overlap with those of the program. So `Conflicts::<T>::NEW.finder()`
/// dereferences to the first `RANK` whose bounds hold: [`IsConflict`], an error with sources, a
/// boxed one, and last a compile error.
#[derive(Debug)]
pub struct Conflicts<T, const RANK: u8 = 0>(PhantomData<fn() -> T>);

impl<T> Conflicts<T> {
    /// The start of the search.
    pub const NEW: Self = Self(PhantomData);
}

macro_rules! fall_back {
    ($($from:literal => $to:literal),*) => {$(
        impl<T> Deref for Conflicts<T, $from> {
            type Target = Conflicts<T, $to>;

            fn deref(&self) -> &Self::Target {
                &Conflicts(PhantomData)
            }
        }
    )*};
}

fall_back!(0 => 1, 1 => 2, 2 => 3);

impl<T, E: IsConflict> Conflicts<Result<T, E>> {
    /// Asks the error itself.
    #[must_use]
    pub fn finder(&self) -> FindConflict<Result<T, E>> {
        FindConflict {
            find: |output| {
                Some(output.as_ref().err().filter(|error| error.is_conflict())?.key().cloned())
            },
            may_hide: |_| false,
        }
    }
}

impl<T, E: StdError + 'static> Conflicts<Result<T, E>, 1> {
    /// Searches the sources of the error.
    #[must_use]
    pub fn finder(&self) -> FindConflict<Result<T, E>> {
        FindConflict {
            find: |output| Some(conflict_in(output.as_ref().err()?)?.cloned()),
            may_hide: Result::is_err,
        }
    }
}

impl<T, E: Deref<Target: DynError>> Conflicts<Result<T, E>, 2> {
    /// Searches the error behind a pointer, and its sources.
    #[must_use]
    pub fn finder(&self) -> FindConflict<Result<T, E>> {
        FindConflict {
            find: |output| Some(conflict_in(output.as_ref().err()?.as_error())?.cloned()),
            may_hide: |_| false,
        }
    }
}

impl<T> Conflicts<T, 3> {
    /// Does not compile.
    #[must_use]
    pub fn finder(&self) -> FindConflict<T>
    where
        T: AsConflict,
    {
        FindConflict { find: |_| None, may_hide: |_| false }
    }
}

/// The message for a result that cannot carry a conflict. Implemented by no type.
#[diagnostic::on_unimplemented(
    message = "a function under `#[optimistic_retry]` must be able to say that it met a conflict",
    label = "nothing in this type says so",
    note = "return `Result<_, E>` where `E` is a `std::error::Error` with the `tairlock::Error` among its \
            sources, or implements `tairlock::IsConflict`; or give the attribute a `key`"
)]
pub trait AsConflict {}

/// A trait object of an error. A box of one is no [`std::error::Error`] itself.
pub trait DynError {
    /// Returns the error without its auto traits.
    fn as_error(&self) -> &(dyn StdError + 'static);
}

macro_rules! dyn_errors {
    ($($ty:ty),*) => {$(
        impl DynError for $ty {
            fn as_error(&self) -> &(dyn StdError + 'static) {
                self
            }
        }
    )*};
}

dyn_errors!(dyn StdError, dyn StdError + Send, dyn StdError + Send + Sync);

/// Returns `Some` if `error` or one of its sources is a conflict, with the key if it is known.
fn conflict_in<'a>(error: &'a (dyn StdError + 'static)) -> Option<Option<&'a Key>> {
    causes(error).find_map(|cause| match cause.downcast_ref::<Error>() {
        Some(error) => error.is_conflict().then(|| error.key()),
        None => cause.is::<Changed>().then_some(None),
    })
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
