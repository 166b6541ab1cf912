//! Runs the trials of a suite that builds its own list of them.

use std::{env, process::ExitCode};

use libtest_mimic::{Arguments, Trial};

/// Runs named groups of trials, by default on `threads` threads.
///
/// The trials of a group share something expensive, such as a cluster. nextest starts a process for each test, so it is shown each
/// group as one test. `cargo test` is shown the trials themselves.
pub fn run(groups: Vec<(String, Vec<Trial>)>, threads: usize) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(threads);
    let as_one = |(name, trials)| {
        Trial::test(name, move || {
            let all =
                Arguments { test_threads: Some(threads), quiet: true, ..Arguments::default() };
            let conclusion = libtest_mimic::run(&all, trials);
            match conclusion.num_failed {
                0 if conclusion.num_passed == 0 => Err("none of its cases ran".into()),
                0 => Ok(()),
                failed => Err(format!("{failed} of its cases failed").into()),
            }
        })
    };
    let trials = if env::var_os("NEXTEST").is_some() {
        groups.into_iter().map(as_one).collect()
    } else {
        groups.into_iter().flat_map(|(_, trials)| trials).collect()
    };
    run_at_least_one(&arguments, trials)
}

/// Runs the selected trials, and fails if a filter has left none.
///
/// # Panics
/// If none has run.
pub fn run_at_least_one(arguments: &Arguments, trials: Vec<Trial>) -> ExitCode {
    let conclusion = libtest_mimic::run(arguments, trials);
    let has_run = conclusion.num_passed + conclusion.num_failed > 0;
    assert!(has_run || arguments.list, "no test of this suite matches; --list shows them");
    conclusion.exit_code()
}
