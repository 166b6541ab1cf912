//! The parts of a client that need no I/O: its options, its state, and the state of its listener.

pub mod config;
#[doc(hidden)]
pub mod disabled;
pub mod invalidations;
pub mod label;
pub mod state;
#[cfg(test)]
mod tests;
pub mod url_options;
