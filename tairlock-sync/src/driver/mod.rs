//! The way from the public functions to those of the core's `driver`.

#[cfg(test)]
mod tests;

use event_listener::Event;
use tairlock_core::time::{Clock, Timestamp};
pub(crate) use tairlock_core::{driver::ClientCore, scope::effects::report};

use crate::Error;
pub(crate) use crate::io::block_on as complete;

/// Runs all of a public `call`, its validation included, and [reports](report) its result.
pub(crate) fn gate<T>(call: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    report(call())
}

/// Blocks the thread until `at` on `clock`.
pub(crate) fn sleep_until(clock: &Clock, at: Timestamp) {
    clock.begin().run(|| clock.wait(Event::new().listen(), at));
}
