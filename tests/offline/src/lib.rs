//! The simulated world, and what seeded tests share. Nothing here needs a server or a particular operating system.

pub mod random;
pub mod seeds;
#[cfg(feature = "simulations")]
pub mod world;
