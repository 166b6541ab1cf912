//! What the machine asks of a server, and the answers that it takes.

use std::time::Duration;

use super::listing::{Link, Listing};
use crate::{
    Confirm,
    error::shortfall::Shortfall,
    op::Response,
    proto::{Address, ClusterView},
    time::Timestamp,
};

/// One round trip. All requests of a wait must use the same connection.
#[derive(Debug)]
pub enum Request {
    /// A `WAIT`, with the commands around it.
    Wait(WaitRequest),
    /// A whole [`ReplicationPoll`] of the record of this confirmation.
    Poll(Confirm),
    /// The check that the server was the primary at `since` or later.
    Check {
        /// The time at which a lower number became due.
        since: Timestamp,
        /// Whether the server lists its replicas, and so has an identity.
        is_listed: bool,
    },
    /// A compare-and-set of the record of a confirmation.
    Store {
        /// The confirmation.
        of: Confirm,
        /// The text that was read.
        expected: String,
        /// The text that replaces it.
        text: String,
    },
    /// The question to the sentinels whether a write counts that only these `replicas` have.
    Vouch {
        /// Their addresses.
        replicas: Vec<Address>,
        /// Whether a replica that lacks the write is still connected.
        has_silent: bool,
    },
}

/// A wait for replicas, with the questions that say how many must acknowledge. They share one
/// pipeline, so that all numbers are of the same replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct WaitRequest {
    /// The acknowledgements that end it.
    pub awaited: u32,
    /// The time that ends it otherwise.
    pub limit: Duration,
    /// Whether the server is asked for its links.
    pub lists: bool,
    /// The place of the `WAIT`, and the further commands.
    pub order: Order,
}

/// The place of a `WAIT` in its pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// It comes last, so writes or the record's script may precede it.
    ///
    /// It can confirm only with all replicas. Otherwise: `ROLE` lists one of two replicas, the
    /// second connects during the `WAIT` and is promoted, and the first has confirmed a write that
    /// the second lacks.
    WaitLast {
        /// The confirmation whose record is read in a [`ReplicationPoll`] without counters, if any.
        poll: Option<Confirm>,
        /// Whether a barrier is written for the replicas to acknowledge.
        has_barrier: bool,
    },
    /// It comes first, so the answers behind it can excuse a replica that is missing.
    WaitFirst {
        /// Whether the cluster is asked.
        asks_cluster: bool,
    },
}

impl Default for Order {
    fn default() -> Self {
        Self::WaitFirst { asks_cluster: false }
    }
}

/// The answer to the [`Request`] of the same place.
#[derive(Debug)]
pub enum Answer {
    /// `None` if the server has rejected the `WAIT`.
    Waited(Option<Acks>),
    /// `None` if the replies prove nothing.
    Polled(Option<ReplicationPoll>),
    /// The error says why the server is not known to be the primary.
    Checked(Result<(), Shortfall>),
    /// The text that was found; `None` if the server has refused.
    Stored(Option<String>),
    /// The most replicas that a sentinel knows, or the reason why the write does not count.
    Vouched(Result<u32, Shortfall>),
}

/// The replies to a [`WaitRequest`].
#[derive(Debug, Default)]
pub struct Acks {
    /// The reply to `WAIT`.
    pub acked: u32,
    /// `None` if the server hides them, or was not asked.
    pub links: Option<Vec<Link>>,
    /// The cluster's answer, if it was asked.
    pub cluster_view: Option<ClusterView>,
    /// The number of replicas that the cluster knows of this shard, dead ones included.
    pub known: Option<u32>,
    /// The poll before the `WAIT`, if there was one, and it proves anything.
    pub poll: Option<ReplicationPoll>,
    /// Whether the pipeline's barrier, or the record's script, has written anything.
    pub has_written: bool,
}

/// One reading of a primary's replication and of a record.
#[derive(Debug, Default)]
pub struct ReplicationPoll {
    /// The time at which it was asked for.
    pub at: Timestamp,
    /// `None` if the server hides its replicas.
    pub listing: Option<Listing>,
    /// The record's text, which is empty if there is none; `None` if the user may not read it.
    pub text: Option<String>,
    /// The server's time since 1970, if the record's script has run. That also renews its expiry.
    pub server_time: Option<Duration>,
    /// Whether the counters were asked for.
    pub is_whole: bool,
}

impl ReplicationPoll {
    /// Returns whether the record's script has run, and has found no replica to remember.
    #[must_use]
    pub fn remembers_none(&self) -> bool {
        let record = self.text.as_deref().and_then(super::text::decode);
        self.server_time.is_some() && record.is_none_or(|it| it.needed() == 0)
    }
}

/// What a wait must know about its connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionFacts {
    /// Whether sentinels have named its server.
    pub has_sentinels: bool,
    /// Whether it is known to lead to a proxy.
    pub is_proxy: bool,
    /// Whether nothing has ruled that out.
    pub may_be_proxy: bool,
    /// Whether the server is a node of a cluster, if it has told.
    pub is_node: Option<bool>,
    /// The time of its fastest reply.
    pub round_trip: Duration,
}

/// The next step of a [`ReplicaWait`](super::ReplicaWait).
#[derive(Debug)]
pub enum Next {
    /// The driver must send this, and pass the answer on.
    Send(Request),
    /// The writes are judged.
    Done(Verdict),
    /// The server has rejected the `WAIT`, or there was no write to judge.
    Undecided,
}

/// The end of a [`ReplicaWait`](super::ReplicaWait).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The writes count with `acked` of `all` replicas.
    Confirmed {
        /// The replicas that have them.
        acked: u32,
        /// The replicas that the deployment should have.
        all: u32,
    },
    /// The writes do not count.
    Refused {
        /// The replicas that have them.
        acked: u32,
        /// The replicas that must have them.
        required: u32,
        /// The reason.
        cause: Shortfall,
    },
}

impl From<Verdict> for Response {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Confirmed { .. } => Self::Replicated,
            Verdict::Refused { acked, required, cause } => {
                Self::NotReplicated { acked, required, may_remain: false, cause }
            }
        }
    }
}
