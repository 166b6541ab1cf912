//! A run of each test without a mutant, for its time and the probes that it reaches.

use std::{collections::HashSet, fs, path::Path, time::Duration};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{
    jobs,
    process::{Exit, Program, Switch},
    suite::Level,
};

/// The time after which a test is too slow for the budget of a mutant.
const TOO_SLOW: Duration = Duration::from_secs(8);

#[derive(Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub(crate) name: String,
    pub(crate) time: Duration,
    pub(crate) probes: HashSet<u32>,
}

/// A test that passes without a mutant.
pub(crate) struct Test {
    pub(crate) program: Program,
    pub(crate) baseline: Baseline,
    /// The name with that of its suite.
    pub(crate) title: String,
}

/// Returns the tests of `program`. They run only if it was built since the last time.
pub(crate) fn tests(program: &Program, folder: &Path, jobs: usize) -> Result<Vec<Test>> {
    let suite = program.suite;
    // Two suites may have one target.
    let path = folder.join(format!("baseline-{}-{}.json", suite.target, suite.prefixes.len()));
    let built = fs::metadata(&program.path)?.modified()?;
    let key = format!("{built:?} {:?} {:?}", suite.prefixes, suite.environment);
    let cached = serde_json::from_slice::<(String, _)>(&fs::read(&path).unwrap_or_default());
    let baselines: Vec<Baseline> = match cached {
        Ok((old, baselines)) if old == key => baselines,
        _ => {
            let baselines = measure(program, jobs)?;
            fs::write(path, serde_json::to_vec(&(key, &baselines))?)?;
            baselines
        }
    };
    let test = |baseline: Baseline| {
        let title = format!("{}: {}", suite.target, baseline.name);
        Test { program: program.clone(), baseline, title }
    };
    Ok(baselines.into_iter().map(test).collect())
}

fn measure(program: &Program, jobs: usize) -> Result<Vec<Baseline>> {
    let is_unit = program.suite.level == Level::Unit;
    let limit = if is_unit || !program.suite.folders.is_empty() { 15 * TOO_SLOW } else { TOO_SLOW };
    let title = format!("tests of {} without a mutant", program.suite.target);
    let baselines = jobs::map(&title, jobs, &program.list()?, |name| {
        let outcome = program.run(Some(name), Switch::Record, limit)?;
        if outcome.exit != Exit::Passed {
            ensure!(!is_unit, "the unit test {name} fails without a mutant");
            let reason = if outcome.exit == Exit::Hung { "is too slow" } else { "fails" };
            eprintln!("left out, because it {reason}: {name}");
            return Ok(None);
        }
        let probes = outcome.probes.into_iter().collect();
        Ok(Some(Baseline { name: name.clone(), time: outcome.time, probes }))
    })?;
    Ok(baselines.into_iter().flatten().collect())
}
