//! The boundary around the program's subscriber and recorder.
//!
//! A panic of theirs must not pass it. Between a grant and its guard, it would leave the lock busy,
//! and in a destructor that runs during another panic, it would abort the process.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::process::signal_mask;

/// Runs `record`, and returns `None` if it panics.
pub fn contained<T>(record: impl FnOnce() -> T) -> Option<T> {
    signal_mask::restore();
    catch_unwind(AssertUnwindSafe(record)).ok()
}

/// Emits an event at the level `warn`, `info` or `error`. The other arguments are those of `tracing`.
macro_rules! emit {
    ($level:ident, $($event:tt)+) => {
        $crate::telemetry::contained::contained(|| tracing::$level!(target: "tairlock", $($event)+))
    };
}
pub(super) use emit;
