//! Prints the violations and the totals of a search.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};

use crate::{
    judge::{Finding, Verdict},
    scenario::Scenario,
    step_back::Change,
};

/// Returns whether all laws hold.
pub fn report(findings: &[Finding], baseline: Option<&[Finding]>, shows_all: bool) -> Result<bool> {
    let (mut verdicts, mut failed) = (BTreeMap::<Verdict, usize>::new(), 0);
    let mut changes = BTreeMap::<Change, usize>::new();
    for finding @ Finding { seed, verdict, evidence, .. } in findings {
        let (scenario, mut change) = (Scenario::draw(*seed), None);
        if let Some(baseline) = baseline {
            let before = baseline.iter().find(|it| it.seed == *seed);
            let before = before.with_context(|| format!("the baseline lacks seed {seed}"))?;
            change = Change::between(&scenario, before, finding);
        }
        *verdicts.entry(*verdict).or_default() += 1;
        change.into_iter().for_each(|it| *changes.entry(it).or_default() += 1);
        let is_violation = verdict.is_violation() || change == Some(Change::StepBack);
        if is_violation || shows_all {
            let mark = if is_violation { " VIOLATION" } else { "" };
            let change = change.map(|it| format!(", {it:?}")).unwrap_or_default();
            println!("seed {seed}{mark} {verdict:?}{change}: {evidence}\n    {scenario:?}");
        }
        failed += usize::from(is_violation);
    }
    let is_balanced = changes.get(&Change::WorseAtALimit) <= changes.get(&Change::BetterAtALimit);
    if !is_balanced {
        println!("all seeds: VIOLATION more of those at a limit have become worse than better");
    }
    if baseline.is_some() {
        println!("beside the baseline: {changes:?}");
    }
    let shares: f64 = findings.iter().map(|it| it.served.0 as f64 / it.served.1 as f64).sum();
    let percent = 100.0 * shares / findings.len() as f64;
    println!("{verdicts:?}; on average, {percent:.1} % of a seed's calls are served");
    println!("search: {} passed, {failed} failed", findings.len() - failed);
    Ok(failed == 0 && is_balanced)
}
