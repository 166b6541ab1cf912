//! A process that takes the lock `k` and prints what it observes, so that tests can stop and kill it.
//!
//! `holder URL (async|blocking) (take|guard|attribute|block|lead)`, with a TTL of a second.
//! The module `exit` has another form.

mod asynchronous;
mod blocking;
#[allow(unexpected_cfgs, reason = "two packages build this program without the other runtimes")]
mod exit;

use std::{
    fmt::Debug,
    io::{self, Write as _},
    process::ExitCode,
    time::Duration,
};

use tairlock::{Lease, LeaseState};
use tairlock_core::time;

const TTL: Duration = Duration::from_secs(1);

/// The action of the process once it is connected.
#[derive(Clone, Copy)]
enum Action {
    /// Tries to acquire the lock once.
    Take,
    /// Holds it by a guard through a pause, and releases it.
    Guard,
    /// Holds it by the attribute through a pause.
    Attribute,
    /// Waits for the end of its lease while the lease worker is blocked.
    Block,
    /// Leads the election `k` until the term is lost.
    Lead,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [url, runtime, kind, end] = &words[..] {
        return exit::run(url, runtime, kind, end);
    }
    let [url, driver, action] = &words[..] else { return ExitCode::from(2) };
    let action = match &action[..] {
        "take" => Action::Take,
        "guard" => Action::Guard,
        "attribute" => Action::Attribute,
        "block" => Action::Block,
        "lead" => Action::Lead,
        _ => return ExitCode::from(2),
    };
    match &driver[..] {
        "async" => asynchronous::run(url, action),
        "blocking" => blocking::run(url, action),
        _ => return ExitCode::from(2),
    }
    ExitCode::SUCCESS
}

/// Prints a line for the test that started this process.
#[expect(clippy::print_stdout, reason = "that is how it is heard")]
fn report(what: impl Debug) {
    println!("{what:?}");
    io::stdout().flush().expect("somebody listens");
}

/// Prints that it holds the lock, and runs without an await until the process was stopped for longer than the
/// TTL. Returns the state of the lease right after that, before any I/O.
fn work_through_a_pause(lease: &Lease) -> LeaseState {
    let mut last = time::now();
    report("holds");
    loop {
        let state = lease.state();
        let now = time::now();
        if now.since(last) > TTL {
            return lease.state();
        }
        let held = matches!(state, LeaseState::Held | LeaseState::Uncertain);
        assert!(held, "{state:?} after {:?} without a pause", now.since(last));
        last = now;
    }
}
