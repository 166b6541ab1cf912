//! What a call knows about the bodies around it: their locks, their updates, and their runs under `once`.
//!
//! All of them follow the polling, by thread-locals. They serve every call, with or without an attribute.

pub mod begun_run;
pub mod cancellation;
pub mod effects;
pub mod nested_update;
pub mod reentrancy;
pub mod request;
pub mod retried;
