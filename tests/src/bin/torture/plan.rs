//! The rounds of a run: another server and another deployment each time.

use std::time::Duration;

use tairlock_offline::random::Random;
use tairlock_tests::{
    server::{Builder, Server},
    targets::tair,
};

/// A kind of server: its name, and its settings.
pub(crate) type Kind = (&'static str, fn() -> Builder);

pub(crate) const SERVERS: [Kind; 6] = [
    ("redis 6.2", Server::redis62),
    ("redis 7.0", Server::redis7),
    ("redis 8.8", Server::redis8),
    ("valkey 9.1", Server::valkey9),
    ("redis 7.0 tairstring", || tair(Server::redis7())),
    ("valkey 9.1 tairstring", || tair(Server::valkey9())),
];

/// The deployments of servers.
const DEPLOYMENTS: [Deployment; 5] = [
    Deployment::Single,
    Deployment::Replicas,
    Deployment::Quorum,
    Deployment::Cluster,
    Deployment::Sentinels,
];

/// The servers that clients connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deployment {
    /// A single server.
    Single,
    /// A primary whose replica confirms each grant.
    Replicas,
    /// Three independent servers.
    Quorum,
    /// Three primaries with a replica each.
    Cluster,
    /// A primary with a replica, watched by three sentinels.
    Sentinels,
}

/// A round, on servers of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    pub(crate) number: u64,
    pub(crate) seed: u64,
    pub(crate) server: Kind,
    pub(crate) deployment: Deployment,
    /// Whether a replica confirms each grant and each renewal.
    pub(crate) confirm: bool,
    pub(crate) resp3: bool,
    /// For how long faults are injected.
    pub(crate) trouble: Duration,
}

impl Round {
    pub(crate) fn name(&self) -> String {
        let deployment = match self.deployment {
            Deployment::Single => "one",
            Deployment::Replicas => "a replica of",
            Deployment::Quorum => "a quorum of",
            Deployment::Cluster => "a cluster of",
            Deployment::Sentinels => "sentinels of",
        };
        let confirmed = if self.confirm { ", confirmed" } else { "" };
        let protocol = if self.resp3 { ", resp3" } else { "" };
        format!("{deployment} {}{confirmed}{protocol}", self.server.0)
    }
}

/// Returns the rounds of a run, without end. Thirty in a row have every server in every deployment, and five in a row have
/// every deployment.
pub(crate) fn rounds(seed: u64) -> impl Iterator<Item = Round> {
    let mut random = Random::new(seed);
    let servers = shuffled(SERVERS, &mut random);
    let deployments = shuffled(DEPLOYMENTS, &mut random);
    // These last for weeks. The limit ends the search of a filter that matches none.
    (0..100_000).map(move |number: usize| {
        let deployment = deployments[number % deployments.len()];
        let confirm = match deployment {
            Deployment::Single | Deployment::Quorum => false,
            Deployment::Replicas => true,
            Deployment::Cluster | Deployment::Sentinels => random.chance(500),
        };
        Round {
            number: number as u64,
            seed: random.next(),
            server: servers[number % servers.len()],
            deployment,
            confirm,
            resp3: random.chance(500),
            trouble: Duration::from_secs(14),
        }
    })
}

pub(crate) fn shuffled<T, const N: usize>(mut all: [T; N], random: &mut Random) -> [T; N] {
    for last in (1..N).rev() {
        all.swap(last, random.below(last + 1));
    }
    all
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_server_is_in_every_deployment() {
        let combinations: HashSet<_> = rounds(7)
            .take(30)
            .map(|round| format!("{:?} {}", round.deployment, round.server.0))
            .collect();
        assert_eq!(combinations.len(), 30);
        let deployments: HashSet<_> =
            rounds(7).take(5).map(|round| format!("{:?}", round.deployment)).collect();
        assert_eq!(deployments.len(), 5);
    }
}
