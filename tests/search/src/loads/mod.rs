//! The table of loads: the latency, the rate and the failures of updates on busy values.

mod figures;
mod fleet;
mod instance;
pub mod link;
mod load;
mod row;
mod table;
#[cfg(test)]
mod tests;

use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use tairlock_offline::random::Random;

use self::{row::Row, table::loads};
use crate::on_all_cores;

/// The number of runs of each load.
pub const SEEDS: u64 = 8;

/// Measures the loads that have `text` in their names.
pub fn measure(text: &str, seeds: Range<u64>) -> Result<Vec<Row>> {
    let mut loads = loads();
    loads.retain(|(name, _)| name.contains(text));
    ensure!(!loads.is_empty(), "no load has {text:?} in its name");
    ensure!(!seeds.is_empty(), "a load needs at least one seed");
    Ok(on_all_cores(&loads, |(name, load)| Row::measure(name, load, seeds.clone())))
}

/// Prints the table, and returns whether each row keeps its limits.
pub fn report(rows: &[Row], baseline: Option<&[Row]>) -> Result<bool> {
    let mut violations = Vec::new();
    println!("{}", Row::HEADER);
    for (name, load) in loads() {
        let Some(row) = rows.iter().find(|it| it.name == name) else { continue };
        let before = baseline.map(|rows| {
            let found = rows.iter().find(|it| it.name == name);
            found.map(|it| &it.figures).with_context(|| format!("the baseline lacks {name:?}"))
        });
        let before = before.transpose()?;
        println!("{}", row.line(before));
        let objections = before.map(|it| row.objections(&load, it)).unwrap_or_default();
        if !objections.is_empty() {
            violations.push(format!("{name:?} VIOLATION {}", objections.join("; ")));
        }
    }
    println!("{}", violations.join("\n"));
    println!("loads: {} passed, {} failed", rows.len() - violations.len(), violations.len());
    Ok(violations.is_empty())
}

/// Draws a number above 0 and up to 1.
pub fn uniform(random: &mut Random) -> f64 {
    random.between(1, 1_000_000) as f64 / 1e6
}

/// Draws an exponentially distributed number whose mean is 1.
pub fn exponential(random: &mut Random) -> f64 {
    -uniform(random).ln()
}
