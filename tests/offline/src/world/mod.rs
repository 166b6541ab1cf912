//! A world for real clients: one thread, simulated time, and a network whose faults a seed decides.
//!
//! [`simulate`] runs a future in a new world. The other functions of this module work inside of it.

mod capacity;
mod clock;
mod events;
mod executor;
mod faults;
mod machine;
mod network;
mod server;

pub use capacity::set_capacity;
pub use clock::Drift;
pub use events::{Event, Execution, Reply, Request, observe, observe_all};
pub use executor::{compute, now, random, simulate, sleep, sleep_until, spawn, timeout};
pub use faults::{Fault, Faults, set_faults};
pub use machine::{Condition, Machine, Setup};
pub use server::{Server, server};
