//! The command line from end to end, on real servers.

mod addresses;
mod commands;
mod disruption;
mod documented;
mod fixtures;
mod formats;
mod holders;
mod input;
mod once;
mod run;
mod secrets;
mod terminal;
