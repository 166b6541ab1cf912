//! The backends of the core.

pub(crate) use tairlock_core::driver::{backend::*, memory};
