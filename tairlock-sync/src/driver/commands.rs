//! Single operations and pauses of a call.

use event_listener::Event;
use tairlock_core::{
    op::{Op, Response},
    time::{Clock, Timestamp},
};

use crate::{BackendError, Error, client::inner::Inner, driver::complete};

/// Sends a single operation. The outer error is that it could not be sent at all.
pub(crate) fn request(
    inner: &Inner,
    op: Op,
    idempotent: bool,
) -> Result<Result<Response, BackendError>, Error> {
    complete(&inner.state.clock, inner.request(op, idempotent))
}

/// Blocks the thread until `at` on `clock`.
pub(crate) fn sleep_until(clock: &Clock, at: Timestamp) {
    clock.begin().run(|| clock.wait(Event::new().listen(), at));
}
