//! Every kind of lock on real clients, under the faults of networks, clocks, processes and servers.
//!
//! Plain locks get half of `TAIRLOCK_SEEDS`, quorums a quarter, and each other kind an eighth. `TAIRLOCK_SEED=s` plays one seed.

mod checker;
#[cfg(feature = "large")]
mod crowds;
mod nemesis;
#[cfg(feature = "large")]
mod planted;
mod profile;
mod run;
#[cfg(feature = "large")]
mod waiting;
mod workload;

use std::collections::BTreeMap;

use tairlock_offline::seeds;

use self::{profile::Profile, run::run, workload::Kind};

/// The number of lines of a trace that a failure shows, unless its seed is played alone.
const TRACE_LINES: usize = 150;

/// Runs one in `share` of the seeds, and checks that each of `events` happened often.
fn check_seeds(share: u64, profile: fn(u64) -> Profile, kind: Kind, events: &[&str]) {
    let count = seeds::count().div_ceil(share);
    let (mut counts, mut failures) = (BTreeMap::<_, u64>::new(), Vec::new());
    for seed in seeds::replayed().map_or(0..count, |seed| seed..seed + 1) {
        let report = run(seed, profile(seed), kind, None, false);
        report.counts.iter().for_each(|(event, count)| *counts.entry(*event).or_default() += count);
        failures.extend(report.violation.map(|it| (seed, profile(seed).name, it)));
    }
    if let Some(&(seed, ..)) = failures.first() {
        let trace = run(seed, profile(seed), kind, None, true).trace;
        let shown = seeds::replayed().map_or(TRACE_LINES, |_| usize::MAX);
        let trace = trace[trace.len().saturating_sub(shown)..].join("\n");
        let each = failures.iter().map(|(seed, name, (promise, how))| {
            format!("\nTAIRLOCK_SEED={seed} ({name}): {promise}: {how}")
        });
        panic!("{trace}\n{}", each.collect::<String>());
    }
    let common =
        ["grant", "renewal", "loss", "cancellation", "unpolled call", "busy lock", "failure"];
    let is_often = |event| counts.get(event).is_some_and(|it| it * 20 >= count);
    let is_exercised = seeds::replayed().is_some() || common.iter().chain(events).all(is_often);
    assert!(is_exercised, "much never happened: {counts:?}");
}

#[test]
fn every_guarantee_holds_for_plain_locks() {
    check_seeds(
        2,
        Profile::of_one_server,
        Kind::Plain,
        &["offer", "fence", "transfer", "retention", "watch"],
    );
}

#[test]
fn every_guarantee_holds_for_readers_and_writers() {
    check_seeds(8, Profile::of_one_server, Kind::ReadWrite, &["offer", "fence"]);
}

#[test]
fn every_guarantee_holds_for_permits() {
    check_seeds(8, Profile::of_one_server, Kind::Semaphore, &["offer", "fence"]);
}

#[test]
fn every_guarantee_holds_for_elections() {
    check_seeds(8, Profile::of_one_server, Kind::Election, &["offer", "fence", "observation"]);
}

#[test]
fn every_guarantee_holds_for_detached_leases() {
    check_seeds(8, Profile::of_one_server, Kind::Detached, &["offer", "resumption"]);
}

#[test]
fn every_guarantee_holds_on_a_quorum() {
    check_seeds(4, Profile::of_quorum, Kind::Plain, &[]);
}

#[test]
fn seed_replays() {
    let kinds = [Kind::Plain, Kind::ReadWrite, Kind::Semaphore, Kind::Election, Kind::Detached];
    for (seed, kind) in (0..13).zip(kinds.into_iter().cycle()) {
        for (profile, kind) in
            [(Profile::of_one_server(seed), kind), (Profile::of_quorum(seed), Kind::Plain)]
        {
            let run = || run(seed, profile, kind, None, true);
            assert!(run() == run(), "seed {seed} of {kind:?} in {profile:?}");
        }
    }
}
