//! The renewals that wait for one node. Nodes never wait for each other.

use std::{collections::VecDeque, fmt, sync::Arc};

use crate::{Key, op::MemberSet, proto::Address};

/// The largest number of renewal batches in flight to a node.
const MAX_RENEWALS_IN_FLIGHT: usize = 64;

/// The connection that carries a request of the lease manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseChannel<R> {
    /// The lease manager's own connection to this node; `None` if the deployment has one server, or acts as one.
    Node(Option<Address>),
    /// The same connections, to only those members of a quorum that have missed a release.
    Members(MemberSet),
    /// The pool of confirmed renewals, for repetitions. A blocking client has one connection for
    /// releases, on which they would delay a release that a caller waits for.
    Spare,
    /// The connection that carried an acquire.
    Acquire(R),
    /// The client's tracking connection. No other request may wait for one on it.
    Tracking,
}

/// The map from keys to the nodes of a cluster. The default is that of a single server.
#[derive(Clone, Default)]
pub(super) struct NodeLookup(Option<Arc<NodeOf>>);

type NodeOf = dyn Fn(&Key) -> Option<Address> + Send + Sync;

impl NodeLookup {
    pub(super) fn new(lookup: Arc<NodeOf>) -> Self {
        Self(Some(lookup))
    }

    /// Returns the node that has `key`; `None` on a single server, or if the node is unknown.
    pub(super) fn node_of(&self, key: &Key) -> Option<Address> {
        self.0.as_ref()?(key)
    }
}

impl fmt::Debug for NodeLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeLookup")
    }
}

/// The leases that wait for a request to one node.
#[derive(Debug, Default)]
pub(super) struct NodeQueue {
    pub(super) renewals: VecDeque<u64>,
    pub(super) renewals_in_flight: usize,
}

impl NodeQueue {
    pub(super) fn can_renew(&self) -> bool {
        !self.renewals.is_empty() && self.renewals_in_flight < MAX_RENEWALS_IN_FLIGHT
    }

    /// Returns whether nothing waits, and nothing is in flight.
    pub(super) fn is_unused(&self) -> bool {
        self.renewals.is_empty() && self.renewals_in_flight == 0
    }
}
