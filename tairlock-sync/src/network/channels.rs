//! The subscriptions to the client's channels in a cluster: a connection per node, and the thread that reads it.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use redis::{Connection, RedisResult, Value};
use tairlock_core::{
    dialect,
    dialect::Command,
    driver::{
        backend::{Backend, ConnectionRole},
        redis::{
            cluster::{Channels, Cluster},
            connect_error, on_push, pipeline, reply, resp3,
        },
        start_thread, without_sigchld,
    },
    op::PubSubChannel,
    proto::{
        Address, ChannelRequest, Invalidation, OnInvalidation, SlotChannels, heartbeat_interval,
    },
    sync::lock_ignoring_poison,
    time,
    time::Clock,
};

use crate::{BackendError, Key, io::block_on};

/// The interval at which a thread checks whether the client was dropped.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The connections that receive the messages of the server's queues.
pub(super) struct ClusterChannels {
    cluster: Arc<Cluster>,
    on_invalidation: OnInvalidation,
    channels: Mutex<SlotChannels>,
    /// The requests that the thread of each node has yet to send. A node without a thread has no entry.
    pending: Mutex<HashMap<Address, Vec<ChannelRequest>>>,
}

impl ClusterChannels {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Arc<Self> {
        let channels = Mutex::new(SlotChannels::new(channel));
        let (cluster, pending) = (Arc::clone(cluster), Mutex::default());
        Arc::new(Self { cluster, on_invalidation, channels, pending })
    }

    fn start(self: &Arc<Self>, node: Address) {
        let (listener, of) = (Arc::downgrade(self), node.clone());
        let run = move || {
            let ended = Self::listen(&listener, &of);
            if let Some(listener) = listener.upgrade() {
                listener.on_ended(&of, ended.err());
            }
        };
        if start_thread("tairlock-listener", run).is_err() {
            self.on_ended(&node, None);
        }
    }

    /// Wakes the thread of `node` by a message. Without one, it finds its requests when it polls.
    fn wake(&self, node: &Address) {
        let (Some(channel), Ok(node)) = (self.subscribed_at(node), self.cluster.node(node)) else {
            return;
        };
        let (batch, timeout) =
            (vec![dialect::wake_sharded(&channel)], node.endpoint().timeouts().response);
        // The lease worker gets here too, and must wait for no node.
        node.endpoint().clone().io().spawn_background(Box::pin(async move {
            if let Ok(connection) = node.connection(ConnectionRole::Commands, timeout).await {
                _ = connection.send_batch(batch, timeout).await;
            }
        }));
    }

    /// Reads the messages of `node` until the connection breaks, or the client is dropped.
    fn listen(listener: &Weak<Self>, node: &Address) -> Result<(), BackendError> {
        let Some(open) = listener.upgrade() else { return Ok(()) };
        let endpoint = Arc::clone(open.cluster.node(node)?.endpoint());
        let timeout = endpoint.timeouts().connect;
        let failed = |error| connect_error(&error, &node.to_string());
        let client = block_on(&Clock::system(), endpoint.client())?;
        let client = resp3(&client).map_err(failed)?;
        drop((open, endpoint));
        let connect = || {
            let connection = without_sigchld(|| client.get_connection_with_timeout(timeout))?;
            connection.set_write_timeout(Some(timeout))?;
            connection.set_read_timeout(Some(POLL_INTERVAL.min(timeout)))?;
            RedisResult::Ok(connection)
        };
        let (mut connection, mut last_message) = (connect().map_err(failed)?, time::now());
        let mut last_request = None;
        while let Some(open) = listener.upgrade() {
            for request in open.take_requests(node) {
                let command = dialect::change_subscription(&request.channel, request.subscribes);
                send(&mut connection, command).map_err(failed)?;
                last_request = Some(request);
            }
            drop(open);
            let message = without_sigchld(|| connection.recv_response());
            let Some(open) = listener.upgrade() else { break };
            match message {
                Ok(Value::Push { kind, data }) => {
                    on_push(&kind, &data, &|push| open.on_push(node, push));
                }
                // After a timeout, redis-rs passes on no error. The request is then repeated.
                Ok(value) => {
                    if let (Some(request), Err(error)) =
                        (&last_request, dialect::check_subscribed(Some(&reply(value))))
                    {
                        let mut channels = lock_ignoring_poison(&open.channels);
                        channels.on_failed(request, &error, time::now());
                    }
                }
                Err(error) if error.is_timeout() => {
                    let silence = time::now().since(last_message);
                    let limit = heartbeat_interval(timeout);
                    if silence >= limit + timeout {
                        return Err(failed(error));
                    }
                    if silence >= limit {
                        let subscribed = open.subscribed_at(node);
                        let Some(channel) = subscribed else { return Ok(()) };
                        // A repeated subscription is confirmed by a message.
                        send(&mut connection, dialect::subscribe(&channel)).map_err(failed)?;
                    }
                    continue;
                }
                Err(error) => return Err(failed(error)),
            }
            last_message = time::now();
        }
        Ok(())
    }

    fn subscribed_at(&self, node: &Address) -> Option<PubSubChannel> {
        lock_ignoring_poison(&self.channels).subscribed_at(node).cloned()
    }

    fn take_requests(&self, node: &Address) -> Vec<ChannelRequest> {
        let mut pending = lock_ignoring_poison(&self.pending);
        pending.get_mut(node).map(std::mem::take).unwrap_or_default()
    }

    fn on_push(&self, node: &Address, push: Invalidation<'_>) {
        let pushes = lock_ignoring_poison(&self.channels).on_push(node, push);
        pushes.into_iter().for_each(|push| (self.on_invalidation)(push));
    }

    fn on_ended(&self, node: &Address, error: Option<BackendError>) {
        let requests = lock_ignoring_poison(&self.pending).remove(node).unwrap_or_default();
        if let Some(error) = error {
            let mut channels = lock_ignoring_poison(&self.channels);
            requests.iter().for_each(|request| channels.on_failed(request, &error, time::now()));
        }
        self.on_push(node, Invalidation::Disconnected);
    }
}

impl Channels for ClusterChannels {
    fn request(self: Arc<Self>, key: &Key) {
        let Some(node) = self.cluster.primary_of(key) else { return };
        let requests = lock_ignoring_poison(&self.channels).request(key, &node, time::now());
        for request in requests {
            let node = request.node.clone();
            let mut pending = lock_ignoring_poison(&self.pending);
            if let Some(pending) = pending.get_mut(&node) {
                pending.push(request);
            } else {
                pending.insert(node.clone(), vec![request]);
                drop(pending);
                self.start(node);
                continue;
            }
            drop(pending);
            self.wake(&node);
        }
    }
}

fn send(connection: &mut Connection, command: Command) -> RedisResult<()> {
    connection.send_packed_command(&pipeline(&vec![command]).get_packed_pipeline())
}
