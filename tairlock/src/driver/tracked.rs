//! Background tasks as activities on the clock of their client.

pub(crate) use tairlock_core::driver::Tracked;
use tairlock_core::time::Clock;

use crate::runtime::spawn_background;

/// Runs `task` on the background thread, as a background task on `clock`.
pub(crate) fn spawn_tracked(clock: &Clock, task: impl Future<Output = ()> + Send + 'static) {
    spawn_background(Box::pin(Tracked::background(clock, task)));
    clock.run_background();
}
