//! [`Figures`]: what the runs of one load have measured.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tairlock_core::value::DEFAULT_TIMEOUT;

use super::{
    fleet::{Call, Played},
    load::{Arrivals, Load},
};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Figures {
    /// Percentiles of all runs' calls, in milliseconds. A failed call counts as a timeout.
    pub p50: f64,
    pub p99: f64,
    /// The updates a second.
    pub rate: f64,
    /// The failed calls of a run: the mean, and the most.
    pub failed: f64,
    pub most_failed: f64,
    /// The mean of the runs' [smallest shares](smallest_share).
    pub share: f64,
    /// The bodies and the commands for each update.
    pub bodies: f64,
    pub commands: f64,
}

impl Figures {
    pub fn of(load: &Load, runs: &[Played]) -> Self {
        let time = |call: &Call| if call.is_served { call.took } else { DEFAULT_TIMEOUT };
        let timed = runs.iter().flat_map(|it| &it.calls).filter(|it| it.arrived >= load.timed_from);
        let mut times: Vec<Duration> = timed.map(time).collect();
        times.sort_unstable();
        let percentile = |nth: usize| rounded(times[times.len() * nth / 100].as_secs_f64() * 1e3);
        let mean =
            |of: &dyn Fn(&Played) -> f64| runs.iter().map(of).sum::<f64>() / runs.len() as f64;
        let failed = |run: &Played| count(run, |it| !it.is_served);
        let served = mean(&|run| count(run, |it| it.is_served));
        let in_time = mean(&|run| count(run, |it| it.is_served && it.is_in_time));
        Self {
            p50: percentile(50),
            p99: percentile(99),
            rate: rounded(in_time / load.lasts.as_secs_f64()),
            failed: rounded(mean(&failed)),
            most_failed: runs.iter().map(failed).fold(0.0, f64::max),
            share: rounded(mean(&|run| smallest_share(load, run))),
            bodies: rounded(mean(&|run| run.bodies as f64) / served),
            commands: rounded(mean(&|run| run.commands as f64) / served),
        }
    }
}

/// Returns the updates of the client that did worst: as a part of its own calls if those arrive at
/// random, and of the clients' mean if they loop.
fn smallest_share(load: &Load, run: &Played) -> f64 {
    let mean = count(run, |it| it.is_served && it.is_in_time) / load.roles.len() as f64;
    let shares = load.roles.iter().enumerate().map(|(client, role)| {
        let own = |counts: fn(&Call) -> bool| count(run, |it| it.client == client && counts(it));
        match role.arrivals {
            Arrivals::Random(_) | Arrivals::Together(_) => own(|it| it.is_served) / own(|_| true),
            Arrivals::Loop { .. } => own(|it| it.is_served && it.is_in_time) / mean,
        }
    });
    shares.fold(1.0, f64::min)
}

fn count(run: &Played, counts: impl Fn(&Call) -> bool) -> f64 {
    run.calls.iter().filter(|it| counts(it)).count() as f64
}

/// Keeps the baseline's file readable.
fn rounded(figure: f64) -> f64 {
    (figure * 1e3).round() / 1e3
}
