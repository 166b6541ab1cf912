//! [`Report`]: the medians of all rounds, and the machine that ran them.

mod chart;
mod curves;
mod line_chart;
mod markdown;

use std::{env, fs, path::Path, thread};

use anyhow::{Result, ensure};
pub(crate) use curves::{Curve, Curves};
use serde::{Deserialize, Serialize};

use crate::{held::Held, process::Build, round::Round, scenario::Scenario, subjects::Subject};

/// The figures of a run.
#[derive(Deserialize, Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    origin: Origin,
    pub(crate) arrivals: Vec<Curves>,
    pub(crate) comparisons: Vec<Comparison>,
    pub(crate) held: Vec<Held>,
}

/// How and where figures were measured.
#[derive(Clone, Deserialize, Serialize)]
struct Origin {
    command: String,
    machine: String,
    revision: String,
}

/// The figures of a scenario.
#[derive(Deserialize, Serialize)]
pub(crate) struct Comparison {
    title: String,
    server: String,
    callers: usize,
    is_crowd: bool,
    chart: Option<String>,
    /// The run that has measured it, if that is not the run of its report.
    origin: Option<Origin>,
    rows: Vec<Row>,
}

/// The figures of a subject: medians of its rounds, except for `longest`. Times are in seconds.
#[derive(Deserialize, Serialize)]
struct Row {
    subject: String,
    role: Role,
    per_second: f64,
    /// The rate, divided by that of the first subject in the same round.
    ratio: Ratio,
    /// The rate, divided by that of the other revision in the same round.
    gain: Option<Ratio>,
    p50: f64,
    p99: f64,
    longest: f64,
    fairness: f64,
    /// The share of grants that went to another caller than the one before.
    swaps: f64,
    gap: f64,
    client_cpu: f64,
    server_cpu: f64,
    reads: f64,
    commands: f64,
    scripts: f64,
}

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
enum Role {
    /// tairlock as it is in the work tree.
    Own,
    OtherRevision,
    OtherLibrary,
    Baseline,
}

impl Role {
    fn of(subject: Subject) -> Self {
        if subject.is_own() {
            Self::Own
        } else if subject.is_other_library() {
            Self::OtherLibrary
        } else {
            Self::Baseline
        }
    }
}

/// The rounds of a subject, and those of the same subject in another revision.
pub(crate) struct Measured {
    pub(crate) subject: Subject,
    pub(crate) rounds: Vec<Round>,
    pub(crate) beside: Vec<Round>,
}

/// The ratios of two rates, round by round.
#[derive(Deserialize, Serialize)]
struct Ratio {
    median: f64,
    lowest: f64,
    highest: f64,
}

impl Ratio {
    fn new(rounds: &[Round], base: &[Round]) -> Self {
        let ratios =
            sorted(rounds.iter().zip(base).map(|(own, base)| own.per_second / base.per_second));
        let [lowest, median, highest] = [0, 50, 100].map(|percent| percentile(&ratios, percent));
        Self { median, lowest, highest }
    }

    fn text(&self) -> String {
        format!("{:.2} ({:.2}–{:.2})", self.median, self.lowest, self.highest)
    }
}

