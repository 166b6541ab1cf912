//! The drop of a body that has not ended: who has caused it, and the warning if its caller has.

use std::{cell::Cell, panic::Location};

use crate::{process::Seen, telemetry::misuse::log_dropped_body};

thread_local! {
    static CAUSE: Cell<DropCause> = const { Cell::new(DropCause::Caller) };
}

/// The reason why a body is being dropped. The guards and the calls inside it can ask for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropCause {
    /// The program drops it, as after a timeout or a disconnect.
    Caller,
    /// Its lease is lost.
    LostLease,
    /// It was to run to its end, but its runtime ends first. Its guards leave their keys to expire.
    RuntimeEnd,
}

impl DropCause {
    /// Returns the cause of the drop that is under way on this thread.
    #[must_use]
    pub fn current() -> Self {
        CAUSE.get()
    }

    /// Calls `drop_body` with this cause.
    pub fn during<T>(self, drop_body: impl FnOnce() -> T) -> T {
        struct Restore(DropCause);
        impl Drop for Restore {
            fn drop(&mut self) {
                CAUSE.set(self.0);
            }
        }
        let _restore = Restore(CAUSE.replace(self));
        drop_body()
    }
}

/// The one warning of a function whose author has not chosen an `on_cancel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CancelWarning {
    name: &'static str,
    location: &'static Location<'static>,
}

impl CancelWarning {
    /// Returns the warning of the function `name` at the caller's place in the source.
    #[must_use]
    #[track_caller]
    pub const fn new(name: &'static str) -> Self {
        Self { name, location: Location::caller() }
    }

    fn log_once(self) {
        static LOGGED: Seen<CancelWarning> = Seen::new();
        if LOGGED.insert(self) {
            log_dropped_body(self.name, self.location);
        }
    }
}

/// Logs a [`CancelWarning`] if the caller drops it while the body waits at an await.
#[derive(Debug, Default)]
pub struct CancelWatch(Option<CancelWarning>);

impl CancelWatch {
    /// Call it before each poll of the body, which may end or panic.
    pub const fn disarm(&mut self) {
        self.0 = None;
    }

    /// Call it when the body is pending.
    pub const fn arm(&mut self, warning: Option<CancelWarning>) {
        self.0 = warning;
    }
}

impl Drop for CancelWatch {
    fn drop(&mut self) {
        // If a subscriber panicked during a panic, the process would abort.
        if let Some(warning) = self.0
            && DropCause::current() == DropCause::Caller
            && !std::thread::panicking()
        {
            warning.log_once();
        }
    }
}
