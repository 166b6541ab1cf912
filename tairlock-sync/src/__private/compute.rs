//! The body of an update, called in the scope of its update.

use super::retry::{RetryLoop, UpdateLoop};
use crate::{Client, ValueSet, value::several::SeveralLoop};

impl<T> UpdateLoop<'_, T> {
    /// Calls `body`, in which an update of the same value fails at once. The bound lets the closure move the variables
    /// that it captures.
    pub fn compute<R, F: FnOnce() -> R>(&self, body: F) -> R {
        self.body().run(body)
    }
}

impl<S: ValueSet<Client>> SeveralLoop<'_, S> {
    /// Calls `body`, in which an update of one of the values fails at once.
    pub fn compute<R, F: FnOnce() -> R>(&self, body: F) -> R {
        self.body().run(body)
    }
}

impl RetryLoop {
    /// Calls `body`, and watches its writes.
    pub fn compute<R, F: FnOnce() -> R>(&self, body: F) -> R {
        self.body().run(body)
    }
}
