//! [`Curves`]: the latency of calls that arrive at random, by their load.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Origin, percentile, sorted};
use crate::{
    arrivals::{round::Round, service::Service},
    subjects::Subject,
};

/// The figures of a service.
#[derive(Deserialize, Serialize)]
pub(crate) struct Curves {
    pub(super) title: String,
    pub(super) server: String,
    pub(super) panel: Option<String>,
    /// The run that has measured it, if that is not the run of its report.
    pub(super) origin: Option<Origin>,
    pub(super) loads: Vec<u32>,
    pub(super) curves: Vec<Curve>,
}

impl Curves {
    pub(crate) fn new(service: &Service, server: String, curves: Vec<Curve>) -> Self {
        Self {
            title: service.title.clone(),
            server,
            panel: service.panel.map(String::from),
            origin: None,
            loads: service.loads.to_vec(),
            curves,
        }
    }
}

/// The rounds of one subject, by their load.
#[derive(Deserialize, Serialize)]
pub(crate) struct Curve {
    pub(crate) subject: Subject,
    pub(super) name: String,
    pub(super) points: BTreeMap<u32, Point>,
}

impl Curve {
    pub(crate) const fn new(subject: Subject, name: String) -> Self {
        Self { subject, name, points: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, load: u32, round: Round) {
        self.points.entry(load).or_default().0.push(round);
    }

    /// Returns whether the subject has left 1 % of the calls unserved at a lower load.
    pub(crate) fn fails_below(&self, load: u32) -> bool {
        self.points.range(..load).any(|(_, point)| point.p99().is_infinite())
    }

    pub(super) fn is_other_revision(&self) -> bool {
        self.name != self.subject.name()
    }
}

/// The rounds at one load. Times are in seconds, and infinite for a call that was not served.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Point(Vec<Round>);

impl Point {
    pub(super) fn p50(&self) -> f64 {
        percentile(&self.times(|round| round.p50), 50)
    }

    pub(super) fn p99(&self) -> f64 {
        percentile(&self.times(|round| round.p99), 50)
    }

    pub(super) fn range_of_p99(&self) -> [f64; 2] {
        [0, 100].map(|percent| percentile(&self.times(|round| round.p99), percent))
    }

    pub(super) fn total(&self, of: fn(&Round) -> usize) -> usize {
        self.0.iter().map(of).sum()
    }

    fn times(&self, of: fn(&Round) -> Option<f64>) -> Vec<f64> {
        sorted(self.0.iter().map(|round| of(round).unwrap_or(f64::INFINITY)))
    }
}
