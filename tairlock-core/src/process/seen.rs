//! [`Seen`]: the subjects of which this process has warned.

use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
};

use super::PerProcess;

/// A set for a `static`. It has the standard mutex, because that of loom cannot be one.
pub(crate) struct Seen<T>(PerProcess<Mutex<BTreeSet<T>>>);

impl<T: Ord> Seen<T> {
    pub(crate) const fn new() -> Self {
        Self(PerProcess::new())
    }

    /// Adds `subject`, and returns whether it is new.
    pub(crate) fn insert(&self, subject: T) -> bool {
        self.0.own().lock().unwrap_or_else(PoisonError::into_inner).insert(subject)
    }
}
