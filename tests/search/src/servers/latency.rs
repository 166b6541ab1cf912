//! [`Latency`]: the time that replies take on an idle server.

use std::time::Duration;

use tairlock_offline::{random::Random, world::now};

use crate::ms;

#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    /// The range of the usual round trips.
    pub shortest: Duration,
    pub longest: Duration,
    /// The round trip of one reply in a hundred.
    pub rare: Duration,
}

impl Latency {
    pub const NEAR: Self = Self { shortest: Duration::from_micros(300), ..Self::of(ms(1)) };

    pub const fn of(time: Duration) -> Self {
        Self { shortest: time, longest: time, rare: time }
    }

    /// Returns the part of a round trip that the request takes. Beyond 30 ms, it is the server that is slow.
    pub fn one_way(self) -> Duration {
        self.shortest.min(ms(30)) / 2
    }

    /// Returns the time of a reply that is sent now.
    ///
    /// It depends on the time, and not on earlier draws. So a revision that sends one command more meets the same network.
    pub(super) fn way_back(self, seed: u64) -> Duration {
        let mut random = Random::new(Random::new(seed).next() ^ (now().as_millis() as u64 / 4));
        let usual =
            self.shortest + (self.longest - self.shortest) * random.below(1_001) as u32 / 1_000;
        (if random.chance(10) { self.rare } else { usual }) - self.one_way()
    }
}
