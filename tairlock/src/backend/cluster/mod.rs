//! The backend for a cluster: connections to each of its nodes, and the dispatch of operations by slot.

mod channels;
mod listener;
mod node_listeners;
pub(crate) mod plain_url;

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use listener::ClusterListener;
use redis::Client;
use tairlock_core::{
    client::attempt::SharedAttempt,
    dialect::{cluster_slots, parse_cluster_slots},
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{Address, ClusterRequest, NodeRequest, OnInvalidation, SlotRange, Topology},
    redis::{address_of, connect_error, with_address},
    sync::lock_ignoring_poison,
    time,
};

use super::{
    Backend, Connection, ConnectionRole, SharedConnection, finished,
    redis::{ConnectionSource, RedisBackend, RedisConnection, Settings},
};
use crate::{
    BackendError, BackendErrorKind, Key,
    runtime::{BoxFuture, Runtime, spawn_background},
};

/// A cluster of servers of the Redis family.
pub(crate) struct ClusterBackend(Arc<Shared>);

struct Shared {
    /// The settings of the connection to any node, whose address is replaced.
    template: Client,
    settings: Settings,
    topology: Mutex<Topology>,
    refresh: Arc<SharedAttempt<()>>,
    nodes: Mutex<HashMap<Address, Arc<RedisBackend>>>,
}

impl ClusterBackend {
    /// Creates the backend from `seeds`: one node or more, on TCP.
    pub(crate) fn new(seeds: &[Client], template: Client, settings: Settings) -> Self {
        let seeds = seeds.iter().filter_map(address_of).collect();
        let (refresh, nodes) = (Arc::default(), Mutex::default());
        let topology = Mutex::new(Topology::new(seeds));
        Self(Arc::new(Shared { template, settings, topology, refresh, nodes }))
    }
}

impl Shared {
    fn node(&self, address: &Address) -> Result<Arc<RedisBackend>, BackendError> {
        let mut nodes = lock_ignoring_poison(&self.nodes);
        if let Some(node) = nodes.get(address) {
            return Ok(Arc::clone(node));
        }
        let client = with_address(&self.template, address);
        let client = client.map_err(|error| connect_error(&error, &address.to_string()))?;
        let source = ConnectionSource::Client(client);
        let node = Arc::new(RedisBackend::new(source, self.settings.clone()));
        nodes.insert(address.clone(), Arc::clone(&node));
        Ok(node)
    }

    /// Has the slot map refreshed if it is stale, and waits for it for at most `timeout`.
    ///
    /// A map that is known is used if a new one takes more than half of the time: it may still be right.
    async fn refresh_topology(self: &Arc<Self>, timeout: Duration) -> Result<(), BackendError> {
        let is_known = {
            let topology = lock_ignoring_poison(&self.topology);
            if !topology.needs_refresh(time::now()) {
                return Ok(());
            }
            topology.epoch() > 0
        };
        let (outcome, lead) = self.refresh.join();
        if let Some(lead) = lead {
            let shared = Arc::clone(self);
            // Renewals need the slot map too, and no task of the program may keep it from them.
            spawn_background(Box::pin(async move { lead.finish(shared.fetch_topology().await) }));
        }
        let limit = if is_known { timeout / 2 } else { timeout };
        match Runtime::try_current()?.timeout(limit, finished(&outcome)).await {
            _ if is_known => Ok(()),
            Some(refreshed) => refreshed,
            None => {
                let text =
                    format!("no node of the cluster returned its slot map within {timeout:?}");
                Err(BackendError::new(BackendErrorKind::Unreachable, text))
            }
        }
    }

    /// Asks the nodes for the slot map. The first reply counts.
    async fn fetch_topology(&self) -> Result<(), BackendError> {
        let (runtime, total) = (Runtime::try_current()?, self.settings.connect_timeout);
        let refresh_at = lock_ignoring_poison(&self.topology).refresh_at();
        runtime.sleep_until(refresh_at).await;
        let candidates = lock_ignoring_poison(&self.topology).begin_refresh(time::now());
        // A silent node must not delay the others, and may still respond.
        let (stagger, deadline) = (total / 8, time::now() + total);
        let mut last_error =
            BackendError::new(BackendErrorKind::Unreachable, "no node of the cluster is known");
        let (mut candidates, mut fetching) = (candidates.into_iter(), FuturesUnordered::new());
        loop {
            if let Some(candidate) = candidates.next() {
                fetching.push(self.fetch_slots(candidate, runtime));
            } else if fetching.is_empty() {
                return Err(BackendError::new(last_error.kind(), last_error.to_string()));
            }
            let remaining = deadline.since(time::now());
            let wait = if candidates.len() > 0 { remaining.min(stagger) } else { remaining };
            match runtime.timeout(wait, fetching.next()).await {
                Some(Some((source, Ok(ranges)))) => {
                    self.update_topology(&source, &ranges);
                    return Ok(());
                }
                Some(Some((source, Err(error)))) => {
                    let mut topology = lock_ignoring_poison(&self.topology);
                    let epoch = topology.epoch();
                    topology.failed(&source, epoch, &error);
                    last_error = error;
                }
                Some(None) => {}
                None if remaining.is_zero() => {
                    let text =
                        format!("no node of the cluster returned its slot map within {total:?}");
                    return Err(BackendError::new(BackendErrorKind::Unreachable, text));
                }
                None => {}
            }
        }
    }

