//! The way from the public functions to those of the core's `driver`.

pub(crate) use tairlock_core::driver::ClientCore;
use tairlock_core::{
    driver::Tracked,
    time::{Clock, Timestamp},
};

use crate::runtime::Runtime;

/// Returns `future`, for the caller to await. The blocking twin of the caller runs it to its end here.
pub(crate) const fn complete<F: Future>(_clock: &Clock, future: F) -> F {
    future
}

/// Waits until `at` on `clock`, in the caller's runtime.
pub(crate) async fn sleep_until(clock: &Clock, at: Timestamp) {
    if let Some(runtime) = Runtime::current() {
        Tracked::new(clock, runtime.sleep_until_on(clock, at)).await;
    }
}
