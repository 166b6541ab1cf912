//! The stage of the idempotent request that is being polled, which decides how long its locks wait.

use std::{cell::Cell, mem::DropGuard};

thread_local! {
    static STAGE: Cell<Stage> = const { Cell::new(Stage::Outside) };
}

/// What the library knows of the work of an idempotent request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// No such request is being polled.
    Outside,
    /// This is its first poll, and no handler has been reached.
    BeforeHandler,
    /// The attribute on its handler begins to acquire, and nothing was done before.
    OwnLock,
    /// It may have done work.
    Begun,
    /// The attribute on its handler has failed in this poll.
    NotAcquired,
}

impl Stage {
    /// Returns the stage of the request that is being polled.
    #[must_use]
    pub fn current() -> Self {
        STAGE.get()
    }

    /// Runs one `poll` of a request in this stage. Also returns the stage in which it has ended.
    pub fn during<T>(self, poll: impl FnOnce() -> T) -> (T, Self) {
        let _restore = DropGuard::new(STAGE.replace(self), |outer| STAGE.set(outer));
        (poll(), STAGE.get())
    }

    /// Moves the request that is being polled to this stage, if there is one.
    pub fn enter(self) {
        if STAGE.get() != Self::Outside {
            STAGE.set(self);
        }
    }

    /// Returns whether a lock that stays busy now would block its request until a person acts.
    /// The layer cannot see a write to a database, so it must take that failure for an unknown outcome.
    pub(crate) fn must_wait() -> bool {
        !matches!(STAGE.get(), Self::Outside | Self::OwnLock)
    }
}
