//! The differential test: the embedded store and a real server must give the same answers, op by op.
//!
//! [`memory::Store`](tairlock_core::memory::Store) is the specification. A sequence of steps, drawn from a
//! seed, runs on a store with a virtual clock and on a server through
//! [`Exchange`](tairlock_core::dialect::Exchange). After every step the responses, the hints to
//! waiters, the values and the times to live must agree.
//! A sequence that fails is shrunk and reported with its seed.
//!
//! Add an operation in `op_generator.rs`, or in `waiting.rs` if it concerns the queue. Add a write of another
//! program in `external_write.rs`, and a server with its encodings in `target.rs`.
//! `reach.rs` lists the outcomes that the sequences must reach. `cases` has what the store does not
//! model, and `mutation` checks that sequences and cases together notice a fault in a script.

mod cases;
mod dense;
mod external_write;
mod fence;
mod in_flight_op;
mod mutation;
mod op_generator;
mod pipeline;
mod plan;
mod reach;
mod sandbox;
mod sequence;
mod sequence_run;
mod spec;
mod stored;
mod target;
mod transaction;
mod value;
mod waiting;

pub use cases::check_cases;
pub use mutation::mutate;
pub use plan::{Plan, check, detects};
pub use sequence::Step;
pub use target::{Dialect, TARGETS, Target};

const LUA_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tairlock-core/src/dialect/lua");
