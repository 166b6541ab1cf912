//! The listener of a cluster: tracking connections, and the client's channels. The loss of one node's connection does not
//! affect the others.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{Cluster, NodeConnections};
use crate::{
    BackendError, BackendErrorKind, Key, dialect,
    driver::{
        attempt::SharedAttempt,
        backend::{Call, Connection, SharedConnection},
        io::{BoxFuture, finished, timeout},
        lock,
        redis::tracking::Tracking,
    },
    op::{Op, PubSubChannel, Response},
    proto::{Address, ChannelRequest, Invalidation, OnInvalidation, SlotChannels},
};

/// The subscriptions to the client's channels in a cluster.
pub trait Channels: Send + Sync {
    /// Subscribes to the channel in the slot of `key`, in the background.
    fn request(self: Arc<Self>, key: &Key);
}

/// The tracking connections, each opened when a key of its node is first queried, and the client's channels.
pub(super) struct ClusterListener {
    tracking: NodeListeners,
    channels: Arc<dyn Channels>,
}

impl ClusterListener {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Self {
        let own = cluster.settings.network.channels(cluster, &channel, &on_invalidation);
        let channels = own.unwrap_or_else(|| {
            Arc::new(PushedChannels::new(cluster, channel, Arc::clone(&on_invalidation)))
        });
        let on_push: OnNodePush = Arc::new(move |_, push| match push {
            // The other nodes go on, but invalidations of this one were missed.
            Invalidation::Disconnected => on_invalidation(Invalidation::All),
            push => on_invalidation(push),
        });
        Self { tracking: NodeListeners::new(cluster, on_push), channels }
    }

    /// Opens the tracking connection to `node`.
    pub(super) async fn connect(&self, node: &Address) -> Result<(), BackendError> {
        self.tracking.get(node, Duration::MAX).await.map(drop)
    }
}

impl Connection for ClusterListener {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        _call: Call,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move {
            let response = self.tracking.cluster.dispatch(&self.tracking, op, timeout).await;
            if let (Op::QueryTtl { key }, Ok(_)) = (op, &response) {
                Arc::clone(&self.channels).request(key);
            }
            response.map_err(BackendError::of_single_node)
        })
    }
}

impl fmt::Debug for ClusterListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterListener")
    }
}

/// The multiplexed connections that receive the messages of the server's queues.
///
/// Nothing else is sent on them. A node may end a subscription at any time, and redis-rs may take that message for the reply to
/// the oldest command.
struct PushedChannels {
    nodes: NodeListeners,
    channels: Arc<Mutex<SlotChannels>>,
}

