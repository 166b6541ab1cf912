//! The mutants meet every test of the simulation, which `tests/mutation` selects by name.

use std::fs;

use tairlock_tidy::files::{files, root};

const SUITES: &str = "tests/mutation/src/suite.rs";
const SIMULATION: &str = "tests/offline/tests/real_clients";

/// The beginnings of the names of tests that no mutant needs to meet.
const EXCLUDED: [&str; 4] = [
    // These test the simulation and its checker, and not the product.
    "network::",
    "locks::planted::",
    "locks::seed_replays",
    // Its runs are long, and the test of one absent waiter is selected.
    "locks::waiting::five_hundred_absent_waiters",
];

/// Returns the names of the simulation's tests, with their modules.
fn tests() -> Vec<String> {
    let mut names = Vec::new();
    for file in files(SIMULATION, ".rs") {
        let path = file.path[SIMULATION.len() + 1..].trim_end_matches(".rs");
        let module = path.trim_end_matches("/mod").replace('/', "::");
        for test in file.text.split("#[test]").skip(1) {
            names.push(format!("{module}::{}", between(test, "fn ", "(")));
        }
    }
    names
}

/// Returns the prefixes of the `suites` that run the simulation.
fn prefixes(suites: &str) -> impl Iterator<Item = &str> {
    let simulated = suites.split("Suite {").filter(|it| it.contains("\"real_clients\""));
    simulated.flat_map(|it| between(it, "prefixes: &[", "]").split('"').skip(1).step_by(2))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).expect(start).1.split_once(end).expect(end).0
}

#[test]
fn every_test_of_the_simulation_is_selected_or_excluded() {
    let (suites, tests) = (fs::read_to_string(root().join(SUITES)).expect(SUITES), tests());
    let known: Vec<_> = prefixes(&suites).chain(EXCLUDED).collect();
    let omitted: Vec<_> =
        tests.iter().filter(|test| !known.iter().any(|it| test.starts_with(it))).collect();
    assert!(omitted.is_empty(), "name these in {SUITES}, or exclude them here: {omitted:#?}");
    let stale: Vec<_> =
        known.iter().filter(|it| !tests.iter().any(|test| test.starts_with(*it))).collect();
    assert!(stale.is_empty(), "no test begins with {stale:?}");
}
