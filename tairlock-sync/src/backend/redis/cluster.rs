//! The backend for a cluster: connections to each of its nodes, and the dispatch of operations by slot.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use redis::Client;
use tairlock_core::{
    client::attempt::SharedAttempt,
    dialect::{DetectionOptions, cluster_slots, parse_cluster_slots},
    keys::QueueSupport,
    op::{Op, Response},
    proto::{Address, ClusterRequest, NodeRequest, SlotRange, Topology},
    redis::{address_of, connect_error, with_address},
    sync::lock_ignoring_poison,
    time,
};

use super::{
    cluster_node::{ClusterNode, ConnectionRole},
    connector::{CallOptions, Connector},
};
use crate::{
    BackendError, BackendErrorKind, Key,
    backend::{Backend, Connection, SharedConnection, Subscribe},
};

/// The minimum time that a node has to return its slot map.
const MIN_SLOTS_TIMEOUT: Duration = Duration::from_millis(50);

/// A cluster of servers of the Redis family.
pub(crate) struct ClusterBackend {
    /// The settings of the connection to any node, whose address is replaced.
    template: Client,
    detection: DetectionOptions,
    connect_timeout: Duration,
    pool_size: u32,
    topology: Mutex<Topology>,
    refresh: Arc<SharedAttempt<()>>,
    nodes: Mutex<HashMap<Address, Arc<ClusterNode>>>,
}

impl ClusterBackend {
    /// Creates the backend from `seeds`: one node or more, on TCP. All nodes are reached with the settings of the first.
    pub(crate) fn new(
        seeds: &[Client],
        detection: DetectionOptions,
        connect_timeout: Duration,
        pool_size: u32,
    ) -> Self {
        let topology = Mutex::new(Topology::new(seeds.iter().filter_map(address_of).collect()));
        let (refresh, nodes) = (Arc::default(), Mutex::default());
        let template = seeds[0].clone();
        Self { template, detection, connect_timeout, pool_size, topology, refresh, nodes }
    }

    /// Returns the connections to the cluster, by their purpose.
    pub(crate) fn into_backend(self) -> Backend {
        let cluster = Arc::new(self);
        let connection = |role| -> SharedConnection {
            Arc::new(ClusterConnection { cluster: Arc::clone(&cluster), role })
        };
        Backend {
            commands: connection(ConnectionRole::Commands),
            background: connection(ConnectionRole::Background),
            confirm: Some(connection(ConnectionRole::Confirm)),
            tracking: Some(cluster as Arc<dyn Subscribe>),
        }
    }

    pub(super) const fn connect_timeout(&self) -> Duration {
        self.connect_timeout
    }

    pub(super) fn node(&self, address: &Address) -> Result<Arc<ClusterNode>, BackendError> {
        let mut nodes = lock_ignoring_poison(&self.nodes);
        if let Some(node) = nodes.get(address) {
            return Ok(Arc::clone(node));
        }
        let failed = |error: redis::RedisError| connect_error(&error, &address.to_string());
        let client = with_address(&self.template, address).map_err(failed)?;
        let connector = Connector::new(&client, self.detection.clone(), self.connect_timeout);
        let connector = Arc::new(connector.map_err(failed)?);
        let node = Arc::new(ClusterNode::new(connector, self.pool_size));
        nodes.insert(address.clone(), Arc::clone(&node));
        Ok(node)
    }

    /// Has the slot map refreshed if it is stale, within `timeout`. One caller asks the nodes, and the others wait for the
    /// outcome.
    ///
    /// A map that is known is used if a new one takes more than half of the time: it may still be right.
    pub(super) fn refresh_topology(
        &self,
        role: ConnectionRole,
        timeout: Duration,
    ) -> Result<(), BackendError> {
        let is_known = {
            let topology = lock_ignoring_poison(&self.topology);
            if !topology.needs_refresh(time::now()) {
                return Ok(());
            }
            topology.epoch() > 0
        };
        let limit = if is_known { timeout / 2 } else { timeout };
        let deadline = time::now() + limit;
        let refreshed = match self.refresh.join() {
            (_, Some(lead)) => {
                let refreshed = self.fetch_topology(role, limit);
                lead.finish(refreshed.clone());
                refreshed
            }
            (outcome, None) => outcome.wait(deadline).unwrap_or_else(|| {
                let text =
                    format!("no node of the cluster returned its slot map within {timeout:?}");
                Err(BackendError::new(BackendErrorKind::Unreachable, text))
            }),
        };
        if is_known { Ok(()) } else { refreshed }
    }

