//! The search for a test that kills a mutant.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use anyhow::Result;

use crate::{
    baseline::Test,
    journal::{Entry, Kill},
    mutant::Mutant,
    process::{Exit, Outcome, Switch},
    suite::Level,
};

/// The tests of a level, and the kills that they have made.
pub(crate) struct Search {
    level: Level,
    tests: Vec<Test>,
    /// The time for the tests that a mutant passes.
    budget: Duration,
    /// The functions in which a test has killed, by the file and the title of the test.
    kills: Mutex<HashMap<(String, String), Vec<String>>>,
}

impl Search {
    pub(crate) fn new(level: Level, tests: Vec<Test>, budget: Duration) -> Self {
        let budget = if level == Level::Unit { Duration::MAX } else { budget };
        Self { level, tests, budget, kills: Mutex::default() }
    }

    /// Runs the tests that reach `probe` until one fails, or the budget is spent.
    pub(crate) fn run(&self, mutant: &Mutant, probe: u32, last: Option<&Kill>) -> Result<Entry> {
        let reaching = self.tests.iter().filter(|test| test.baseline.probes.contains(&probe));
        let is_last = |test: &Test| last.is_some_and(|kill| kill.test == test.title);
        let mut tests: Vec<_> = reaching.collect();
        tests.sort_by_cached_key(|test| (!is_last(test), self.cost(test, mutant)));

        // Random sequences reach too much to be early in the order, but check all that they reach.
        let is_meant = |test: &&&Test| {
            test.program.suite.folders.iter().any(|folder| mutant.name.starts_with(folder))
        };
        let broadest = tests.iter().filter(is_meant).max_by_key(|test| test.baseline.probes.len());
        let broadest = broadest.map(|test| &test.title);

        let (mut spent, mut passed) = (Duration::ZERO, 0);
        for (at, test) in tests.iter().enumerate() {
            let is_exhaustive = test.program.suite.is_exhaustive && is_meant(&test);
            let is_due = at == 0 || is_exhaustive || broadest == Some(&test.title);
            if !is_due && spent + test.baseline.time > self.budget {
                continue;
            }
            let limit = self.limit(test.baseline.time);
            let outcome = run(test, Switch::On(mutant.id), limit)?;
            spent += outcome.time;
            if outcome.exit == Exit::Passed {
                passed += 1;
            } else if let Some(exit) = self.confirm(test, mutant)? {
                let mut kills = self.kills.lock().expect("no job panics");
                let key = (mutant.file.clone(), test.title.clone());
                kills.entry(key).or_default().push(mutant.function.clone());
                let (test, hangs) = (test.title.clone(), exit == Exit::Hung);
                return Ok(Entry::Killed(Kill { level: self.level, test, hangs }));
            }
        }
        Ok(Entry::Alive { passed, reaching: tests.len() })
    }

    /// Estimates the time that `test` needs for a kill. A test that reaches little checks it closely.
    fn cost(&self, test: &Test, mutant: &Mutant) -> u128 {
        let kills = self.kills.lock().expect("no job panics");
        let killed = kills.get(&(mutant.file.clone(), test.title.clone()));
        let nearby = killed.map_or(0, |all| if all.contains(&mutant.function) { 4 } else { 1 });
        let place = format!("{} {}", mutant.name.split('.').next().unwrap_or(""), mutant.function);
        let words = place.split(|letter: char| !letter.is_alphabetic());
        let named =
            words.filter(|word| word.len() > 3 && test.title.contains(&word.to_lowercase()));
        let cost = (test.baseline.time.as_micros() + 5_000) * test.baseline.probes.len() as u128;
        cost >> (2 * (nearby + named.count().min(3)))
    }

    /// Returns the time after which a test hangs, if it usually takes `time`.
    fn limit(&self, time: Duration) -> Duration {
        4 * time + Duration::from_secs(if self.level == Level::Unit { 1 } else { 2 })
    }

    /// Rules out chance and load: the test has to pass without the mutant, and then fail again.
    fn confirm(&self, test: &Test, mutant: &Mutant) -> Result<Option<Exit>> {
        let control = run(test, Switch::Off, self.limit(test.baseline.time))?;
        if control.exit != Exit::Passed {
            return Ok(None);
        }
        let limit = self.limit(control.time.max(test.baseline.time));
        let exit = run(test, Switch::On(mutant.id), limit)?.exit;
        Ok((exit != Exit::Passed).then_some(exit))
    }
}

fn run(test: &Test, switch: Switch, limit: Duration) -> Result<Outcome> {
    test.program.run(Some(&test.baseline.name), switch, limit)
}
