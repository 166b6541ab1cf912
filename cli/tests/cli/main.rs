//! The command line from end to end, on real servers.
// Nearly every test holds its locks by `tairlock run`, which needs Linux.
#![cfg(target_os = "linux")]

mod addresses;
mod commands;
mod containers;
mod disruption;
mod doctor;
mod documented;
mod fixtures;
mod formats;
mod holders;
mod input;
mod once;
mod pipes;
mod records;
mod requests;
mod run;
mod secrets;
mod terminal;
mod unreleased;
mod values;
