//! The suites that mutants are run against, from the cheapest level on.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A group of suites. Only the survivors of a level go on to the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
pub(crate) enum Level {
    /// The core's unit tests.
    Unit,
    /// The simulation, and the drivers on the embedded store.
    Memory,
    /// The tests on real servers.
    Servers,
}

/// Tests of one target of cargo.
pub(crate) struct Suite {
    pub(crate) level: Level,
    pub(crate) target: &'static str,
    /// The beginnings of the names of its tests; all tests if empty.
    pub(crate) prefixes: &'static [&'static str],
    pub(crate) environment: &'static [(&'static str, &'static str)],
    /// The output of a failure that only the smaller `environment` causes.
    pub(crate) harmless: Option<&'static str>,
    /// The folders whose mutants meet the broadest of these tests, whatever the budget is.
    pub(crate) folders: &'static [&'static str],
    /// Whether those mutants meet all of these tests.
    pub(crate) is_exhaustive: bool,
}

const fn all(level: Level, target: &'static str) -> Suite {
    Suite {
        level,
        target,
        prefixes: &[],
        environment: &[],
        harmless: None,
        folders: &[],
        is_exhaustive: false,
    }
}

pub(crate) const UNIT: Suite = Suite {
    // The same cases in each run, and no time spent on making a failure readable.
    environment: &[
        ("PROPTEST_RNG_SEED", "1"),
        ("PROPTEST_MAX_SHRINK_ITERS", "0"),
        ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1"),
    ],
    ..all(Level::Unit, "tairlock_core")
};

static SUITES: &[Suite] = &[
    UNIT,
    Suite {
        prefixes: &["locks::every_guarantee"],
        environment: &[("TAIRLOCK_SEEDS", "104")],
        harmless: Some("much never happened"),
        folders: &["proto/", "lease/", "driver/"],
        ..all(Level::Memory, "real_clients")
    },
    Suite {
        prefixes: &["memory / tokio", "memory / blocking"],
        ..all(Level::Memory, "conformance")
    },
    all(Level::Memory, "testing"),
    all(Level::Memory, "macros"),
    all(Level::Memory, "events"),
    all(Level::Memory, "health"),
    all(Level::Memory, "once_records"),
    all(Level::Memory, "shutdown"),
    all(Level::Memory, "value_updates"),
    all(Level::Memory, "other_versions"),
    Suite {
        prefixes: &[
            "scenarios::",
            "seeded::",
            "troubles::",
            "replica_waits::",
            "lost_releases::",
            "unconfirmed_ends::",
            "unconfirmed_results::",
            "silent_member::",
            "unknown_errors::",
            "locks::waiting::absent_waiter",
            "locks::waiting::clients_in_a_loop",
        ],
        folders: &["driver/"],
        ..all(Level::Memory, "real_clients")
    },
    Suite {
        prefixes: &["locks::crowds::"],
        folders: &["proto/acquire/pace.rs"],
        is_exhaustive: true,
        ..all(Level::Memory, "real_clients")
    },
    Suite {
        prefixes: &["programs::"],
        folders: &["scope/", "once/", "driver/once/", "driver/value/"],
        ..all(Level::Memory, "real_clients")
    },
    Suite {
        prefixes: &["overload::"],
        folders: &["proto/limiter/", "driver/limited.rs"],
        is_exhaustive: true,
        ..all(Level::Memory, "real_clients")
    },
    Suite {
        environment: &[("TAIRLOCK_SEED", "1"), ("TAIRLOCK_SEQUENCES", "100")],
        folders: &["dialect/", "memory/"],
        ..all(Level::Servers, "differential")
    },
    Suite {
        prefixes: &["redis 7.0 / tokio", "quorum of redis 7.0 / tokio"],
        ..all(Level::Servers, "conformance")
    },
    all(Level::Servers, "servers"),
    Suite {
        prefixes: &["subscriber::", "recovery::pool_queue::"],
        folders: &["driver/redis/"],
        is_exhaustive: true,
        ..all(Level::Servers, "servers")
    },
    Suite { folders: &["telemetry/"], is_exhaustive: true, ..all(Level::Servers, "observability") },
    all(Level::Servers, "deployments"),
    Suite {
        prefixes: &["idempotency_record::"],
        folders: &["driver/once/"],
        is_exhaustive: true,
        ..all(Level::Servers, "http")
    },
    all(Level::Servers, "cli"),
];

impl Level {
    pub(crate) const ALL: [Self; 3] = [Self::Unit, Self::Memory, Self::Servers];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unit => "unit",
            Self::Memory => "memory",
            Self::Servers => "servers",
        }
    }

    pub(crate) fn suites(self) -> impl Iterator<Item = &'static Suite> {
        SUITES.iter().filter(move |suite| suite.level == self)
    }

    /// Returns the arguments of `cargo test` that build the level.
    pub(crate) fn targets(self) -> Vec<&'static str> {
        if self == Self::Unit {
            return vec!["-p", "tairlock-core", "--all-features", "--lib"];
        }
        // Both levels name all three packages, so that they share one build of the dependencies.
        let targets = self.suites().flat_map(|suite| ["--test", suite.target]);
        let packages = ["-p", "tairlock-tests", "-p", "tairlock-offline", "-p", "tairlock-cli"];
        let features =
            ["--no-default-features", "--features", "tokio,tairlock-tests/http,simulations,events"];
        packages.into_iter().chain(features).chain(targets).collect()
    }
}
