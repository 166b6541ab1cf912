//! The differential test: the embedded store and a real server must give the same answers, op by op.
//!
//! [`memory::Store`](tairlock_core::memory::Store) is the specification. A sequence of steps, drawn from a
//! seed, runs on a store with a virtual clock and on a server through
//! [`Exchange`](tairlock_core::dialect::Exchange). After every step the responses, the values and the
//! times to live must agree. A sequence that fails is shrunk and reported with its seed.
//!
//! Add an operation in `op_generator.rs`, or in `waiting.rs` if it concerns the queue. Add a write of another
//! program in `external_write.rs`, and a server with its encodings in `target.rs`.

mod external_write;
mod fence;
mod in_flight_op;
mod op_generator;
mod pipeline;
mod plan;
mod sequence;
mod sequence_run;
mod spec;
mod target;
mod transaction;
mod value;
mod waiting;

pub use plan::{Plan, check, detects};
pub use sequence::Step;
pub use target::{Dialect, TARGETS, Target};
