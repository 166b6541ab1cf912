//! The boundary around the program's subscriber and recorder.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs `record`. A subscriber or recorder that panics must not fail other calls, or a destructor.
pub(super) fn contained(record: impl FnOnce()) {
    _ = catch_unwind(AssertUnwindSafe(record));
}
