//! Real time in tests: [`scaled`] for what must take time, and [`wait_until`] for what no one announces.

use std::{
    fs,
    num::NonZero,
    thread,
    time::{Duration, Instant},
};

use crate::HANG_TIMEOUT;

/// Returns `time` on an idle machine, and more on a busy one.
///
/// A lease must outlive the delays of the machine, because the test is about the product.
#[must_use]
pub fn scaled(time: Duration) -> Duration {
    time * slowdown()
}

/// Returns the factor by which [`scaled`] extends times, from 1 to 10. The number of commands that are repeated at intervals
/// grows by it as well.
#[must_use]
pub fn slowdown() -> u32 {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    // A process among `n` others per core runs `n` times later. The tests themselves run several per core.
    let factor = runnable().unwrap_or(0).div_ceil(3 * cores);
    u32::try_from(factor).map_or(10, |factor| factor.clamp(1, 10))
}

/// Returns `ms` milliseconds, [`scaled`].
#[must_use]
pub fn scaled_ms(ms: u64) -> u64 {
    u64::try_from(scaled(Duration::from_millis(ms)).as_millis()).unwrap_or(u64::MAX)
}

/// Returns the number of processes that run or want to: now, or in the last minute if they were more.
fn runnable() -> Option<usize> {
    // Such as `2.07 1.95 1.80 3/412 5131`.
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    let mut numbers = text.split([' ', '/', '.']).map(|number| number.parse().ok());
    let last_minute = numbers.next()?;
    last_minute.max(numbers.nth(5)?)
}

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
pub(crate) fn poll<T, E>(mut query: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let end = Instant::now() + HANG_TIMEOUT;
    loop {
        match query() {
            Err(_) if Instant::now() < end => pause(),
            outcome => return outcome,
        }
    }
}

/// Leaves the core to the processes that the caller polls.
#[expect(
    clippy::disallowed_methods,
    reason = "servers announce their state to no one, so tests poll them"
)]
fn pause() {
    thread::sleep(Duration::from_millis(1));
}