impl PushedChannels {
    fn new(
        cluster: &Arc<Cluster>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Self {
        let channels = Arc::new(Mutex::new(SlotChannels::new(channel)));
        let of_nodes = Arc::clone(&channels);
        let on_push: OnNodePush = Arc::new(move |node, push| {
            let pushes = lock(&of_nodes).on_push(node, push);
            pushes.into_iter().for_each(|push| on_invalidation(push));
        });
        Self { nodes: NodeListeners::new(cluster, on_push), channels }
    }

    async fn send(&self, request: &ChannelRequest) -> Result<(), BackendError> {
        let timeouts = self.nodes.cluster.settings.timeouts;
        let node = self.nodes.get(&request.node, timeouts.connect).await?;
        if !node.receives_messages {
            let text = "messages arrive in RESP3 only";
            return Err(BackendError::new(BackendErrorKind::Unsupported, text));
        }
        let batch = dialect::change_multiplexed_subscription(&request.channel, request.subscribes);
        let replies = node.connection.send_batch(batch, timeouts.response).await?;
        dialect::check_subscribed(replies.first())
    }
}

impl Channels for PushedChannels {
    fn request(self: Arc<Self>, key: &Key) {
        let cluster = &self.nodes.cluster;
        let Some(node) = cluster.primary_of(key) else { return };
        let requests = lock(&self.channels).request(key, &node, cluster.settings.io.now());
        for request in requests {
            let this = Arc::clone(&self);
            cluster.settings.io.spawn_background(Box::pin(async move {
                if let Err(error) = this.send(&request).await {
                    lock(&this.channels).on_failed(
                        &request,
                        &error,
                        this.nodes.cluster.settings.io.now(),
                    );
                }
            }));
        }
    }
}

/// The callback for the messages of one node.
type OnNodePush = Arc<dyn Fn(&Address, Invalidation<'_>) + Send + Sync>;

/// The connections of one kind, one per node.
struct NodeListeners {
    cluster: Arc<Cluster>,
    on_push: OnNodePush,
    nodes: Mutex<HashMap<Address, Arc<NodeListener>>>,
}

impl NodeListeners {
    fn new(cluster: &Arc<Cluster>, on_push: OnNodePush) -> Self {
        Self { cluster: Arc::clone(cluster), on_push, nodes: Mutex::default() }
    }

    async fn get(&self, address: &Address, limit: Duration) -> Result<Tracking, BackendError> {
        let node = Arc::clone(lock(&self.nodes).entry(address.clone()).or_default());
        if let Some(tracking) = node.usable() {
            return Ok(tracking);
        }
        let (io, (outcome, lead)) = (&*self.cluster.settings.io, node.attempt.join());
        if let Some(lead) = lead {
            let (cluster, address) = (Arc::clone(&self.cluster), address.clone());
            let on_push = Arc::clone(&self.on_push);
            io.spawn_background(Box::pin(async move {
                lead.finish(node.connect(&cluster, &address, on_push).await);
            }));
        }
        timeout(io, limit, finished(&outcome)).await.unwrap_or_else(|| {
            Err(BackendError::no_answer("no connection", limit).at_address(&address.to_string()))
        })
    }
}

impl NodeConnections for NodeListeners {
    fn connection<'a>(
        &'a self,
        address: &'a Address,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<SharedConnection, BackendError>> {
        Box::pin(async move { Ok(self.get(address, timeout).await?.connection) })
    }
}

#[derive(Default)]
struct NodeListener {
    /// The number of the current attempt to connect, and its connection.
    current: Mutex<(u64, Option<Tracking>)>,
    attempt: Arc<SharedAttempt<Tracking>>,
}

impl NodeListener {
    fn usable(&self) -> Option<Tracking> {
        lock(&self.current).1.clone().filter(|tracking| !tracking.connection.is_broken())
    }

    /// Ends the connection with this number, and returns whether it was the current one. An earlier one reports its end
    /// late, and that must not end its successor.
    fn end(&self, number: u64) -> bool {
        let mut current = lock(&self.current);
        let ended =
            (current.0 == number).then(|| std::mem::replace(&mut *current, (number + 1, None)));
        drop(current);
        ended.is_some()
    }

    async fn connect(
        self: &Arc<Self>,
        cluster: &Cluster,
        address: &Address,
        on_push: OnNodePush,
    ) -> Result<Tracking, BackendError> {
        if let Some(tracking) = self.usable() {
            return Ok(tracking);
        }
        let (last, was_open) = {
            let current = lock(&self.current);
            (current.0, current.1.is_some())
        };
        if self.end(last) && was_open {
            on_push(address, Invalidation::Disconnected);
        }
        let (node, of, number) = (Arc::downgrade(self), address.clone(), last + 1);
        let of_connection: OnInvalidation = Arc::new(move |push| {
            if push != Invalidation::Disconnected || node.upgrade().is_some_and(|it| it.end(number))
            {
                on_push(&of, push);
            }
        });
        let tracking =
            Tracking::open(cluster.node(address)?.endpoint(), None, of_connection).await?;
        let mut current = lock(&self.current);
        if current.0 != number {
            let text = "the listener was disconnected at once";
            let error = BackendError::new(BackendErrorKind::Unreachable, text);
            return Err(error.at_address(&address.to_string()));
        }
        Ok(current.1.insert(tracking).clone())
    }
}
