//! The way from the public functions to those of the core's `driver`.

use futures_util::FutureExt as _;
pub(crate) use tairlock_core::driver::ClientCore;
pub use tairlock_core::scope::effects::report;
use tairlock_core::{
    driver::Tracked,
    time::{Clock, Timestamp},
};

use crate::{Error, runtime::Runtime};

/// Runs all of a public `call`, its validation included, and [reports](report) its result. The blocking twin takes a closure.
pub fn gate<T>(
    call: impl Future<Output = Result<T, Error>>,
) -> impl Future<Output = Result<T, Error>> {
    // No `async fn`, which would hold room for the call twice.
    call.map(report)
}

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
