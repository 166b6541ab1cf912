//! [`Facts`]: the properties of a server, as far as it discloses them.

use std::time::Duration;

/// The properties of one server, as far as they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The rejected commands, with their errors.
    pub refused: Vec<(&'static str, String)>,
    /// `maxmemory-policy`.
    pub policy: Option<String>,
    /// `maxmemory`, in bytes; 0 means no limit.
    pub max_memory: Option<u64>,
    /// Whether the append-only file is enabled.
    pub append_only: Option<bool>,
    /// `appendfsync`.
    pub fsync: Option<String>,
    /// Whether a rewrite of the append-only file begins with a snapshot.
    pub preamble: Option<bool>,
    /// The save points, each as seconds and the number of changes in them.
    pub save: Option<Vec<(u64, u64)>>,
    /// Whether the last write to the append-only file and the last snapshot succeeded.
    pub writes_well: Option<bool>,
    /// The server's role.
    pub role: Option<Role>,
    /// The connected replicas.
    pub replicas: Vec<Replica>,
    /// `min-replicas-to-write`.
    pub min_replicas: Option<u64>,
    /// The number of replicas that must confirm a grant; `None` if the client requires no confirmation.
    pub confirmation: Option<u64>,
    /// Whether the server has `WAIT`.
    pub waits: Option<bool>,
    /// Whether the server has `WAITAOF`.
    pub waits_for_files: Option<bool>,
    /// Whether the cluster's state is `ok`, if known; `None` if the server is not known to be part of a cluster.
    pub cluster: Option<Option<bool>>,
    /// The lead of the server's clock over the local one, in microseconds, and its uncertainty. A negative lead is a
    /// lag.
    pub clock: Option<(i64, Duration)>,
    /// The commands that locks and values need and that the user may not run.
    pub denied: Vec<&'static str>,
    /// Whether the server supports invalidations, which save the waiters from polling.
    pub tracks: Option<bool>,
    /// The error that keeps waiters out of the server's queue.
    pub queue_refused: Option<String>,
    /// The operations that use a script because the server has no suitable command for them.
    pub by_script: Vec<&'static str>,
}

/// The role of a server in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A primary, which accepts writes.
    Primary,
    /// A replica of another server.
    Replica,
}

/// A replica that is connected to the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The replica's address.
    pub place: String,
    /// Whether the replica is connected and up to date.
    pub online: bool,
    /// The seconds since the replica's last acknowledgement.
    pub lag: Option<u64>,
}
