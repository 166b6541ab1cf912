//! The calls of a round. They are drawn from a seed, so that every subject meets the same calls.

use std::time::Duration;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

/// What the calls of a service look like, at any load.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) struct Traffic {
    pub(super) instances: usize,
    /// The number of keys. By Zipf's law, the first key gets n times the calls of the nth.
    pub(super) keys: usize,
    /// The mean time under a lock, or in the body of an update.
    pub(super) work: Duration,
}

/// A planned call.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    /// The time since the start of the round.
    pub(super) at: Duration,
    pub(super) key: usize,
    pub(super) work: Duration,
}

impl Traffic {
    /// Returns the arrivals at each instance, from a Poisson process of `load` calls a second.
    pub(super) fn plan(self, load: u32, time: Duration, seed: u64) -> Vec<Vec<Arrival>> {
        let mut total_weight = 0.0;
        let mut cumulative_weights = Vec::new();
        for rank in 1..=self.keys {
            total_weight += 1.0 / rank as f64;
            cumulative_weights.push(total_weight);
        }
        let mut random = Rng::with_seed(seed);
        let mut plans = vec![Vec::new(); self.instances];
        let mut at = Duration::ZERO;
        while at < time {
            let drawn = random.f64() * total_weight;
            let key = cumulative_weights.partition_point(|&weight| weight < drawn);
            // Work of a fixed length could fall into step with a library that polls.
            let work = self.work.mul_f64((1.0 + 4.0 * random.f64()) / 3.0);
            plans[random.usize(..self.instances)].push(Arrival { at, key, work });
            let exponential = -(1.0 - random.f64()).ln();
            at += Duration::from_secs_f64(exponential / f64::from(load));
        }
        plans
    }
}
