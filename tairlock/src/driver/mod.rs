//! The async driver: the functions of the core's `driver`, on the timers and tasks of a runtime.

pub(crate) mod commands;
pub(crate) mod lease_worker;
pub(crate) mod listener;
pub(crate) mod tracked;

use std::sync::Mutex;

use event_listener::EventListener;
pub(crate) use tairlock_core::driver::{Transport, run_sequential as drive_sequential};
use tairlock_core::{driver::run, proto::StateMachine, time::Clock};

use crate::runtime::{AsyncIo, Runtime};

/// Returns `future`, for the caller to await. The blocking twin of the caller runs it to its end here.
pub(crate) const fn complete<F: Future>(_clock: &Clock, future: F) -> F {
    future
}

/// Runs `machine` until it is done.
pub(crate) fn drive<M: StateMachine, T: Transport<M::Channel>>(
    machine: &Mutex<M>,
    transport: &T,
    notified: Option<EventListener>,
    (_, clock): (Runtime, &Clock),
) -> impl Future<Output = M::Output> {
    run(machine, transport, notified, (&AsyncIo, clock))
}
