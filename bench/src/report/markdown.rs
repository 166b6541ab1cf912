//! The report as Markdown. The alternate form shows the charts too.

use std::fmt::{Display, Formatter, Result};

use super::{Comparison, Curves, Origin, Ratio, Report, Role, Row, count, curves::Point, time};
use crate::held::{self, Held};

const SETTINGS: &str = "tairlock and the bare commands set `TCP_NODELAY`. Another library has its \
    `defaults`, polls every `2 ms`, or is `tuned`: it polls each millisecond, and only then sets \
    `TCP_NODELAY`.";
const ARRIVALS: &str = "For random arrivals, a cell has p50 / **p99** in ms, and the range of p99 \
    over the rounds. A failed or unfinished call counts as ∞. A subject whose p99 is ∞ gets no \
    higher load.";

type Column<T> = (&'static str, fn(&T) -> String);

const SPEED: [Column<Row>; 5] =
    [
        ("", |row| {
            if row.role == Role::Own { format!("**{}**", row.subject) } else { row.subject.clone() }
        }),
        ("calls/s", |row| count(row.per_second)),
        ("ratio", |row| row.ratio.text()),
        ("p50", |row| time(row.p50)),
        ("p99", |row| time(row.p99)),
    ];
const GAIN: Column<Row> = ("gain", |row| row.gain.as_ref().map(Ratio::text).unwrap_or_default());
const SHARES: [Column<Row>; 2] =
    [("longest", |row| time(row.longest)), ("fairness", |row| format!("{:.2}", row.fairness))];
const TURNS: [Column<Row>; 2] =
    [("swaps", |row| format!("{:.1} %", row.swaps * 100.0)), ("gap", |row| time(row.gap))];
const COST: [Column<Row>; 4] = [
    ("client CPU", |row| time(row.client_cpu)),
    ("server CPU", |row| time(row.server_cpu)),
    ("reads", |row| format!("{:.2}", row.reads)),
    ("commands", |row| format!("{:.1}", row.commands)),
];
const SCRIPTS: Column<Row> = ("scripts", |row| format!("{:.1}", row.scripts));
const HELD: [Column<Held>; 7] = [
    ("", |held| held.subject.clone()),
    ("leases", |held| count(held.leases.into())),
    ("keys at the end", |held| count(held.kept.into())),
    ("client CPU", |held| format!("{:.2} µs", held.client_cpu * 1e6)),
    ("server CPU", |held| format!("{:.2} µs", held.server_cpu * 1e6)),
    ("reads/s", |held| count(held.reads_per_second)),
    ("bytes of a lease and its task", |held| count(held.bytes_per_lease as f64)),
];

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        writeln!(
            f,
            "# Benchmark results\n\n`{}` wrote this page with revision {}, on {}.",
            self.origin.command, self.origin.revision, self.origin.machine
        )?;
        if f.alternate() {
            let page = "[The benchmark's page](../../bench/README.md)";
            writeln!(f, "{page} explains the subjects and the columns.")?;
        }
        writeln!(f, "\n{SETTINGS}")?;
        if !self.arrivals.is_empty() {
            writeln!(f, "\n{ARRIVALS}")?;
        }
        if f.alternate() && self.arrivals.iter().any(|curves| curves.panel.is_some()) {
            writeln!(f, "\n![The p99 of updates and locks against their load](arrivals.svg)")?;
        }
        self.arrivals.iter().try_for_each(|curves| curves.fmt(f))?;
        self.comparisons.iter().try_for_each(|comparison| comparison.fmt(f))?;
        if !self.held.is_empty() {
            writeln!(f, "\n## {}\n", held::TITLE)?;
            table(f, &HELD, &self.held)?;
        }
        Ok(())
    }
}

impl Display for Comparison {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        writeln!(f, "\n## {}\n", self.title)?;
        if let Some(name) = self.chart.as_ref().filter(|_| f.alternate()) {
            writeln!(f, "![The figures of the next table as bars]({name}.svg)\n")?;
        }
        source(f, self.origin.as_ref(), &self.server)?;
        let mut columns = SPEED.to_vec();
        if self.rows.iter().any(|row| row.gain.is_some()) {
            columns.insert(3, GAIN);
        }
        if self.callers > 1 {
            columns.extend(SHARES);
        }
        if self.rows.iter().any(|row| row.swaps > 0.0) {
            columns.extend(TURNS);
        }
        columns.extend(COST);
        if self.is_crowd {
            columns.push(SCRIPTS);
        }
        table(f, &columns, &self.rows)
    }
}

impl Display for Curves {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        writeln!(f, "\n## {}\n", self.title)?;
        source(f, self.origin.as_ref(), &self.server)?;
        let heads: Vec<_> = self.loads.iter().map(|&load| count(load.into())).collect();
        writeln!(f, "| calls/s | {} |\n|---|{}", heads.join(" | "), "---:|".repeat(heads.len()))?;
        self.curves.iter().try_for_each(|curve| {
            let cell = |load| curve.points.get(load).map(Point::to_string).unwrap_or_default();
            let cells: Vec<_> = self.loads.iter().map(cell).collect();
            writeln!(f, "| {} | {} |", curve.name, cells.join(" | "))
        })
    }
}

impl Display for Point {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let [lowest, highest] = self.range_of_p99().map(millis);
        write!(f, "{} / **{}** ({lowest}–{highest})", millis(self.p50()), millis(self.p99()))?;
        let calls = count(self.total(|round| round.calls) as f64);
        let failed = self.total(|round| round.failed);
        let unfinished = self.total(|round| round.unfinished);
        for (number, outcome) in [(failed, "failed"), (unfinished, "unfinished")] {
            if number > 0 {
                write!(f, "; {} of {calls} {outcome}", count(number as f64))?;
            }
        }
        Ok(())
    }
}

fn millis(seconds: f64) -> String {
    match seconds * 1e3 {
        f64::INFINITY => "∞".into(),
        short @ ..10.0 => format!("{short:.1}"),
        long => count(long),
    }
}

/// Writes the server of a table, and its run if that is not the run of the report.
fn source(f: &mut Formatter<'_>, origin: Option<&Origin>, server: &str) -> Result {
    if let Some(Origin { command, machine, revision }) = origin {
        writeln!(f, "`{command}` wrote this table with revision {revision}, on {machine}.")?;
    }
    writeln!(f, "{server}.\n")
}

fn table<T>(f: &mut Formatter<'_>, columns: &[Column<T>], rows: &[T]) -> Result {
    let heads: Vec<_> = columns.iter().map(|(head, _)| *head).collect();
    writeln!(f, "| {} |\n|---|{}", heads.join(" | "), "---:|".repeat(heads.len() - 1))?;
    rows.iter().try_for_each(|row| {
        let cells: Vec<_> = columns.iter().map(|(_, cell)| cell(row)).collect();
        writeln!(f, "| {} |", cells.join(" | "))
    })
}
