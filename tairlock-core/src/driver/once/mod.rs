//! The reads and writes by which `once` and the idempotency layer follow [the rules](crate::once).
//!
//! A [`RecordCall`] reads the record and waits for the lock. If it may run the work, it becomes a [`LockedRecord`], which records
//! the beginning and the end. [`OnceCall`] adds what only `once` has: its record's layout, and the meaning of a body's error.

mod admit;
mod call;
pub mod listing;
mod locked;
mod record;
mod retries;
mod run;
mod unconfirmed;
mod writer;

pub use admit::{Admitted, RecordCall};
pub use call::{OnceCall, Started};
pub use locked::LockedRecord;
pub use record::RecordValue;
pub use run::{BegunRun, Success};
pub use writer::DriverGuard;
