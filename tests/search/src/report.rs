//! Prints the violations and the totals of a search.

use anyhow::{Context as _, Result};

use crate::{judge::Finding, scenario::Scenario, step_back::Change, totals::Totals};

/// Returns whether the search passes.
pub fn report(findings: &[Finding], baseline: Option<&[Finding]>, shows_all: bool) -> Result<bool> {
    let (mut totals, mut earlier) = (Totals::default(), Totals::default());
    for finding @ Finding { seed, verdict, evidence, .. } in findings {
        let (scenario, mut change) = (Scenario::draw(*seed), None);
        if let Some(baseline) = baseline {
            let before = baseline.iter().find(|it| it.seed == *seed);
            let before = before.with_context(|| format!("the baseline lacks seed {seed}"))?;
            change = Change::between(&scenario, before, finding);
            earlier.add(before, None);
        }
        let is_violation = totals.add(finding, change);
        if is_violation || shows_all {
            let mark = if is_violation { " VIOLATION" } else { "" };
            let change = change.map(|it| format!(", {it:?}")).unwrap_or_default();
            println!("seed {seed}{mark} {verdict:?}{change}: {evidence}\n    {scenario:?}");
        }
    }
    let objections = totals.objections(baseline.map(|_| &earlier));
    for objection in &objections {
        println!("the search FAILS: {objection}");
    }
    let Totals { seeds, verdicts, changes, violations, .. } = &totals;
    if baseline.is_some() {
        let percent = earlier.served_percent();
        println!("beside the baseline, which serves {percent:.1} %: {changes:?}");
    }
    let percent = totals.served_percent();
    println!("{verdicts:?}; on average, {percent:.1} % of a seed's calls are served");
    let (failed, tolerated) =
        if objections.is_empty() { (0, *violations) } else { (*violations, 0) };
    println!("search: {} passed, {failed} failed, {tolerated} tolerated", seeds - violations);
    Ok(objections.is_empty())
}
