//! [`Load`]: a fleet of clients, and the updates that they make.

use std::time::Duration;

use tairlock_core::value::{DEFAULT_ATTEMPTS, DEFAULT_TIMEOUT};

use crate::ms;

pub const fn us(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// When a client's calls begin.
#[derive(Clone, Copy, Debug)]
pub enum Arrivals {
    /// At random, this many times a second, whatever has become of earlier calls.
    Random(f64),
    /// In this interval, at the same moment as every other client, as after a broadcast.
    Together(Duration),
    /// Each task calls again when its call has ended, after a random pause of up to `think`.
    Loop { tasks: usize, think: Duration },
}

/// The part that one client plays in a load.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    pub arrivals: Arrivals,
    pub round_trip: Duration,
    /// The mean time of a body.
    pub body: Duration,
    pub subject: Subject,
    pub max_attempts: u32,
    pub timeout: Duration,
}

/// The way in which a call adds one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// `#[optimistic_retry]` on one value.
    Update,
    /// The attribute on the shared value and on one of the client's own.
    MultiKey,
    /// The attribute with `guard`, under a lock of the client's own.
    Guarded,
    /// `EXGET`, and then `EXCAS` until it succeeds. It obeys only a lowered `max_attempts`.
    Bare,
}

/// What a load must reach, beyond the limits that hold for every load.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// A p99 of at most 1.5 times the bare loop's.
    NearBare,
    /// A p99 of at most this time.
    AtMost(Duration),
    /// No more failed calls than the bare loop has with as many attempts.
    ReliableAsBare,
}

#[derive(Clone, Debug)]
pub struct Load {
    pub roles: Vec<Role>,
    /// The number of values, whose popularity follows Zipf's law.
    pub values: usize,
    pub may_claim: bool,
    pub is_blocking: bool,
    /// The mean time for which a reply occupies a processor that all clients share. A body occupies
    /// it for a fifth of that time.
    pub processor_time: Duration,
    /// The number of further calls in the first 200 ms.
    pub burst: u32,
    /// The time for which calls begin.
    pub lasts: Duration,
    /// The time from which calls count for the percentiles.
    pub timed_from: Duration,
    /// The limit of p50, as a multiple of the baseline's.
    pub p50_factor: f64,
    /// The number of runs for each seed: more than one if a few long waits decide the figures.
    pub repeats: u64,
    pub target: Option<Target>,
}

impl Load {
    /// Returns a load of `rate` random arrivals a second, over all clients.
    pub fn random(clients: usize, rate: u32) -> Self {
        let arrivals = Arrivals::Random(f64::from(rate) / clients as f64);
        // A light load needs more time for enough calls beyond its p99.
        Self::new(clients, arrivals).lasting((ms(2_000_000) / rate).max(ms(3_000)))
    }

    /// Returns a load of four bursts, each with one call of every client.
    pub fn together(clients: usize) -> Self {
        Self::new(clients, Arrivals::Together(ms(2_000))).lasting(ms(10_000))
    }

    pub fn looping(clients: usize, tasks: usize, think: Duration) -> Self {
        Self::new(clients, Arrivals::Loop { tasks, think })
    }

    fn new(clients: usize, arrivals: Arrivals) -> Self {
        let role = Role {
            arrivals,
            round_trip: us(700),
            body: Duration::ZERO,
            subject: Subject::Update,
            max_attempts: DEFAULT_ATTEMPTS,
            timeout: DEFAULT_TIMEOUT,
        };
        Self {
            roles: vec![role; clients],
            values: 1,
            may_claim: true,
            is_blocking: false,
            processor_time: Duration::ZERO,
            burst: 0,
            lasts: ms(3_000),
            timed_from: Duration::ZERO,
            p50_factor: 1.25,
            repeats: 1,
            target: None,
        }
    }

    pub fn round_trip(mut self, time: Duration) -> Self {
        self.roles.iter_mut().for_each(|role| role.round_trip = time);
        self
    }

    pub fn body(mut self, time: Duration) -> Self {
        self.roles.iter_mut().for_each(|role| role.body = time);
        self
    }

    pub fn max_attempts(mut self, count: u32) -> Self {
        self.roles.iter_mut().for_each(|role| role.max_attempts = count);
        self
    }

    pub fn subject(mut self, subject: Subject) -> Self {
        self.roles.iter_mut().for_each(|role| role.subject = subject);
        self
    }

    /// Changes the role of one client.
    pub fn but_one(mut self, change: impl FnOnce(&mut Role)) -> Self {
        change(&mut self.roles[0]);
        self
    }

    pub fn lasting(self, lasts: Duration) -> Self {
        Self { lasts, ..self }
    }

    pub fn target(self, target: Target) -> Self {
        Self { target: Some(target), ..self }
    }
}
