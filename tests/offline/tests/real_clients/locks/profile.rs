//! The faults of a run, and the promises that must hold under them.

use std::time::Duration;

use tairlock_core::proto::Quorum;
use tairlock_offline::world::{Fault, Faults};

use super::nemesis::Blow;
use crate::ms;

/// The kind of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Profile {
    pub(super) name: &'static str,
    pub(super) promises: Promises,
    /// What happens to machines and servers, at most `every` milliseconds apart.
    pub(super) blows: &'static [Blow],
    pub(super) every: u64,
    /// What happens to `per_mille` of the messages. A delay takes up to `longest` milliseconds.
    faults: &'static [Fault],
    per_mille: u64,
    longest: u64,
    /// The largest error of a clock's rate, in millionths.
    pub(super) ppm: u64,
    pub(super) ttls: &'static [u64],
    pub(super) quorum: Option<Quorum>,
}

/// The promises that a profile keeps. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Promises {
    /// Those that hold even if a server loses data, or its clock is set.
    Basic,
    /// One lease at most is valid, and fences increase.
    Exclusion,
    /// The servers store a lease for as long as it is valid.
    Storage,
    /// A token that nobody will use is released, and is not left to its TTL.
    Cleanup,
    /// A waiter takes a free lock at once, and an observer sees each change.
    Promptness,
    /// No call fails, no renewed lease is in doubt, and waiters are served in their order. Calls are not cancelled.
    Calm,
}

const LONG: &[u64] = &[300, 1_000];
const PLAIN: Profile = Profile {
    name: "",
    promises: Promises::Storage,
    blows: &[],
    every: 400,
    faults: &[Fault::Delayed],
    per_mille: 20,
    longest: 20,
    ppm: 200,
    ttls: &[30, 100, 300, 1_000],
    quorum: None,
};

#[rustfmt::skip]
const OF_ONE_SERVER: [Profile; 13] = {
    use {Blow::*, Fault::*, Promises::*};
    [
        Profile { name: "calm", promises: Calm, ttls: LONG, ..PLAIN },
        // Slow enough that a later request on another connection may arrive first.
        Profile { name: "cancelled", promises: Promptness, ttls: LONG, blows: &[Close, Kill, Stall], every: 2_000, per_mille: 400, longest: 40, ..PLAIN },
        Profile { name: "lost replies", promises: Cleanup, ttls: LONG, faults: &[ReplyLost], per_mille: 100, ..PLAIN },
        Profile { name: "cuts", blows: &[Cut, Partition], faults: &[Delayed, RequestLost, ReplyLost, Closed], per_mille: 150, longest: 100, ..PLAIN },
        Profile { name: "slow", faults: &[Delayed, Late], per_mille: 200, longest: 1_000, ..PLAIN },
        Profile { name: "restarts", blows: &[Crash, PauseServer, Refuse, Cut], per_mille: 60, ..PLAIN },
        Profile { name: "pauses", blows: &[Pause, Pause, Stall, Cut, Kill, Close], every: 600, ..PLAIN },
        Profile { name: "drift", ppm: 4_900, blows: &[Partition, Cut], per_mille: 60, longest: 100, ..PLAIN },
        Profile { name: "doubled", faults: &[Doubled, Doubled, Delayed, Delayed, ReplyLost], per_mille: 200, longest: 500, ..PLAIN },
        Profile { name: "data loss", promises: Basic, blows: &[Forget, Delete, Delete], ..PLAIN },
        Profile { name: "steps", promises: Basic, blows: &[SetClock, SetClock, Partition], ..PLAIN },
        // One machine states `confirm`, and the others have the default.
        Profile { name: "failovers", ttls: LONG, blows: &[FailOver, FailOver, Cut], faults: &[Delayed, ReplyLost], per_mille: 30, ..PLAIN },
        Profile { name: "chaos", promises: Basic, ppm: 4_900, faults: &Fault::ALL, per_mille: 150, longest: 1_000, blows: &[
            Cut, Partition, Crash, Forget, PauseServer, Refuse, Pause, Stall, Kill, Close, Delete, SetClock,
        ], ..PLAIN },
    ]
};

/// The TTL of every lease on a quorum, in milliseconds.
pub(super) const QUORUM_TTL: u64 = 900;
const STORM: Profile = Profile {
    name: "storm",
    blows: &[Blow::Crash, Blow::PauseServer, Blow::PauseServer, Blow::Cut, Blow::Pause],
    faults: &Fault::ALL,
    per_mille: 100,
    longest: 800,
    ppm: 4_900,
    ttls: &[QUORUM_TTL],
    ..PLAIN
};

#[rustfmt::skip]
const OF_QUORUM: [Profile; 5] = {
    use {Blow::*, Promises::*};
    [
        Profile { name: "cancelled", promises: Cleanup, ttls: &[QUORUM_TTL], per_mille: 100, ..PLAIN },
        // A lone caller, and as many faulty servers as the quorum tolerates.
        Profile { name: "minority", promises: Exclusion, blows: &[Crash, PauseServer, ForgetAndStayAway], ..STORM },
        STORM,
        Profile { name: "delayed restarts", promises: Exclusion, blows: &[Crash, PauseServer, Cut, Pause, ForgetAndStayAway], ..STORM },
        // The quorum is one more than a majority, so that two of them have three or four servers in common.
        Profile { name: "one more", promises: Exclusion, blows: &[Crash, PauseServer, Cut, Pause, ForgetSeldom], ..STORM },
    ]
};

impl Profile {
    pub(super) const fn of_one_server(seed: u64) -> Self {
        OF_ONE_SERVER[seed as usize % OF_ONE_SERVER.len()]
    }

    #[cfg(feature = "large")]
    pub(super) fn named(name: &str) -> Self {
        OF_ONE_SERVER.into_iter().find(|it| it.name == name).expect("a profile")
    }

    /// Returns a profile of three or of five servers.
    pub(super) fn of_quorum(seed: u64) -> Self {
        let (profile, servers) = (OF_QUORUM[seed as usize % 5], 3 + seed as usize % 2 * 2);
        let needed = servers / 2 + 1 + usize::from(profile.name == "one more");
        Self { quorum: Quorum::new(servers, Some(needed)).ok(), ..profile }
    }

    /// Returns a quorum whose servers lose their data and are back at once, which no promise survives.
    #[cfg(feature = "large")]
    pub(super) fn reckless() -> Self {
        let quorum = Quorum::new(5, None).ok();
        Self { promises: Promises::Exclusion, blows: &[Blow::Forget], quorum, ..STORM }
    }

    pub(super) fn keeps(&self, promises: Promises) -> bool {
        self.promises >= promises
    }

    /// Returns whether every call must succeed, or find the lock busy.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.keeps(Promises::Calm) || self.has_lone_caller()
    }

    pub(super) fn has_lone_caller(&self) -> bool {
        self.name == "minority"
    }

    pub(super) fn has_replica(&self) -> bool {
        self.blows.contains(&Blow::FailOver)
    }

    pub(super) fn servers(&self) -> usize {
        self.quorum.map_or(1, Quorum::nodes)
    }

    pub(super) fn needed(&self) -> usize {
        self.quorum.map_or(1, Quorum::needed)
    }

    /// Returns the number of servers that have faults, from the first one on.
    pub(super) fn faulty_servers(&self) -> usize {
        self.servers() - if self.has_lone_caller() { self.needed() } else { 0 }
    }

    pub(super) fn network(&self, latency: Duration) -> Faults {
        Faults { latency, longest: ms(self.longest), ..Faults::of(self.faults, self.per_mille) }
    }
}
