//! The calls of the table in blocking code. Their futures are ready at the first poll.

use std::{thread::sleep, time::Duration};

use tairlock_sync as api;

use super::table;

macro_rules! done {
    ($call:expr) => {
        $call
    };
}

macro_rules! body {
    ($body:block) => {
        $body
    };
}

#[allow(clippy::duplicate_mod, reason = "the same calls, with another crate and other macros")]
#[path = "calls.rs"]
pub(crate) mod calls;

fn request(_: &api::Client, _number: u32, _wait: Duration) -> anyhow::Result<()> {
    anyhow::bail!("the idempotency layer is async")
}
