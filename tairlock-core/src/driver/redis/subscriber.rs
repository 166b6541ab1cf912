//! The RESP2 subscriber: a connection that receives invalidations, and the thread that reads it.

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use event_listener::Event;
use redis::{Client, Connection, ConnectionLike, PubSub, RedisResult, Value};

use super::convert::{
    address, connect_error, handshake_error, on_invalidated, on_message, pipeline, reply, resp2,
    server_error, without_database,
};
use crate::{
    BackendError, BackendErrorKind, dialect,
    op::PubSubChannel,
    process::{signal_mask::without_sigchld, start_thread},
    proto::{Generation, Invalidation, OnInvalidation, heartbeat_interval},
    sync::lock_ignoring_poison,
    time,
};

/// The interval at which the thread checks whether the subscriber was dropped.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The receiver of another connection's invalidations, whose `CLIENT TRACKING` redirects them to this one. It also receives
/// the messages on the client's channel.
///
/// A thread of its own reads the connection. The thread ends within half a second after the drop, or after a failover.
pub struct InvalidationSubscriber(Arc<Shared>);

#[derive(Default)]
struct Shared {
    is_dropped: AtomicBool,
    /// The facts about the connection, or the error if it could not be opened.
    opened: Mutex<Option<Result<Subscribed, BackendError>>>,
    /// Notified when `opened` is set.
    opened_event: Event,
}

impl InvalidationSubscriber {
    /// Starts to connect to the server of `client`, for at most `timeout`.
    ///
    /// # Errors
    /// [`BackendErrorKind::Config`] if the operating system cannot start a thread, or if the settings of `client` are
    /// invalid.
    pub fn open(
        client: &Client,
        timeout: Duration,
        channel: Option<PubSubChannel>,
        generation: Generation,
        on_invalidation: OnInvalidation,
    ) -> Result<Self, BackendError> {
        let on_invalidation = generation.filter(on_invalidation);
        let shared = Arc::<Shared>::default();
        let address = address(client.get_connection_info());
        // Channels belong to no database.
        let client = resp2(client).and_then(|it| without_database(&it));
        let client = client.map_err(|error| connect_error(&error, &address))?;
        let of_thread = Arc::clone(&shared);
        let run = move || match connect(&client, timeout, channel.as_ref()) {
            Ok(opened) => {
                of_thread.read(opened, timeout, channel.as_ref(), &generation, &on_invalidation)
            }
            Err(error) => of_thread.set_opened(Err(handshake_error(&error, &client))),
        };
        start_thread("tairlock-listener", run).map_err(|_| {
            BackendError::new(
                BackendErrorKind::Config,
                "the operating system gives no thread for the listener",
            )
        })?;
        Ok(Self(shared))
    }

    /// Returns the facts about the connection, and waits until it is open.
    ///
    /// # Errors
    /// The error if the connection could not be opened.
    ///
    /// # Cancel safety
    /// Cancel safe: a later call returns the same result.
    pub async fn opened(&self) -> Result<Subscribed, BackendError> {
        loop {
            let opened = self.0.opened_event.listen();
            if let Some(result) = self.0.opened() {
                return result;
            }
            opened.await;
        }
    }
}

/// The facts about the connection of an [`InvalidationSubscriber`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Subscribed {
    /// The connection's id on the server.
    pub id: u64,
    /// Whether it also receives the messages on the client's channel.
    pub has_channel: bool,
}

fn connect(
    client: &Client,
    timeout: Duration,
    channel: Option<&PubSubChannel>,
) -> RedisResult<(Connection, Subscribed)> {
    let mut connection = without_sigchld(|| client.get_connection_with_timeout(timeout))?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    // `PubSub::subscribe` reads an error reply as a confirmation, so the command is sent without it.
    let batch = dialect::subscribe_invalidations(channel);
    let commands = pipeline(&batch).get_packed_pipeline();
    let replies = without_sigchld(|| connection.req_packed_commands(&commands, 0, batch.len()))?;
    let mut replies = replies.into_iter();
    match (replies.next(), replies.next()) {
        (Some(Value::ServerError(error)), _) | (_, Some(Value::ServerError(error))) => {
            Err(error.into())
        }
        (Some(Value::Int(id)), Some(_)) => {
            let has_channel = match replies.next() {
                // The listener subscribes only once, so after a brief error it would never receive a hint.
                Some(Value::ServerError(error)) if server_error(&error).may_pass() => {
                    return Err(error.into());
                }
                other => dialect::is_subscribed(other.map(reply).as_ref()),
            };
            Ok((connection, Subscribed { id: id.unsigned_abs(), has_channel }))
        }
        _ => Err((redis::ErrorKind::UnexpectedReturnType, "no name of a connection").into()),
    }
}

/// Returns whether the server replies within `timeout`.
fn is_alive(messages: &mut PubSub<'_>, timeout: Duration, poll_interval: Duration) -> bool {
    let replied = messages
        .set_read_timeout(Some(timeout))
        .and_then(|()| without_sigchld(|| messages.ping::<Value>()))
        .and_then(|_| messages.set_read_timeout(Some(poll_interval)));
    replied.is_ok()
}

impl Shared {
    fn read(
        &self,
        (mut connection, subscribed): (Connection, Subscribed),
        timeout: Duration,
        channel: Option<&PubSubChannel>,
        generation: &Generation,
        on_invalidation: &OnInvalidation,
    ) {
        let mut messages = connection.as_pubsub();
        let (poll_interval, mut last_message) = (POLL_INTERVAL.min(timeout), time::now());
        if let Err(error) = messages.set_read_timeout(Some(poll_interval)) {
            return self.set_opened(Err(connect_error(&error, "the listener")));
        }
        self.set_opened(Ok(subscribed));
        while !self.is_dropped.load(Ordering::Relaxed) && !generation.is_outdated() {
            match without_sigchld(|| messages.get_message()) {
                Ok(message) => {
                    last_message = time::now();
                    let from = message.get_channel_name().as_bytes();
                    if channel.is_some_and(|channel| *channel.name == *from) {
                        on_message(message.get_payload_bytes(), &**on_invalidation);
                        continue;
                    }
                    match message.get_payload::<Value>() {
                        Ok(keys) => {
                            on_invalidated(&keys, &|invalidation| on_invalidation(invalidation));
                        }
                        Err(_) => on_invalidation(Invalidation::All),
                    }
                }
                Err(error) if error.is_timeout() => {
                    if time::now().since(last_message) < heartbeat_interval(timeout) {
                        continue;
                    }
                    if !is_alive(&mut messages, timeout, poll_interval) {
                        break;
                    }
                    last_message = time::now();
                }
                Err(_) => break,
            }
        }
        on_invalidation(Invalidation::Disconnected);
    }

    fn set_opened(&self, opened: Result<Subscribed, BackendError>) {
        *lock_ignoring_poison(&self.opened) = Some(opened);
        self.opened_event.notify(usize::MAX);
    }

    fn opened(&self) -> Option<Result<Subscribed, BackendError>> {
        lock_ignoring_poison(&self.opened).clone()
    }
}

impl Drop for InvalidationSubscriber {
    fn drop(&mut self) {
        self.0.is_dropped.store(true, Ordering::Relaxed);
    }
}

impl fmt::Debug for InvalidationSubscriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InvalidationSubscriber")
    }
}
