//! Checks that need more than a minimal toolchain without a network. Only CI insists on them.

use std::{
    env,
    io::{self, Write as _},
};

/// Returns whether every check must run, as under `.ci/run`.
#[must_use]
pub fn is_strict() -> bool {
    env::var_os("TAIRLOCK_STRICT").is_some_and(|it| !it.is_empty())
}

/// Tells the user that `check` is left out, and which `command` installs what it needs.
///
/// # Panics
/// If every check must run.
pub fn skip(check: &str, command: &str) {
    assert!(!is_strict(), "{check} is required; run `{command}`");
    // The test harness would swallow the output of `eprintln!`.
    _ = writeln!(io::stderr(), "skipped: {check}; run `{command}` to include it");
}
