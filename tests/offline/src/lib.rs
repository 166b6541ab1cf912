//! The simulated world, and what seeded tests share. Nothing here needs a server or a particular operating system.

pub mod random;
pub mod seeds;
#[cfg(feature = "simulations")]
pub mod world;

// Only the tests use it, but a dev-dependency cannot be optional.
#[cfg(feature = "large")]
use tairlock_axum as _;
