//! [`RetriedConflicts`]: what an attempt of `#[optimistic_retry]` without a key has done before its conflict.

use std::{
    cell::RefCell,
    marker::PhantomData,
    sync::{Arc, Mutex, PoisonError},
};

use super::reentrancy::run_depth;
use crate::{ConfigError, Key};

thread_local! {
    /// The retry loops whose attempts are being polled, the innermost last.
    static POLLED: RefCell<Vec<RetriedConflicts>> = const { RefCell::new(Vec::new()) };
}

/// The present attempt of a retry loop, and the number of runs around that loop.
#[derive(Clone, Debug)]
pub struct RetriedConflicts(Arc<(usize, Mutex<Attempt>)>);

#[derive(Debug, Default)]
struct Attempt {
    commits: usize,
    /// The value that the attempt has created last.
    created: Option<Key>,
    /// Whether no commit and no other error has followed the last conflict.
    ends_in_conflict: bool,
}

impl RetriedConflicts {
    /// Begins a retry loop.
    #[must_use]
    pub fn begin() -> Self {
        Self(Arc::new((run_depth(), Mutex::default())))
    }

    /// Returns whether the present attempt has met a conflict, and has not gone on after it.
    pub(crate) fn ends_in_conflict(&self) -> bool {
        self.with_attempt(|it| it.ends_in_conflict)
    }

    /// Checks that the attempt that has returned a conflict about `key` may be followed by another
    /// one. It may have created that very value, which the next attempt finds.
    ///
    /// # Errors
    /// [`ConfigError::ConflictAfterWrite`] if it has committed a write, which the next one would
    /// repeat. Its conflict has cut work in half.
    pub fn check_repeatable(&self, key: Option<&Key>) -> Result<(), ConfigError> {
        let has_committed = self.with_attempt(|it| {
            it.commits > usize::from(key.is_some() && key == it.created.as_ref())
        });
        if has_committed { Err(ConfigError::ConflictAfterWrite) } else { Ok(()) }
    }

    /// Ends an attempt whose conflict is retried.
    pub fn end_attempt(&self) {
        self.with_attempt(std::mem::take);
    }

    /// Begins one poll of an attempt.
    pub(super) fn enter(&self) -> AttemptScope {
        _ = POLLED.try_with(|all| all.borrow_mut().push(self.clone()));
        AttemptScope(PhantomData)
    }

    fn with_attempt<T>(&self, change: impl FnOnce(&mut Attempt) -> T) -> T {
        let (_, attempt) = &*self.0;
        change(&mut attempt.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Notes a reported error. A conflict belongs to the innermost loop alone.
pub(super) fn note_error(is_conflict: bool) {
    _ = POLLED.try_with(|all| {
        if let Some(innermost) = all.borrow().last() {
            innermost.with_attempt(|it| it.ends_in_conflict = is_conflict);
        }
    });
}

/// Notes a commit in all attempts that are being polled.
pub(super) fn note_commit() {
    _ = POLLED.try_with(|all| {
        for each in all.borrow().iter() {
            // A run inside the attempt is not repeated, and neither is its write.
            let is_repeated = run_depth() <= each.0.0;
            each.with_attempt(|it| {
                it.commits += usize::from(is_repeated);
                it.ends_in_conflict = false;
            });
        }
    });
}

/// Notes that the last commit has created the value at `key`.
pub(crate) fn note_creation(key: &Key) {
    _ = POLLED.try_with(|all| {
        all.borrow().iter().for_each(|each| each.with_attempt(|it| it.created = Some(key.clone())));
    });
}

/// One poll of an attempt. It is `!Send`: it ends on the thread that it began on.
pub(super) struct AttemptScope(PhantomData<*const ()>);

impl Drop for AttemptScope {
    fn drop(&mut self) {
        _ = POLLED.try_with(|all| all.borrow_mut().pop());
    }
}
