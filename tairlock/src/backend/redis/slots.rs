//! The shared connections to one server: one per role and runtime, each opened by a task that depends on no caller.

use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use event_listener::Event;
use tairlock_core::{client::attempt::SharedAttempt, sync::lock_ignoring_poison};

use super::{RedisConnection, dedicated::DedicatedPool, opener::Opener};
use crate::{
    BackendError,
    backend::{ConnectionRole, finished},
    runtime::{Runtime, spawn_background},
};

type SlotKey = (ConnectionRole, Runtime);

/// The shared connections to one server. A connection lives and dies with the runtime that opened it.
pub(super) struct ConnectionSlots {
    pub(super) opener: Arc<Opener>,
    /// There are a few, which a search finds sooner than a hash.
    slots: Mutex<Vec<(SlotKey, Arc<ConnectionSlot>)>>,
}

/// The connection for one role in one runtime.
struct ConnectionSlot {
    connection: Mutex<Option<Arc<RedisConnection>>>,
    attempt: Arc<SharedAttempt<Arc<RedisConnection>>>,
    /// The connections that are not shared; `None` if only the caller's own can be used.
    dedicated: Option<Arc<DedicatedPool>>,
    /// Notified when the slot is dropped.
    dropped: Event,
}

impl ConnectionSlot {
    fn usable(&self) -> Option<Arc<RedisConnection>> {
        let connection = lock_ignoring_poison(&self.connection);
        connection.clone().filter(|connection| !connection.is_broken())
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.dropped.notify(usize::MAX);
    }
}

impl ConnectionSlots {
    pub(super) fn new(opener: Arc<Opener>) -> Arc<Self> {
        Arc::new(Self { opener, slots: Mutex::default() })
    }

    /// Returns the connection for `role` in the runtime `of`, after waiting for it for at most `timeout`.
    ///
    /// If another runtime asks, and that connection is broken, it gets one of its own.
    pub(super) async fn connection(
        self: &Arc<Self>,
        role: ConnectionRole,
        of: Runtime,
        timeout: Duration,
    ) -> Result<Arc<RedisConnection>, BackendError> {
        let role = if self.opener.has_one_connection() { ConnectionRole::Commands } else { role };
        let current = Runtime::try_current()?;
        if current != of
            && let Some(connection) = self.existing((role, of))
        {
            return Ok(connection);
        }
        let slot = self.slot((role, current));
        if let Some(connection) = slot.usable() {
            return Ok(connection);
        }
        let (outcome, lead) = slot.attempt.join();
        if let Some(lead) = lead {
            let slots = Arc::clone(self);
            let connect = async move { lead.finish(slots.connect(&slot, role, current).await) };
            // A caller may not be polled any more, while others wait for the same connection.
            match role {
                ConnectionRole::Commands => current.spawn(Box::pin(connect)),
                ConnectionRole::Background => spawn_background(Box::pin(connect)),
            }
        }
        let connected = current.timeout(timeout, finished(&outcome)).await;
        connected.unwrap_or_else(|| Err(self.opener.no_connection(timeout)))
    }

    async fn connect(
        &self,
        slot: &ConnectionSlot,
        role: ConnectionRole,
        runtime: Runtime,
    ) -> Result<Arc<RedisConnection>, BackendError> {
        // The caller may have looked before an earlier attempt ended.
        if let Some(connection) = slot.usable() {
            return Ok(connection);
        }
        let opened = self.opener.open(role, runtime).await?;
        let connection = Arc::new(RedisConnection { dedicated: slot.dedicated.clone(), ..opened });
        *lock_ignoring_poison(&slot.connection) = Some(Arc::clone(&connection));
        Ok(connection)
    }

    /// Returns the connection of this role and runtime, if it is open.
    pub(super) fn existing(&self, key: SlotKey) -> Option<Arc<RedisConnection>> {
        lock_ignoring_poison(&self.slots).iter().find(|(of, _)| *of == key)?.1.usable()
    }

    /// Returns a connection for callers that works as far as is known, in any runtime.
    pub(super) fn any_for_commands(&self) -> Option<Arc<RedisConnection>> {
        let slots = lock_ignoring_poison(&self.slots);
        let mut for_commands =
            slots.iter().filter(|((role, _), _)| *role == ConnectionRole::Commands);
        for_commands.find_map(|(_, slot)| slot.usable())
    }

    /// Returns the callers' pools of connections that are not shared, of all runtimes.
    fn dedicated_for_commands(&self) -> Vec<Arc<DedicatedPool>> {
        let slots = lock_ignoring_poison(&self.slots);
        let for_commands = slots.iter().filter(|((role, _), _)| *role == ConnectionRole::Commands);
        for_commands.filter_map(|(_, slot)| slot.dedicated.clone()).collect()
    }

    fn slot(self: &Arc<Self>, key: SlotKey) -> Arc<ConnectionSlot> {
        let mut slots = lock_ignoring_poison(&self.slots);
        if let Some((_, slot)) = slots.iter().find(|(of, _)| *of == key) {
            return Arc::clone(slot);
        }
        let (role, runtime) = key;
        let lender = (role == ConnectionRole::Background).then(|| Arc::downgrade(self));
        let substitutes = move || {
            let slots = lender.as_ref().and_then(Weak::upgrade);
            slots.map_or_else(Vec::new, |slots| slots.dedicated_for_commands())
        };
        let dedicated = (!self.opener.has_one_connection())
            .then(|| DedicatedPool::new(Arc::clone(&self.opener), role, runtime, substitutes));
        let (connection, attempt, dropped) = (Mutex::default(), Arc::default(), Event::new());
        let slot = Arc::new(ConnectionSlot { connection, attempt, dedicated, dropped });
        slots.push((key, Arc::clone(&slot)));
        drop(slots);
        if runtime.can_end() {
            let (removal, dropped) =
                (SlotRemoval(Arc::downgrade(self), key), slot.dropped.listen());
            runtime.spawn(Box::pin(async move {
                dropped.await;
                drop(removal);
            }));
        }
        slot
    }
}

/// Removes a slot when it is dropped, which the end of the slot's runtime does.
struct SlotRemoval(Weak<ConnectionSlots>, SlotKey);

impl Drop for SlotRemoval {
    fn drop(&mut self) {
        if let Some(slots) = self.0.upgrade() {
            let mut slots = lock_ignoring_poison(&slots.slots);
            let removed: Vec<_> = slots.extract_if(.., |(key, _)| *key == self.1).collect();
            drop(slots);
            drop(removed);
        }
    }
}
