//! `#[distributed_lock]`: a function whose body runs under one or several locks.

mod expand;
pub(crate) mod model;
pub(crate) mod options;
mod returned_future;
pub(crate) mod values;
