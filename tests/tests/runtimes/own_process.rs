//! Runs a test again in a process of its own, which it may fork or freeze.

use std::{env, iter, thread};

use tairlock_tests::program::Program;

const CASE: &str = "TEST_CASE";

/// Returns the case that this process was started for, if a test has started it.
pub(crate) fn case() -> Option<String> {
    env::var(CASE).ok()
}

/// Starts the calling test again, for `case` on the server at `url`.
pub(crate) fn start(case: &str, url: &str) -> Program {
    start_with(case, &[("TAIRLOCK_URL", url), ("TAIRLOCK_TIMEOUT", "30s")])
}

/// Starts the calling test again, for `case` with these `variables`.
pub(crate) fn start_with(case: &str, variables: &[(&str, &str)]) -> Program {
    let program = env::current_exe().expect("a path");
    let test = thread::current();
    let arguments = ["--exact", test.name().expect("the test's name"), "--nocapture"];
    let variables = [&[(CASE, case)], variables].concat();
    Program::start_with(program.to_str().expect("text"), &arguments, &variables).expect("a process")
}

/// Waits until the test in `process` has passed.
pub(crate) fn assert_passes(mut process: Program) {
    let output = String::from_iter(iter::from_fn(|| process.next_line()));
    assert!(process.exited_successfully() && output.contains("1 passed"), "{output}");
}
