//! The test kit, `tairlock::testing` and `tairlock_sync::testing`, as tests of users use it. No server is needed.

mod blocking;
mod client_ttl;
mod clock;
mod crash;
mod default_client;
mod durations;
mod faults;
mod grants;
#[path = "../../../src/jobs.rs"]
mod jobs;
mod messages;
mod once;
mod options;
mod recipes;
mod run;
mod several;

use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}
