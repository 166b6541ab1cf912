//! [`Replicas`]: the wait for acknowledgements, where fewer than all replicas may do.

use std::{
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use super::connection::{RedisConnection, Trailing};
use crate::{
    BackendError, Confirm,
    dialect::{self, Batch},
    driver::{backend::Connection, lock},
    error::shortfall::Shortfall,
    op::Response,
    proto::{Address, Census, PartlyConfirmed, Witness},
    telemetry::ConfirmTelemetry,
    time::Timestamp,
};

/// The longest single `WAIT`. Between two, the client sees whether a replica has left.
const SLICE: Duration = Duration::from_millis(200);

/// The interval at which writes update the primary's history while all is well. A promoted replica
/// that has inherited it goes on without a grace period.
const HISTORY_INTERVAL: Duration = Duration::from_secs(1);

/// What a client remembers about the replicas of one server.
///
/// That only saves round trips. Each write is judged by replies that follow it on its connection.
#[derive(Default)]
pub(super) struct Replicas {
    is_node: OnceLock<bool>,
    /// The acknowledgements that the last write needed.
    last_required: Mutex<Option<u32>>,
    /// Whether the last wait has not confirmed its writes. An early one would only delay replies.
    is_lagging: AtomicBool,
    history_due: Mutex<Timestamp>,
    telemetry: ConfirmTelemetry,
}

/// The end of a wait.
struct Count {
    acked: u32,
    required: u32,
    /// The reason, if `acked` is too few.
    cause: Shortfall,
    connected: Vec<Address>,
}

/// A wait for all replicas in the pipeline of the writes.
#[derive(Clone, Copy)]
pub(super) struct EarlyWait {
    confirm: Confirm,
    witness: Witness,
}

impl Replicas {
    /// Returns a wait for `confirm` with its commands, if all replicas will probably acknowledge.
    pub(super) fn early_wait(
        &self,
        connection: &RedisConnection,
        confirm: Confirm,
    ) -> Option<(EarlyWait, Batch)> {
        // A proxy may send the commands of a pipeline on different connections.
        if connection.capabilities().is_proxy() || self.is_lagging.load(Relaxed) {
            return None;
        }
        let (all, limit) = (confirm.required(), confirm.effective_timeout());
        let witness = match self.known_witness(connection, confirm) {
            _ if !confirm.accepts_connected() => Witness::Absent(Shortfall::Replicas),
            // Nobody has asked yet whether the server is a node, which a separate wait does.
            Witness::Absent(Shortfall::HiddenHistory) => return None,
            witness => witness,
        };
        let batch = if let Witness::Absent(_) = witness {
            dialect::wait_for(all, limit)
        } else {
            let awaited = Some(lock(&self.last_required).unwrap_or(all)).filter(|&it| it >= all)?;
            let takes_census = witness == Witness::History && self.is_history_due(connection.now());
            count_replicas(connection, awaited, limit, takes_census.then_some(witness))
        };
        Some((EarlyWait { confirm, witness }, batch))
    }

    /// Returns the confirmation of the writes before an early wait, if its `replies` need no witness.
    pub(super) fn confirm_early(
        &self,
        connection: &RedisConnection,
        EarlyWait { confirm, witness }: EarlyWait,
        Trailing { replies, follows_all }: &Trailing,
    ) -> Option<Response> {
        let all = confirm.required();
        let acked = dialect::parse_acks(replies).unwrap_or_default();
        let connected = replies.get(1).and_then(dialect::parse_connected);
        let listed = connected.map(|it| u32::try_from(it.len()).unwrap_or(u32::MAX));
        let demand = witness.demand(confirm, acked, listed, None);
        let Some((required, _)) = demand.filter(|(required, _)| acked >= all.max(*required)) else {
            self.set_lagging(true);
            return None;
        };
        // Otherwise: a write gets `NOSCRIPT`, the `WAIT` behind it has nothing to wait for, the write
        // is sent again with its script, and replicas that lack it have confirmed it.
        if !follows_all {
            return None;
        }
        if listed.is_some() {
            *lock(&self.last_required) = Some(required);
        }
        if confirm.accepts_connected() {
            self.telemetry.confirmed(|| connection.endpoint().address(), acked, all);
        }
        Some(Response::AckedReplicas(all))
    }

    pub(super) fn set_lagging(&self, is_lagging: bool) {
        self.is_lagging.store(is_lagging, Relaxed);
    }

    /// Confirms the earlier writes of `connection`. With all replicas present, that takes one
    /// round trip.
    ///
    /// Returns `None` if the server rejects `WAIT`. The plain wait for all replicas then decides.
    pub(super) async fn confirm(
        &self,
        connection: &RedisConnection,
        confirm: Confirm,
        deadline: Timestamp,
    ) -> Result<Option<Response>, BackendError> {
        let Some(count) = self.wait(connection, confirm, deadline).await? else { return Ok(None) };
        let Count { acked, mut required, mut cause, connected: replicas } = count;
        let all = confirm.required();
        if let Some((sentinels, primary)) = connection.sentinels()
            && (required..all).contains(&acked)
        {
            let write =
                PartlyConfirmed { primary: primary.clone(), replicas, at: connection.now() };
            if let Err(refusal) = sentinels.vouch_for(&write, deadline).await {
                (required, cause) = (all, refusal);
            }
        }
        let server = || connection.endpoint().address();
        Ok(Some(if acked < required {
            self.telemetry.refused(server, cause);
            Response::NotReplicated { acked, required, may_remain: false, cause }
        } else {
            self.telemetry.confirmed(server, acked, all);
            Response::AckedReplicas(all)
        }))
    }

    async fn wait(
        &self,
        connection: &RedisConnection,
        confirm: Confirm,
        deadline: Timestamp,
    ) -> Result<Option<Count>, BackendError> {
        let until = connection.now() + confirm.effective_timeout();
        let witness = self.witness(connection, confirm, deadline).await?;
        let (all, left) = (confirm.required(), || until.since(connection.now()));
        if let Witness::Absent(cause) = witness {
            let replies = connection.send(dialect::wait_for(all, left()), deadline).await?;
            let count = |acked| Count { acked, required: all, cause, connected: Vec::new() };
            return Ok(dialect::parse_acks(&replies).map(count));
        }
        let mut awaited = lock(&self.last_required).unwrap_or(all);
        let mut takes_census =
            awaited < all || (witness == Witness::History && self.is_history_due(connection.now()));
        loop {
            let asked = takes_census.then_some(witness);
            let batch = count_replicas(connection, awaited, left().min(SLICE), asked);
            let replies = connection.send(batch, deadline).await?;
            let (Some(acked), [_, role, rest @ ..]) = (dialect::parse_acks(&replies), &replies[..])
            else {
                return Ok(None);
            };
            let connected = dialect::parse_connected(role);
            let listed = connected.as_ref().map(|it| u32::try_from(it.len()).unwrap_or(u32::MAX));
            let census = takes_census.then(|| dialect::parse_census(witness, rest));
            let Some((required, cause)) = witness.demand(confirm, acked, listed, census) else {
                (awaited, takes_census) = (0, true);
                continue;
            };
            *lock(&self.last_required) = Some(required);
            if acked >= required || left().is_zero() {
                let connected = connected.unwrap_or_default();
                return Ok(Some(Count { acked, required, cause, connected }));
            }
            awaited = required;
        }
    }

    async fn witness(
        &self,
        connection: &RedisConnection,
        confirm: Confirm,
        deadline: Timestamp,
    ) -> Result<Witness, BackendError> {
        if self.known_witness(connection, confirm) == Witness::Absent(Shortfall::HiddenHistory) {
            let replies = connection.send(dialect::query_is_node(), deadline).await?;
            if let Some(is_node) = dialect::parse_is_node(&replies) {
                _ = self.is_node.set(is_node);
            }
        }
        Ok(self.known_witness(connection, confirm))
    }

    fn known_witness(&self, connection: &RedisConnection, confirm: Confirm) -> Witness {
        if connection.sentinels().is_some() {
            return Witness::Sentinels;
        }
        let is_proxy = connection.capabilities().is_proxy();
        Witness::without_sentinels(confirm, is_proxy, self.is_node.get().copied())
    }

    fn is_history_due(&self, now: Timestamp) -> bool {
        let mut due = lock(&self.history_due);
        let is_due = now >= *due;
        if is_due {
            *due = now + HISTORY_INTERVAL;
        }
        is_due
    }
}

/// Returns a wait for replicas, the question which are connected, and the `census` of a witness.
/// They are one pipeline, so that all numbers are of the same replicas.
fn count_replicas(
    connection: &RedisConnection,
    awaited: u32,
    limit: Duration,
    census: Option<Witness>,
) -> Batch {
    let mut batch = dialect::wait_for(awaited, limit);
    batch.extend(dialect::role());
    if let Some(witness) = census {
        batch.extend(dialect::query_census(witness, connection.endpoint().detector.prefix()));
    }
    batch
}

/// Returns the census by which a write would be judged now, for the doctor.
pub(super) async fn take_census(
    connection: &dyn Connection,
    witness: Witness,
    prefix: &[u8],
    timeout: Duration,
) -> Result<Census, BackendError> {
    if let Witness::Absent(reason) = witness {
        return Ok(Census::Unknown(reason));
    }
    let mut batch = dialect::role();
    batch.extend(dialect::query_census(witness, prefix));
    Ok(match &connection.send_batch(batch, timeout).await?[..] {
        [role, rest @ ..] if dialect::parse_connected(role).is_some() => {
            dialect::parse_census(witness, rest)
        }
        _ => Census::Unknown(Shortfall::HiddenReplicas),
    })
}
