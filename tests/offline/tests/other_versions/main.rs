//! One version of a program stores a value, and another version updates it.

mod properties;
mod refusal;
mod table;
