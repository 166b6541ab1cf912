//! One payment service and one audit, under two kinds of trouble: [`outages`] and [`failovers`].
//!
//! The bank is an append-only log outside of the servers, so no failover can hide a charge from the audit.

mod audit;
mod books;
mod customers;
pub(crate) mod failovers;
mod fleet;
mod holders;
mod log;
pub(crate) mod outages;
mod servers;
mod service;
mod settings;
mod traffic;

use std::{thread, time::Duration};

pub(crate) use self::service::serve;

#[expect(clippy::disallowed_methods, reason = "faults, work and backoff last for a time")]
fn pause(time: Duration) {
    thread::sleep(time);
}
