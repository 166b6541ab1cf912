//! `#[run_once]`: a function whose body runs once for a key.

mod expand;
pub(crate) mod model;
mod options;
