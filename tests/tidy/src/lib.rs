//! Reads the workspace's sources and pages as text, for the checks in `tests/tidy`.

pub mod files;
pub mod imports;
pub mod optional;
pub mod source;
pub mod tables;
