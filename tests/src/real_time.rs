//! Waiting for what no one announces.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::HANG_TIMEOUT;

/// Polls until the condition holds.
///
/// # Panics
/// If it does not hold after [`HANG_TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let outcome = poll(|| if is_so() { Ok(()) } else { Err(()) });
    assert!(outcome.is_ok(), "never: {what}");
}

/// Waits for the next renewal of `lease`.
///
/// # Panics
/// If the lease ends before.
#[track_caller]
pub fn await_renewal(lease: &tairlock_core::Lease) {
    let before = lease.valid_until();
    wait_until("a renewal", || lease.valid_until() > before || !lease.is_held());
    assert!(lease.is_held(), "{:?}", lease.state());
}

/// Polls `query` until it returns `Ok`. After [`HANG_TIMEOUT`], returns its last `Err`.
pub fn poll<T, E>(query: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    poll_for(HANG_TIMEOUT, query)
}

/// Polls `query` until it returns `Ok`. After `bound`, returns its last `Err`.
pub(crate) fn poll_for<T, E>(
    bound: Duration,
    mut query: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match query() {
            Err(_) if began.elapsed() < bound => pause(began.elapsed()),
            outcome => return outcome,
        }
    }
}

/// Leaves the core to the processes that the caller polls. The pauses grow, because a query costs about a millisecond.
#[expect(
    clippy::disallowed_methods,
    reason = "servers announce their state to no one, so tests poll them"
)]
fn pause(waited: Duration) {
    thread::sleep((waited / 10).clamp(Duration::from_millis(1), Duration::from_millis(20)));
}
