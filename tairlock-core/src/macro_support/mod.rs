//! The parts of the attributes that both drivers share.

pub mod conflict;
pub mod failure;
pub mod key;
pub mod nested_update;
pub mod output;
pub mod reentrancy;
pub mod retry;
pub mod returned;
#[cfg(test)]
mod tests;
pub mod time;
