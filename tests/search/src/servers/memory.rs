//! [`Memory`]: the limit of a server under `volatile-lru`, and a cache that shares it.

use std::time::Duration;

use tairlock_offline::world::now;

/// The bytes that a cache writes in a second. It is just below the speed that the client assumes.
const FILL_SPEED: f64 = 9e9;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Memory {
    limit: u64,
    /// The time from which the cache fills the empty half.
    filled_from: Option<Duration>,
    pub(super) evicted: u64,
}

impl Memory {
    /// Returns a server that is half full, and that has `evicted` keys long ago.
    pub const fn new(limit: u64, evicted: u64) -> Self {
        Self { limit, filled_from: None, evicted }
    }

    /// Returns it without the count, as after a restart.
    pub(super) const fn restarted(self) -> Self {
        Self { evicted: 0, ..self }
    }

    /// Lets the cache begin, and returns the time after which the server is full. It stays full.
    pub fn fill(&mut self) -> Duration {
        self.filled_from = Some(now());
        Duration::from_secs_f64(self.limit as f64 / 2.0 / FILL_SPEED)
    }

    /// Returns its section of `INFO`.
    pub(super) fn info(&self) -> String {
        let filled = self.filled_from.map_or(0.0, |it| (now() - it).as_secs_f64() * FILL_SPEED);
        let (limit, used) = (self.limit, self.limit.min(self.limit / 2 + filled as u64));
        format!(
            "# Memory\r\nused_memory:{used}\r\nmaxmemory:{limit}\r\nmaxmemory_policy:volatile-lru\r\n"
        )
    }
}
