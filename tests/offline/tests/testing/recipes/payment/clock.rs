//! A stand-in for the system's time, which follows tokio's paused clock.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

thread_local! {
    static EPOCH: Instant = Instant::now();
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SystemTime(Duration);

impl SystemTime {
    pub(super) fn now() -> Self {
        Self(EPOCH.with(Instant::elapsed))
    }

    pub(super) fn elapsed(&self) -> Option<Duration> {
        Self::now().0.checked_sub(self.0)
    }
}
