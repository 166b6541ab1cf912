//! Locking of a [`Mutex`] without regard to poison.

use std::sync::PoisonError;
#[cfg(not(all(test, tairlock_loom)))]
pub(crate) use std::sync::{Mutex, MutexGuard};

// loom tries every order in which threads can lock them: `proto/tests/interleavings.rs`.
#[cfg(all(test, tairlock_loom))]
pub(crate) use loom::sync::{Mutex, MutexGuard};

/// Locks `mutex`, even if a thread panicked while it held the mutex.
///
/// No critical section of this workspace leaves its data half changed, so the data of a poisoned mutex is valid.
pub fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
