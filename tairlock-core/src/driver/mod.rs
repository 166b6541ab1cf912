//! The code between a public function and a connection, as async functions without a runtime.
//!
//! `tairlock` awaits these functions, and `tairlock-sync` polls them on the caller's thread. Timers and tasks come from
//! the [`Io`] of the crate, and responses from a [`Backend`](backend::Backend).

pub mod backend;
mod client;
mod concurrent;
mod io;
pub mod memory;
pub mod quorum;
#[cfg(feature = "redis")]
pub mod redis;
mod run;
#[cfg(feature = "test-util")]
pub mod testing;
mod tracked;
pub mod value;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use client::ClientCore;
pub use concurrent::{Concurrent, join_all};
pub use io::{BoxFuture, Executor, Io, finished, timeout, yield_now};
pub use run::{Transport, run, run_sequential};
pub use tracked::Tracked;

/// As [`lock_ignoring_poison`](crate::sync::lock_ignoring_poison), for a mutex that loom and shuttle do not replace.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