impl Report {
    pub(crate) fn new() -> Result<Self> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        let model = model.map_or(env::consts::ARCH, |(_, name)| name);
        let words: Vec<_> = ["bench/run".into()].into_iter().chain(env::args().skip(1)).collect();
        let origin = Origin {
            command: words.join(" "),
            revision: revision().unwrap_or_else(|| "unknown".into()),
            machine: format!("{} cores of {model}", thread::available_parallelism()?),
        };
        Ok(Self { origin, arrivals: Vec::new(), comparisons: Vec::new(), held: Vec::new() })
    }

    /// Returns the report in `folder`, with this run's scenarios in place of its own.
    pub(crate) fn amend(self, folder: &Path) -> Result<Self> {
        let mut saved: Self = serde_json::from_slice(&fs::read(folder.join("results.json"))?)?;
        ensure!(self.held.is_empty(), "held leases cannot be amended; use --save");
        for mut curves in self.arrivals {
            curves.origin = Some(self.origin.clone());
            match saved.arrivals.iter_mut().find(|old| old.title == curves.title) {
                Some(old) => *old = curves,
                None => saved.arrivals.push(curves),
            }
        }
        for mut comparison in self.comparisons {
            comparison.origin = Some(self.origin.clone());
            match saved.comparisons.iter_mut().find(|old| old.title == comparison.title) {
                Some(old) => *old = comparison,
                None => saved.comparisons.push(comparison),
            }
        }
        Ok(saved)
    }

    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        fs::write(folder.join("results.md"), format!("{self:#}"))?;
        fs::write(folder.join("results.json"), serde_json::to_string(self)? + "\n")?;
        line_chart::draw(&folder.join("arrivals.svg"), &self.arrivals)?;
        for comparison in &self.comparisons {
            if let Some(name) = &comparison.chart {
                chart::draw(&folder.join(format!("{name}.svg")), comparison)?;
            }
        }
        Ok(())
    }
}

impl Comparison {
    pub(crate) fn new(
        scenario: &Scenario,
        server: String,
        measured: &[Measured],
        build: Option<&Build>,
    ) -> Self {
        let (base, mut rows) = (&measured[0].rounds, Vec::new());
        for Measured { subject, rounds, beside } in measured {
            let build = build.filter(|_| !beside.is_empty());
            let gain = build.map(|_| Ratio::new(rounds, beside));
            let row = Row::new(subject.name(), Role::of(*subject), rounds, base);
            rows.push(Row { gain, ..row });
            let other = build.map(|build| build.name_of(*subject));
            rows.extend(other.map(|name| Row::new(name, Role::OtherRevision, beside, base)));
        }
        let &Scenario { callers, is_crowd, chart, .. } = scenario;
        let (title, chart) = (scenario.title.clone(), chart.map(String::from));
        Self { title, server, callers, is_crowd, chart, origin: None, rows }
    }
}

impl Row {
    fn new(subject: String, role: Role, rounds: &[Round], base: &[Round]) -> Self {
        let median = |of: fn(&Round) -> f64| percentile(&sorted(rounds.iter().map(of)), 50);
        Self {
            subject,
            role,
            per_second: median(|round| round.per_second),
            ratio: Ratio::new(rounds, base),
            gain: None,
            p50: median(|round| percentile(&round.latencies, 50)),
            p99: median(|round| percentile(&round.latencies, 99)),
            longest: rounds
                .iter()
                .map(|round| percentile(&round.latencies, 100))
                .fold(0.0, f64::max),
            fairness: median(|round| round.fairness),
            swaps: median(|round| {
                round.gaps.len() as f64 / (round.latencies.len().max(2) - 1) as f64
            }),
            gap: median(|round| percentile(&sorted(round.gaps.iter().copied()), 50)),
            client_cpu: median(|round| round.per_call.client_cpu),
            server_cpu: median(|round| round.per_call.server_cpu),
            reads: median(|round| round.per_call.reads),
            commands: median(|round| round.per_call.commands),
            scripts: median(|round| round.per_call.scripts),
        }
    }
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

fn percentile(sorted: &[f64], percent: usize) -> f64 {
    sorted.get(sorted.len() * percent / 100).or(sorted.last()).copied().unwrap_or_default()
}

/// Returns seconds as text with two or three digits.
fn time(seconds: f64) -> String {
    let (value, unit) = if seconds < 1e-3 { (seconds * 1e6, "µs") } else { (seconds * 1e3, "ms") };
    format!("{value:.*} {unit}", usize::from(value < 10.0))
}

/// Returns a count as text with separators of thousands.
fn count(value: f64) -> String {
    match value.round() as u64 {
        small @ ..1_000 => small.to_string(),
        large => format!("{},{:03}", count((large / 1_000) as f64), large % 1_000),
    }
}

/// Returns the commit of the checkout, with a mark if files have changed since.
fn revision() -> Option<String> {
    let arguments = ["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"];
    let output = std::process::Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
