//! What a program can read about runs: the [`OnceStatus`] of one, and an [`UnknownPage`] of a listing.

use std::{slice, vec};

use super::run::OnceRun;
use crate::Error;

/// The state of work under `once` at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnceStatus<T> {
    /// There is no record: the work has not run, has failed without an effect, or its record has expired or was removed.
    Missing,
    /// A run has begun, and holds the lock. A run whose process has died stays in this state until its `ttl` has passed.
    #[non_exhaustive]
    Running {
        /// The run.
        run: OnceRun,
    },
    /// A run has begun, and has neither recorded its end nor kept its lock. It may have done the work.
    #[non_exhaustive]
    Unknown {
        /// The run.
        run: OnceRun,
    },
    /// The work is done.
    #[non_exhaustive]
    Done {
        /// The run.
        run: OnceRun,
        /// The stored result.
        result: T,
    },
}

/// One part of a listing of unknown outcomes. Iterate over it to get them.
#[derive(Clone, Debug)]
#[must_use]
pub struct UnknownPage<T> {
    pub(crate) found: Vec<T>,
    pub(crate) unreadable: Vec<Error>,
}

impl<T> UnknownPage<T> {
    /// Returns the unknown outcomes.
    pub fn iter(&self) -> slice::Iter<'_, T> {
        self.found.iter()
    }

    /// Returns an error for each record that could not be read, with its [key](Error::key).
    ///
    /// Such a record has an unknown layout, another type, or is denied to this user. It may block
    /// its key too. The listing logs a warning for each page that has some.
    #[must_use]
    pub fn unreadable(&self) -> &[Error] {
        &self.unreadable
    }
}

impl<T> IntoIterator for UnknownPage<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.found.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a UnknownPage<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
