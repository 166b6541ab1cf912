//! The drop of a body that has not ended, and who has caused it.

use std::cell::Cell;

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
