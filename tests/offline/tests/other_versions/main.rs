//! One version of a program stores a value, and another version updates it, or the same one reads
//! it back.

#[path = "../../../src/jobs.rs"]
mod jobs;
mod laws;
mod properties;
mod read_back;
mod refusal;
mod table;
