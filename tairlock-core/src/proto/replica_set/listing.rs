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
    /// Its replicas without backups, the most advanced one first.
    pub links: Vec<Link>,
    /// `None` unless they were asked for.
    pub counters: Option<Counters>,
}

/// The connection of one replica to its primary.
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
    /// The links that were opened.
    pub syncs: u64,
    /// The links that have ended, those of backups included.
    pub departures: u64,
    /// The connections of any kind. A lower number shows that the counters were reset.
    pub accepted: u64,
    /// Whether a replica has connected, and not only backups.
    pub has_had_replica: bool,
    /// The age of the process.
    pub uptime: Duration,
}

impl Listing {
    /// Returns the replicas that have acknowledged anything, the most advanced one first.
    pub(super) fn following(&self) -> impl Iterator<Item = &Address> {
        self.links.iter().filter(|it| it.is_online && it.offset > 0).map(|it| &it.address)
    }

    /// Returns whether every link is that of one of the `laggards`.
    pub(crate) fn has_only(&self, laggards: &[Address]) -> bool {
        self.links.iter().all(|it| laggards.contains(&it.address))
    }

    /// Returns whether a replica may have left, and may have been promoted.
    pub(super) fn shows_departure(&self) -> bool {
        self.has_backlog && self.counters.is_some_and(|it| it.has_had_replica && it.departures > 0)
    }
}