    /// Asks one node after the other for the slot map, for at most `timeout`.
    fn fetch_topology(&self, role: ConnectionRole, timeout: Duration) -> Result<(), BackendError> {
        let candidates = lock_ignoring_poison(&self.topology).begin_refresh(time::now());
        // Nodes that were silent come last. One that is silent for the first time leaves time for another.
        let share = self.connect_timeout.min((timeout / 2).max(MIN_SLOTS_TIMEOUT));
        let deadline = Instant::now() + share * 2;
        let mut last_error =
            BackendError::new(BackendErrorKind::Unreachable, "no node of the cluster is known");
        for candidate in candidates {
            match self.fetch_slots(&candidate, role, share) {
                Ok(ranges) => {
                    self.update_topology(&candidate, &ranges);
                    return Ok(());
                }
                Err(error) => {
                    let mut topology = lock_ignoring_poison(&self.topology);
                    let epoch = topology.epoch();
                    topology.failed(&candidate, epoch, &error);
                    last_error = error;
                }
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        // A new error, because it is not ambiguous: no operation was sent.
        Err(BackendError::new(last_error.kind(), last_error.to_string()))
    }

    fn fetch_slots(
        &self,
        source: &Address,
        role: ConnectionRole,
        timeout: Duration,
    ) -> Result<Vec<SlotRange>, BackendError> {
        let mut replies = self.node(source)?.send_batch(role, &cluster_slots(), timeout)?;
        parse_cluster_slots(replies.pop(), source)
    }

    fn update_topology(&self, source: &Address, ranges: &[SlotRange]) {
        let mut topology = lock_ignoring_poison(&self.topology);
        topology.answered(source);
        topology.update(ranges);
        let known = topology.refresh_candidates();
        drop(topology);
        lock_ignoring_poison(&self.nodes).retain(|address, _| known.contains(address));
    }

    /// Returns the node that serves `key`, as far as it is known.
    pub(super) fn primary_of(&self, key: &Key) -> Option<Address> {
        lock_ignoring_poison(&self.topology).primary_of(key).cloned()
    }

    /// Returns some node that has slots; `None` if none is known.
    pub(super) fn any_primary(&self) -> Option<Address> {
        lock_ignoring_poison(&self.topology).primaries().first().cloned()
    }

    /// Sends `op` to the nodes that serve its keys: `send` sends the part for one of them.
    pub(super) fn dispatch(
        &self,
        op: &Op,
        role: ConnectionRole,
        timeout: Duration,
        send: impl Fn(&NodeRequest, CallOptions, Duration) -> Result<Response, BackendError>,
    ) -> Result<Response, BackendError> {
        let deadline = Instant::now() + timeout;
        self.refresh_topology(role, timeout)?;
        let mut request = ClusterRequest::new(op.clone());
        loop {
            let node_requests = request.next_requests(&mut lock_ignoring_poison(&self.topology));
            if node_requests.is_empty() {
                return request.finish();
            }
            let count = node_requests.len();
            for (index, node_request) in node_requests.into_iter().enumerate() {
                let remaining = deadline.saturating_duration_since(Instant::now());
                let share = node_request.timeout_share(remaining, index == 0, count - 1 - index);
                let reply = if share.is_zero() {
                    // Not `Unreachable`, because other nodes were silent, not this one.
                    let text = format!("{}: no time was left to send the request", node_request.to);
                    Err(BackendError::new(BackendErrorKind::NotReady, text))
                } else {
                    let send_asking = node_request.ask;
                    let options = CallOptions { send_asking, ..CallOptions::default() };
                    send(&node_request, options, share)
                };
                let mut topology = lock_ignoring_poison(&self.topology);
                request.on_reply(&node_request, reply, &mut topology);
            }
        }
    }
}

/// The connections to all nodes for one role.
struct ClusterConnection {
    cluster: Arc<ClusterBackend>,
    role: ConnectionRole,
}

impl Connection for ClusterConnection {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        self.cluster.dispatch(op, self.role, timeout, |node_request, options, timeout| {
            let node = self.cluster.node(&node_request.to)?;
            node.execute_with(self.role, &node_request.op, options, timeout)
        })
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let mut request = ClusterRequest::new(op.clone());
        let node_requests = {
            let mut topology = lock_ignoring_poison(&self.cluster.topology);
            if topology.needs_refresh(time::now()) {
                return None;
            }
            request.next_requests(&mut topology)
        };
        // The nodes share the timeout, which also limits the wait for their connections.
        let [node_request] = node_requests.as_slice() else {
            return Some(self.execute(op, timeout));
        };
        let node = lock_ignoring_poison(&self.cluster.nodes).get(&node_request.to).cloned()?;
        let reply = node.execute_if_free(self.role, &node_request.op, timeout)?;
        let mut topology = lock_ignoring_poison(&self.cluster.topology);
        request.on_reply(node_request, reply.clone(), &mut topology);
        // A redirection is not followed here. Its error says that the operation was not executed.
        Some(reply)
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn node_of(&self, key: &Key) -> Option<Address> {
        self.cluster.primary_of(key)
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.cluster.refresh_topology(self.role, self.cluster.connect_timeout * 2)
    }
}

impl fmt::Debug for ClusterBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock_ignoring_poison(&self.topology).refresh_candidates()).finish()
    }
}

impl fmt::Debug for ClusterConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterConnection")
            .field("cluster", &self.cluster)
            .field("role", &self.role)
            .finish()
    }
}
