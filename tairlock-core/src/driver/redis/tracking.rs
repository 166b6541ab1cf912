//! Connections on which the server tracks keys, and the receipt of its invalidations.

use std::sync::{Arc, Weak};

use super::{
    Dial,
    connection::RedisConnection,
    convert::{refuses_hello, resp2, resp3, without_database},
    dial::{dial, dial_error, select_database},
    endpoint::{Endpoint, Located},
    pool::Pool,
    subscriber::InvalidationSubscriber,
};
use crate::{
    BackendError, dialect,
    driver::{
        backend::{Connection, SharedConnection},
        io::timeout,
    },
    op::PubSubChannel,
    proto::{ConnectPurpose, Generation, Invalidation, OnInvalidation, heartbeat_interval},
    time::Timestamp,
};

/// A connection that tracks the keys which are queried on it. It does not reconnect, because the invalidations of keys that
/// were queried before would be missed.
#[derive(Clone)]
pub(super) struct Tracking {
    pub(super) connection: SharedConnection,
    /// Whether messages arrive on the connection itself, as in RESP3.
    #[cfg(feature = "cluster")]
    pub(super) receives_messages: bool,
}

impl Tracking {
    /// Opens the connection. Without a channel, it receives only invalidations.
    pub(super) async fn open(
        endpoint: &Arc<Endpoint>,
        channel: Option<PubSubChannel>,
        on_invalidation: OnInvalidation,
    ) -> Result<Self, BackendError> {
        let connect = |deadline| async move {
            loop {
                let generation = endpoint.failovers.generation();
                let located = endpoint.locate(deadline).await?;
                let (issued, receiver) = (located.issued.clone(), Arc::clone(&on_invalidation));
                match connect(endpoint, generation, located, channel.clone(), receiver, deadline)
                    .await
                {
                    Ok(connection) => {
                        endpoint.login.on_accepted();
                        return Ok(connection);
                    }
                    Err(error) => endpoint.login.on_failed(error, issued.as_ref())?,
                }
            }
        };
        let connection = Arc::new(endpoint.attempt(ConnectPurpose::Tracking, connect).await?);
        // Outside the attempt, whose failure would delay the connections for commands.
        if connection.generation().needs_role_check() {
            connection.check_role(endpoint.now() + endpoint.timeouts().connect).await?;
        }
        Ok(Self {
            #[cfg(feature = "cluster")]
            receives_messages: connection.receives_messages(),
            connection: if endpoint.settings.network.is_multiplexed() {
                let watching = watch(Arc::downgrade(&connection), Arc::clone(endpoint));
                endpoint.io().spawn_background(Box::pin(watching));
                connection
            } else {
                Pool::of(endpoint, connection)
            },
        })
    }
}

/// In RESP3 the connection receives the invalidations itself; in RESP2 a second connection does.
async fn connect(
    endpoint: &Arc<Endpoint>,
    generation: Generation,
    located: Located,
    channel: Option<PubSubChannel>,
    on_invalidation: OnInvalidation,
    deadline: Timestamp,
) -> Result<RedisConnection, BackendError> {
    let (network, failed) =
        (&endpoint.settings.network, |error| dial_error(&error, &located.client));
    let (client, ip) = located.direct().map_err(failed)?;
    let mut pushed = None;
    if network.is_multiplexed() {
        let on_push = Some(generation.filter(Arc::clone(&on_invalidation)));
        let client = &resp3(&client).and_then(|it| without_database(&it)).map_err(failed)?;
        let timeout = deadline.since(endpoint.now());
        match network.dial(Dial { client, ip, is_background: true, on_push, timeout }).await {
            Ok(wire) => pushed = Some(wire),
            Err(error) if refuses_hello(&error) => {}
            Err(error) => return Err(failed(error)),
        }
    }
    let (wire, subscriber, subscribed, channel) = match pushed {
        Some(wire) => {
            select_database(&*wire, &located.client, deadline.since(endpoint.now())).await?;
            (wire, None, None, channel)
        }
        None => {
            let older =
                Located { client: resp2(&located.client).map_err(failed)?, ..located.clone() };
            let subscriber = InvalidationSubscriber::open(
                &client,
                endpoint.timeouts().connect,
                channel,
                generation.clone(),
                Arc::clone(&on_invalidation),
            )?;
            let wire = dial(endpoint, &older, true, deadline).await?;
            let subscribed = subscriber.opened().await?;
            (wire, Some(subscriber), Some(subscribed), None)
        }
    };
    let connection = RedisConnection::new(wire, endpoint, generation, Some(&located));
    let commands = dialect::enable_tracking(subscribed.map(|of| of.id), channel.as_ref());
    let replies = connection.send(commands, deadline).await?;
    dialect::check_tracking(replies.first())?;
    // The listener subscribes only once, so after a brief error it would never receive a hint.
    if let Err(error) = dialect::check_subscribed(replies.get(1))
        && error.may_pass()
    {
        return Err(error);
    }
    if subscribed.map_or_else(|| dialect::is_subscribed(replies.get(1)), |of| of.has_channel) {
        on_invalidation(Invalidation::Subscribed);
    }
    Ok(connection.tracking(on_invalidation, subscriber))
}

/// Checks a tracking connection whenever it is silent for long, and reports its loss or a failover. Ends with the
/// connection.
async fn watch(connection: Weak<RedisConnection>, endpoint: Arc<Endpoint>) {
    let (io, limit) = (Arc::clone(&endpoint.settings.io), endpoint.timeouts().connect);
    // The sentinels' threads end with the endpoint, which this task must not keep.
    drop(endpoint);
    while let Some(open) = connection.upgrade() {
        let failover = open.generation().listen();
        let due = open.last_reply() + heartbeat_interval(limit);
        if open.is_broken() {
            return open.close();
        } else if io.now() < due {
            drop(open);
            timeout(&*io, due.since(io.now()), failover).await;
        } else if open.send_batch(dialect::ping(), limit).await.is_err() {
            return open.close();
        }
    }
}
