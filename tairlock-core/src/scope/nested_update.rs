//! The bodies of updates that are being polled, and what they must not do.
//!
//! A nested update of the same value fails, instead of making the outer update compute again for
//! ever. Any other write inside a body is a commit of its own, which the next run of the body would
//! repeat. It fails before it is sent, so that the mistake shows without contention too.
//!
//! The scope follows the polling, as that of a held lock does.

use std::{cell::RefCell, marker::PhantomData, slice, sync::Arc};

use super::{effects::with_unknown_outcome, reentrancy::run_depth, retried::RetriedConflicts};
use crate::{ConfigError, Error, Key};

thread_local! {
    /// Each update, with the number of runs around it.
    static RUNNING: RefCell<Vec<(Update, usize)>> = const { RefCell::new(Vec::new()) };
}

/// The body of an update, or of a function that is repeated on a conflict. The default is that of
/// an update which could not begin.
#[derive(Clone, Debug, Default)]
pub struct Body {
    /// `None` if the body reads and writes by itself.
    update: Option<Update>,
    conflicts: Option<RetriedConflicts>,
}

/// The update that a body computes.
#[derive(Clone, Debug)]
struct Update {
    client: usize,
    keys: Keys,
    may_run_again: bool,
}

/// The keys of an update. Most have one, which needs no allocation.
#[derive(Clone, Debug)]
enum Keys {
    One(Key),
    Several(Arc<[Key]>),
}

impl Keys {
    fn as_slice(&self) -> &[Key] {
        match self {
            Self::One(key) => slice::from_ref(key),
            Self::Several(keys) => keys,
        }
    }

    fn contains(&self, key: &Key) -> bool {
        self.as_slice().contains(key)
    }
}

impl Body {
    /// Begins an update of `key`. `client` is a number that no other client has during its lifetime.
    ///
    /// # Errors
    /// [`Error::WouldDeadlock`] inside of the body of such an update; [`Error::Config`] inside of
    /// another body that may run again.
    pub fn of_update(client: usize, key: &Key, max_attempts: u32) -> Result<Self, Error> {
        Self::of_keys(client, Keys::One(key.clone()), max_attempts)
    }

    /// As [`Body::of_update`], of several values.
    pub(crate) fn of_several(
        client: usize,
        keys: Arc<[Key]>,
        attempts: u32,
    ) -> Result<Self, Error> {
        Self::of_keys(client, Keys::Several(keys), attempts)
    }

    fn of_keys(client: usize, keys: Keys, max_attempts: u32) -> Result<Self, Error> {
        let shared_key = |(outer, _): &(Update, usize)| {
            let is_shared = |key: &&Key| outer.client == client && outer.keys.contains(key);
            keys.as_slice().iter().find(is_shared).cloned()
        };
        // A thread that ends has no thread-locals left. A nested update then fails after its last attempt.
        if let Ok(Some(key)) = RUNNING.try_with(|all| all.borrow().iter().find_map(shared_key)) {
            return Err(Error::WouldDeadlock { key });
        }
        keys.as_slice().iter().try_for_each(|key| check_not_repeated(client, key))?;
        let update = Update { client, keys, may_run_again: max_attempts > 1 };
        Ok(Self { update: Some(update), conflicts: None })
    }

    /// Returns whether the caller is the body of an update.
    pub(crate) fn is_inside_update() -> bool {
        RUNNING.try_with(|all| !all.borrow().is_empty()).unwrap_or(false)
    }

    /// Begins a run of a body that reads and writes by itself, in the loop of these `conflicts`.
    #[must_use]
    pub const fn of_retry(conflicts: RetriedConflicts) -> Self {
        Self { update: None, conflicts: Some(conflicts) }
    }

    /// Runs `compute`, which calls or polls the body.
    pub fn run<R>(&self, compute: impl FnOnce() -> R) -> R {
        let _scope = self.update.clone().and_then(Scope::enter);
        let _attempt = self.conflicts.as_ref().map(RetriedConflicts::enter);
        compute()
    }

    /// Returns `error`, which has ended the update after a run of this body, and reports it to an enclosing `once`.
    ///
    /// A body with `max_attempts = 1` charges a card, and its write meets a conflict. If that error meant "nothing was done", the next
    /// caller would charge again.
    #[must_use]
    pub fn commit_failed(&self, error: Error, has_body_failed: bool) -> Error {
        let may_run_again = self.update.as_ref().is_some_and(|it| it.may_run_again);
        if has_body_failed || may_run_again { error } else { with_unknown_outcome(error) }
    }
}

/// Checks that the caller, which is about to write `key` through `client`, is no body of an update
/// that may run again.
///
/// A run inside that body may write, because it is not repeated. Another client may write the
/// update's own value, which is how a test causes a conflict.
pub(crate) fn check_not_repeated(client: usize, key: &Key) -> Result<(), ConfigError> {
    let repeats = |(outer, runs): &(Update, usize)| {
        let is_rival = outer.client != client && outer.keys.contains(key);
        outer.may_run_again && !is_rival && run_depth() == *runs
    };
    match RUNNING.try_with(|all| all.borrow().iter().any(repeats)) {
        Ok(true) => Err(ConfigError::WriteInsideUpdate { key: key.to_string() }),
        _ => Ok(()),
    }
}

/// Ends the innermost scope when it is dropped, in a panic too.
///
/// It is `!Send`: it ends on the thread that it began on.
struct Scope(PhantomData<*const ()>);

impl Scope {
    fn enter(update: Update) -> Option<Self> {
        RUNNING.try_with(|running| running.borrow_mut().push((update, run_depth()))).ok()?;
        Some(Self(PhantomData))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        _ = RUNNING.try_with(|running| running.borrow_mut().pop());
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    #[test]
    fn nested_update_of_the_same_value_fails() {
        let (key, other) = (Key::new("k").unwrap(), Key::new("o").unwrap());
        let begin = |client, key| Body::of_update(client, key, 1);
        let body = begin(1, &key).unwrap();
        body.run(|| {
            assert!(matches!(begin(1, &key), Err(Error::WouldDeadlock { .. })));
            assert!(begin(2, &key).is_ok(), "another client's");
            begin(1, &other).unwrap().run(|| assert!(begin(1, &key).is_err()));
            assert!(begin(1, &other).is_ok());
        });
        let panics = AssertUnwindSafe(|| body.run::<()>(|| panic!("on purpose")));
        assert!(catch_unwind(panics).is_err());
        assert!(begin(1, &key).is_ok());
    }
}
