//! The parts of the attributes that both drivers share.

pub mod conflict;
pub mod failure;
pub mod key;
pub mod output;
pub mod retry;
pub mod returned;
pub mod run_once;
#[cfg(test)]
mod tests;
pub mod time;
