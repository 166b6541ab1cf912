//! Real clients on the test store, whose calls are polled late, cancelled, and met by faults.
//!
//! The simulations imitate the driver around the state machines. These tests run the driver itself, with its lease worker and
//! its listener.

mod executor;
mod network;
mod programs;
mod scenarios;
mod seeded;
mod world;

use std::time::Duration;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
