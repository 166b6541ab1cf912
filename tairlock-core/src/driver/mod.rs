//! The code between a public function and a connection, as async functions without a runtime.
//!
//! `tairlock` awaits these functions, and `tairlock-sync` polls them on the caller's thread. Timers and tasks come from
//! the [`Io`] of the crate, and responses from a [`Backend`](backend::Backend).

pub mod backend;
mod client;
mod concurrent;
mod io;
pub mod memory;
mod run;
mod tracked;
pub mod value;

pub use client::ClientCore;
pub use concurrent::{Concurrent, join_all};
pub use io::{BoxFuture, Executor, Io, finished, timeout, yield_now};
pub use run::{Transport, run, run_sequential};
pub use tracked::Tracked;
