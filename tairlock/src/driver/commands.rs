//! Single operations and pauses of a call.

use tairlock_core::{
    driver::Tracked,
    op::{Op, Response},
    time::{Clock, Timestamp},
};

use crate::{BackendError, Error, client::inner::Inner, runtime::Runtime};

/// Sends a single operation. The outer error is that it could not be sent at all.
pub(crate) fn request(
    inner: &Inner,
    op: Op,
    idempotent: bool,
) -> impl Future<Output = Result<Result<Response, BackendError>, Error>> {
    inner.request(op, idempotent)
}

/// Waits until `at` on `clock`, in the caller's runtime.
pub(crate) async fn sleep_until(clock: &Clock, at: Timestamp) {
    if let Some(runtime) = Runtime::current() {
        Tracked::new(clock, runtime.sleep_until_on(clock, at)).await;
    }
}