    async fn fetch_slots(
        &self,
        source: Address,
        runtime: Runtime,
    ) -> (Address, Result<Vec<SlotRange>, BackendError>) {
        let fetching = async {
            let (node, role) = (self.node(&source)?, ConnectionRole::Background);
            let connection = node.connection_in(role, runtime, Duration::MAX).await?;
            parse_cluster_slots(connection.send_batch(cluster_slots()).await?.pop(), &source)
        };
        let fetched = fetching.await;
        (source, fetched)
    }

    fn update_topology(&self, source: &Address, ranges: &[SlotRange]) {
        let mut topology = lock_ignoring_poison(&self.topology);
        topology.answered(source);
        topology.update(ranges);
        let known = topology.refresh_candidates();
        drop(topology);
        lock_ignoring_poison(&self.nodes).retain(|address, _| known.contains(address));
    }

    /// Sends `op` to the nodes that serve its keys, on the connections that `connections` has to them. All of it takes at
    /// most `timeout`.
    async fn dispatch(
        self: &Arc<Self>,
        connections: &dyn NodeConnections,
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let deadline = time::now() + timeout;
        self.refresh_topology(timeout).await?;
        let mut request = ClusterRequest::new(op.clone());
        loop {
            let node_requests = request.next_requests(&mut lock_ignoring_poison(&self.topology));
            if node_requests.is_empty() {
                return request.finish();
            }
            let remaining = deadline.since(time::now());
            let sending =
                node_requests.iter().map(|node_request| send(connections, node_request, remaining));
            let replies = join_all(sending).await;
            let mut topology = lock_ignoring_poison(&self.topology);
            for (node_request, reply) in node_requests.iter().zip(replies) {
                request.on_reply(node_request, reply, &mut topology);
            }
        }
    }
}

/// The connections to the nodes of a cluster.
trait NodeConnections: Sync {
    /// Returns the connection to the node at `address`, after waiting for it for at most `timeout`.
    fn connection<'a>(
        &'a self,
        address: &'a Address,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Arc<RedisConnection>, BackendError>>;
}

/// Sends `request`. Connecting is part of `timeout`.
async fn send(
    connections: &dyn NodeConnections,
    request: &NodeRequest,
    timeout: Duration,
) -> Result<Response, BackendError> {
    let connecting = connections.connection(&request.to, request.op.connect_timeout(timeout));
    let (connection, remaining) = super::measured(connecting, timeout).await;
    connection?.execute_op(&request.op, request.ask, remaining).await
}

fn no_connection(address: &Address, timeout: Duration) -> BackendError {
    let text = format!("{address}: no connection within {timeout:?}");
    BackendError::new(BackendErrorKind::Unreachable, text)
}

impl Backend for ClusterBackend {
    fn connection(
        &self,
        role: ConnectionRole,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let runtime = Runtime::try_current()?;
            let is_known = lock_ignoring_poison(&self.0.topology).epoch() > 0;
            if !is_known {
                self.0.refresh_topology(timeout).await?;
            }
            let shared = Arc::clone(&self.0);
            Ok(Arc::new(ClusterConnection { shared, role, runtime }) as SharedConnection)
        })
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            let listener = ClusterListener::new(Arc::clone(&self.0), channel, on_invalidation);
            self.0.refresh_topology(Duration::MAX).await?;
            // If one node allows tracking, all of them do.
            let first = lock_ignoring_poison(&self.0.topology).primaries().first().cloned();
            if let Some(first) = first {
                listener.connection(&first, Duration::MAX).await?;
            }
            Ok(Arc::new(listener) as SharedConnection)
        })
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn node_of(&self, key: &Key) -> Option<Address> {
        lock_ignoring_poison(&self.0.topology).primary_of(key).cloned()
    }

    fn address(&self) -> String {
        "the cluster".to_owned()
    }
}

/// The connections to all nodes for one role in one runtime.
///
/// The operation that undoes another is sent on the same connection, wherever the caller is.
struct ClusterConnection {
    shared: Arc<Shared>,
    role: ConnectionRole,
    runtime: Runtime,
}

impl NodeConnections for ClusterConnection {
    fn connection<'a>(
        &'a self,
        address: &'a Address,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Arc<RedisConnection>, BackendError>> {
        Box::pin(async move {
            self.shared.node(address)?.connection_in(self.role, self.runtime, timeout).await
        })
    }
}

impl Connection for ClusterConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(self.shared.dispatch(self, op, timeout))
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock_ignoring_poison(&self.topology).refresh_candidates()).finish()
    }
}

impl fmt::Debug for ClusterBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterBackend").field(&self.0).finish()
    }
}

impl fmt::Debug for ClusterConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterConnection").field("role", &self.role).finish_non_exhaustive()
    }
}
