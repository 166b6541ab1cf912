//! Locks with several holders, for the options `mode` and `permits` of the attribute, and for web handlers.
// Made of `tairlock/src/__private/permits.rs` by `TWINS=overwrite cargo tidy`: edit it there.

pub use tairlock_core::token::permits::Permits;

use crate::Lock;

/// Returns `lock` as one with several holders, of which `permits` are to be acquired.
pub fn with_permits(lock: Lock, permits: Permits) -> Lock {
    lock.map_options(|options| options.with_permits(permits))
}
