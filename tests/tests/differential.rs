//! Random sequences on the embedded store and on every server, in every dialect, must agree.
//!
//! `TAIRLOCK_SEQUENCES` sets their number for each dialect, `TAIRLOCK_SEED` replays one.
//! `TAIRLOCK_MUTATE` plays the mutants of the scripts whose file names contain its text instead.

use std::{
    env,
    io::{self, Write as _},
    process::ExitCode,
    sync::Arc,
};

use libtest_mimic::Trial;
use tairlock_tests::{
    differential::{Plan, TARGETS, check, check_cases, detects, mutate},
    test_server::Protocol,
    trials,
};

fn main() -> ExitCode {
    if let Some(filter) = env::var("TAIRLOCK_MUTATE").ok().filter(|text| !text.is_empty()) {
        let trial =
            Trial::test("mutants", move || Ok(writeln!(io::stdout(), "{}", mutate(&filter)?)?));
        return trials::run(vec![("mutants".to_owned(), vec![trial])], 1);
    }
    let plan = Arc::new(Plan::from_env());
    let mut groups = Vec::new();
    for target in TARGETS {
        let mut trials = Vec::new();
        for (protocol_name, protocol) in [("resp2", Protocol::Resp2), ("resp3", Protocol::Resp3)] {
            let name = format!("{} / {protocol_name} / detection", target.name);
            trials.push(Trial::test(name, move || Ok(detects(target, protocol)?)));
            for dialect in target.dialects() {
                let plan = Arc::clone(&plan);
                let name = format!("{} / {protocol_name} / {dialect}", target.name);
                let play = move || Ok(check(target, &dialect, protocol, &plan)?);
                trials.push(Trial::test(name, play));
            }
        }
        groups.push((target.name.to_owned(), trials));
    }
    // A group of their own, so that the usual run has them without their server's sequences.
    let cases = Trial::test("scripts / cases", || Ok(check_cases()?));
    groups.push(("scripts".to_owned(), vec![cases]));
    trials::run(groups, 3)
}
