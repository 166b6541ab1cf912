//! [`Report`]: the medians of all rounds, and the machine that ran them.

mod chart;
mod markdown;

use std::{env, fs, path::Path, thread};

use anyhow::Result;
use serde::Serialize;

use crate::{held::Held, process::Build, round::Round, scenario::Scenario, subjects::Subject};

/// The figures of a run.
#[derive(Serialize)]
pub(crate) struct Report {
    command: String,
    machine: String,
    revision: String,
    pub(crate) comparisons: Vec<Comparison>,
    pub(crate) held: Vec<Held>,
}

/// The figures of a scenario.
#[derive(Serialize)]
pub(crate) struct Comparison {
    title: String,
    server: String,
    callers: usize,
    #[serde(skip)]
    is_crowd: bool,
    chart: Option<&'static str>,
    rows: Vec<Row>,
}

/// The figures of a subject: medians of its rounds, except for `longest`. Times are in seconds.
#[derive(Serialize)]
struct Row {
    subject: String,
    /// Whether it is tairlock as it is in the work tree.
    #[serde(skip)]
    is_own: bool,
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

/// The rounds of a subject, and those of the same subject in another revision.
pub(crate) struct Measured {
    pub(crate) subject: Subject,
    pub(crate) rounds: Vec<Round>,
    pub(crate) beside: Vec<Round>,
}

/// The ratios of two rates, round by round.
#[derive(Serialize)]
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
        Ok(Self {
            command: words.join(" "),
            revision: revision().unwrap_or_else(|| "unknown".into()),
            machine: format!("{} cores of {model}", thread::available_parallelism()?),
            comparisons: Vec::new(),
            held: Vec::new(),
        })
    }

    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        fs::write(folder.join("results.md"), format!("{self:#}"))?;
        fs::write(folder.join("results.json"), serde_json::to_string(self)? + "\n")?;
        for comparison in &self.comparisons {
            if let Some(name) = comparison.chart {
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
            let (is_own, gain) = (subject.is_own(), build.map(|_| Ratio::new(rounds, beside)));
            rows.push(Row { is_own, gain, ..Row::new(subject.name().into(), rounds, base) });
            rows.extend(build.map(|build| Row::new(build.name_of(*subject), beside, base)));
        }
        let &Scenario { callers, is_crowd, chart, .. } = scenario;
        Self { title: scenario.title.clone(), server, callers, is_crowd, chart, rows }
    }
}

impl Row {
    fn new(subject: String, rounds: &[Round], base: &[Round]) -> Self {
        let median = |of: fn(&Round) -> f64| percentile(&sorted(rounds.iter().map(of)), 50);
        Self {
            subject,
            is_own: false,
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
