//! A world for real clients: one thread, simulated time, and a network whose faults a seed decides.
//!
//! [`simulate`] runs a future in a new world. The other functions of this module work inside of it.

mod executor;
mod machine;
mod network;
mod server;

pub use executor::{now, random, simulate, sleep, sleep_until, spawn, timeout};
pub use machine::Machine;
pub use network::{Fault, Faults, set_faults};
pub use server::{Execution, observe, set_marks};
