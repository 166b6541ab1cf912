//! The way from the public functions to those of the core's `driver`.

#[cfg(test)]
mod tests;

use event_listener::Event;
pub(crate) use tairlock_core::driver::ClientCore;
use tairlock_core::time::{Clock, Timestamp};

pub(crate) use crate::io::block_on as complete;

/// Blocks the thread until `at` on `clock`.
pub(crate) fn sleep_until(clock: &Clock, at: Timestamp) {
    clock.begin().run(|| clock.wait(Event::new().listen(), at));
}
