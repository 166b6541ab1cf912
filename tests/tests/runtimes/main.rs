//! Tests that need all runtimes in one program, or a process of their own.

mod blocked_executor;
mod entry_attributes;
mod forks;
mod frozen;
mod global_subscriber;
#[path = "../../../examples/wallet/src/isolate.rs"]
mod isolate;
mod own_process;
mod several;
mod variables;
