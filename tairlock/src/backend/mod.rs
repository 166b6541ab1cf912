//! Backends: the deployments that operations are sent to, and the connections to them.

#[cfg(feature = "cluster")]
pub(crate) mod cluster;
#[cfg(feature = "redis")]
pub(crate) mod quorum;
#[cfg(feature = "redis")]
pub(crate) mod redis;

#[cfg(feature = "redis")]
use tairlock_core::driver::finished;
pub(crate) use tairlock_core::driver::{backend::*, memory};
