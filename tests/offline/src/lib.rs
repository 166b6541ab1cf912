//! The simulations, and what seeded tests share. Nothing here needs a server or a particular operating system.

#[cfg(feature = "simulations")]
pub mod quorum_sim;
pub mod random;
pub mod seeds;
#[cfg(feature = "simulations")]
pub mod sim;
#[cfg(feature = "simulations")]
pub mod world;
