//! A waker whose panic affects no other task that waits for the same event.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    task::{Wake, Waker},
};

struct Isolated(Waker);

impl Wake for Isolated {
    fn wake(self: Arc<Self>) {
        // The panic hook has reported it.
        _ = catch_unwind(AssertUnwindSafe(|| self.0.wake_by_ref()));
    }
}

/// Wraps `waker` for an `Event`, which would wake no further listener after a panic.
pub(super) fn isolate(waker: &Waker) -> Waker {
    Waker::from(Arc::new(Isolated(waker.clone())))
}
