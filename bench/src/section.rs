//! [`Section`]: the work of a caller under its lock.

use std::time::{Duration, Instant};

use anyhow::Result;

/// The way in which a caller holds a key.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Exclusive,
    Read,
    Permit,
    /// A permit that stays taken for a second, as one of [`RATE`].
    Paced,
    /// The locks of [`several_keys`], all at once.
    Several,
}

pub(crate) fn several_keys(key: &str) -> impl Iterator<Item = String> {
    (0..100).map(move |number| format!("{key}:{number}"))
}

/// The size of the semaphore of [`Mode::Permit`].
pub(crate) const PERMITS: u32 = 8;

/// The grants a second of [`Mode::Paced`].
pub(crate) const RATE: u32 = 50;

/// The work of a caller under its lock, with the times at which it began and ended.
pub(crate) struct Section {
    pub(crate) mode: Mode,
    pub(crate) length: Duration,
    pub(crate) times: Option<(Instant, Instant)>,
}

impl Section {
    pub(crate) const fn new(mode: Mode, length: Duration) -> Self {
        Self { mode, length, times: None }
    }

    /// Returns the time under the lock, which is zero for an update.
    pub(crate) fn held(&self) -> Duration {
        self.times.map_or(Duration::ZERO, |(began, ended)| ended - began)
    }

    pub(crate) async fn run(&mut self) -> Result<()> {
        let began = Instant::now();
        work(self.length).await?;
        self.times = Some((began, if self.length.is_zero() { began } else { Instant::now() }));
        Ok(())
    }
}

/// Waits as for a database.
pub(crate) async fn work(time: Duration) -> Result<()> {
    if time >= Duration::from_secs(1) {
        tokio::time::sleep(time).await;
    } else if !time.is_zero() {
        // The timers of tokio would make 2 ms of 1 ms.
        tokio_timerfd::sleep(time).await?;
    }
    Ok(())
}
