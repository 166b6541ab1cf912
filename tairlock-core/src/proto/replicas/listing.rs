//! [`Listing`]: what a primary tells about its replicas.

use std::time::Duration;

use crate::proto::Address;

/// The replication of a primary that does not hide it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// Its replication ID, which a promotion and a restart change.
    pub term: Box<str>,
    /// That of the primary which it has followed.
    pub former_term: Option<Box<str>>,
    /// Whether a replica or a backup has been connected within `repl-backlog-ttl`.
    pub has_backlog: bool,
    /// Its replicas without backups.
    pub links: Vec<Link>,
    /// Whether it is a node of a cluster, if it has told.
    pub is_node: Option<bool>,
    /// `None` unless they were asked for.
    pub counters: Option<Counters>,
}

/// The connection of one replica to its primary. Two may announce the same address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The address that the replica announces.
    pub address: Address,
    /// Whether the primary has sent the whole copy.
    pub is_online: bool,
    /// The last offset that it has acknowledged, which is 0 until it has loaded the copy.
    pub offset: u64,
}

/// What a primary has counted since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The links that were opened, those of backups included.
    pub syncs: u64,
    /// The links that replicas have opened. It is `syncs` if the server does not tell.
    pub psyncs: u64,
    /// The links that have ended, those of backups included.
    pub departures: u64,
    /// The connections of any kind. A lower number shows that the counters were reset.
    pub accepted: u64,
    /// The age of the process.
    pub uptime: Duration,
}

impl Listing {
    /// Returns the listing of a simulated primary, to which `syncs` replicas have connected, and
    /// which has this number `online`.
    #[must_use]
    pub fn simulated(online: u32, syncs: u64) -> Self {
        let link = |number| Link {
            address: Address::new(format!("replica-{number}"), 6379),
            is_online: true,
            offset: 1,
        };
        let departures = syncs - u64::from(online);
        let counters = Some(Counters { syncs, psyncs: syncs, departures, ..Counters::default() });
        let links = (1..=online).map(link).collect();
        Self { has_backlog: true, links, counters, ..Self::default() }
    }

    /// Returns whether a replica may have left, and may have been promoted.
    pub(super) fn shows_departure(&self) -> bool {
        self.has_backlog && self.counters.is_some_and(|it| it.psyncs > 0 && it.departures > 0)
    }
}

/// Returns the `links` whose replicas have loaded their copies.
pub(super) fn loaded(links: &[Link]) -> impl Iterator<Item = &Link> {
    links.iter().filter(|it| it.is_online && it.offset > 0)
}

/// Returns the number of `items`, as acknowledgements are counted.
pub(super) fn count<T>(items: impl IntoIterator<Item = T>) -> u32 {
    u32::try_from(items.into_iter().count()).unwrap_or(u32::MAX)
}
