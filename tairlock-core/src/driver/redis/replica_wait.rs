//! [`ReplicaWait`]: one wait for acknowledgements, where fewer than all replicas may do.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use super::{
    connection::{RedisConnection, Trailing},
    replacement::{ReplacementCheck, check_number_applies},
    replica_keeper::{ReplicaKeeper, Waited},
    replicas::{Replicas, SLICE},
    wait_pipeline::{Order, WaitPipeline, WaitReplies},
};
use crate::{
    BackendError, Confirm, Key,
    dialect::{self, Batch},
    driver::{backend::Connection, lock},
    error::shortfall::Shortfall,
    op::Response,
    proto::{Address, PartlyConfirmed, Witness},
    time::Timestamp,
};

/// The length of a `WAIT` for a replica that is connected, and has missed the first. Up to Redis
/// 7.0, each `WAIT` also waits for what other connections have written since the last one, so a
/// distant replica would never acknowledge a short one.
///
/// It must stay below the gap at which a grace period begins again (`proto/replica_set/record.rs`).
const LONG_SLICE: Duration = Duration::from_secs(2);

/// The confirmation of the earlier writes of one connection.
pub(super) struct ReplicaWait<'a> {
    connection: &'a RedisConnection,
    replicas: &'a Replicas,
    confirm: Confirm,
    /// The key of one of the writes.
    key: Key,
    /// The record of the number, if a grace period applies.
    keeper: Option<ReplicaKeeper<'a>>,
}

/// The end of a wait.
pub(super) struct Count {
    acked: u32,
    required: u32,
    /// The reason, if `acked` is too few.
    cause: Shortfall,
    connected: Vec<Address>,
    /// The replicas of a cluster's shard, which may be fewer than `confirm` counts. It decides only warnings.
    expected: Option<u32>,
}

impl Count {
    const fn is_enough(&self) -> bool {
        self.acked >= self.required
    }
}

/// A wait for all replicas in the pipeline of the writes.
pub(super) struct EarlyWait {
    pipeline: WaitPipeline,
    sent_at: Timestamp,
}

impl<'a> ReplicaWait<'a> {
    pub(super) fn new(connection: &'a RedisConnection, confirm: Confirm, key: Key) -> Self {
        let replicas = &*connection.endpoint().replicas;
        let mut wait = Self { connection, replicas, confirm, key, keeper: None };
        wait.choose_keeper();
        wait
    }

    /// A stated grace period applies only behind one endpoint, and the default's one everywhere.
    fn choose_keeper(&mut self) {
        let has_period =
            self.confirm.is_automatic() || self.deployment_witness() == Some(Witness::Period);
        self.keeper =
            has_period.then(|| ReplicaKeeper::of(self.connection.endpoint(), self.confirm));
    }

    /// Returns the acknowledgements that a write needs unless a witness excuses a replica.
    fn all(&self) -> u32 {
        self.keeper().map_or(self.confirm.required(), |it| it.set().needed())
    }

    /// Returns the keeper, unless a stated number stays as it is because the replicas are hidden.
    fn keeper(&self) -> Option<&ReplicaKeeper<'a>> {
        let applies = |it: &&ReplicaKeeper<'a>| it.set().listing().is_some();
        self.keeper.as_ref().filter(|it| self.confirm.is_automatic() || applies(it))
    }

    /// Returns `None` if the server must first say whether it is a node of a cluster.
    fn deployment_witness(&self) -> Option<Witness> {
        let confirm = self.confirm;
        if !confirm.accepts_connected() {
            return Some(Witness::Absent(Shortfall::Replicas));
        }
        if self.connection.sentinels().is_some() {
            return Some(Witness::Sentinels);
        }
        let is_proxy = self.connection.is_proxy();
        let is_node = self.replicas.hints.is_node.get().copied();
        let is_node = is_node.or_else(|| self.connection.peer().is_node());
        let must_ask = is_node.is_none() && confirm.degrades() && !is_proxy;
        let witness = Witness::without_sentinels(confirm, is_proxy, is_node);
        if witness == Witness::Period && self.connection.peer().hides_term() {
            return Some(Witness::Absent(Shortfall::HiddenReplication));
        }
        (!must_ask).then_some(witness)
    }

    /// Returns the witness, if the server has told enough to choose it.
    fn witness(&self) -> Option<Witness> {
        let Some(keeper) = &self.keeper else { return self.deployment_witness() };
        let set = keeper.set();
        match (set.listing(), self.confirm.is_automatic()) {
            (Some(_), _) => self.deployment_witness(),
            (None, true) => Some(Witness::Absent(Shortfall::Replicas)),
            (None, false) => None,
        }
    }

    /// Asks the server what [`witness`](Self::witness) needs to know.
    async fn find_witness(&mut self, deadline: Timestamp) -> Result<Witness, BackendError> {
        let connection = self.connection;
        if self.witness().is_none() && self.deployment_witness().is_none() {
            let replies = connection.send(dialect::query_is_node(), deadline).await?;
            if let Some(is_node) = dialect::parse_is_node(&replies) {
                _ = self.replicas.hints.is_node.set(is_node);
            }
            self.choose_keeper();
        }
        let Some(keeper) = &self.keeper else {
            return Ok(self.witness().unwrap_or(Witness::Absent(Shortfall::HiddenReplication)));
        };
        if self.witness().is_none() {
            keeper.update(connection, Waited::default()).await?;
        }
        Ok(self.witness().unwrap_or(Witness::Absent(Shortfall::HiddenReplication)))
    }

    /// Returns the commands that read the record, if that is due and may precede a `WAIT`.
    ///
    /// A proxy may send a `WAIT` to the shard of the command before it.
    fn look(&self) -> Batch {
        let is_due = |it: &&ReplicaKeeper<'a>| it.set().is_due(self.connection.now());
        let keeper = self.keeper().filter(is_due).filter(|_| !self.connection.may_be_proxy());
        keeper.map(ReplicaKeeper::query).unwrap_or_default()
    }

    /// Returns the acknowledgements to await first. Only a witness can have excused a replica.
    fn guess(&self, witness: &Witness) -> u32 {
        let last = *lock(&self.replicas.hints.last_required);
        let is_excusing = matches!(witness, Witness::Sentinels | Witness::Cluster);
        let guess = last.filter(|_| is_excusing).unwrap_or_else(|| self.all());
        if self.keeper.is_some() { guess.min(self.all()) } else { guess }
    }

    /// Returns an early wait with its commands, if all replicas will probably acknowledge.
    pub(super) fn begin_early(&self) -> Option<(EarlyWait, Batch)> {
        // A proxy may send the commands of a pipeline on different connections.
        if self.connection.may_be_proxy()
            || self.replicas.hints.is_lagging.load(Relaxed)
            || self.keeper().is_some_and(|it| it.set().misses_replica())
        {
            return None;
        }
        let witness = self.witness()?;
        let awaited = Some(self.guess(&witness)).filter(|it| *it >= self.all())?;
        let pipeline = WaitPipeline { witness, awaited, order: Order::WaitLast };
        let batch = pipeline.commands(self.confirm.effective_timeout(), self.look());
        Some((EarlyWait { pipeline, sent_at: self.connection.now() }, batch))
    }

    /// Returns the confirmation of the writes before an early wait, if its `replies` need no
    /// witness. Sets `has_missed` if they show too few replicas.
    pub(super) fn end_early(
        &self,
        EarlyWait { pipeline, sent_at }: &EarlyWait,
        Trailing { replies, follows_all }: &Trailing,
        has_missed: &mut bool,
    ) -> Option<Result<Response, BackendError>> {
        let replies = pipeline.parse(replies);
        let count = replies.as_ref().and_then(|it| {
            self.refresh(it, *sent_at);
            self.count(&pipeline.witness, it)
        });
        let Some(count) = count.filter(|it| it.is_enough() && it.acked >= self.all()) else {
            *has_missed = true;
            self.replicas.hints.is_lagging.store(true, Relaxed);
            return None;
        };
        self.replicas.hints.is_slow.store(false, Relaxed);
        let connected = len(&count.connected);
        let has_news =
            |it: &ReplicaKeeper<'a>| it.set().needs_look(Some(count.acked), connected, *sent_at);
        // Otherwise: a write gets `NOSCRIPT`, the `WAIT` behind it has nothing to wait for, the write
        // is sent again with its script, and replicas that lack it have confirmed it.
        (*follows_all && !self.keeper().is_some_and(has_news)).then(|| self.conclude(count, true))
    }

    fn refresh(&self, replies: &WaitReplies<'_>, sent_at: Timestamp) {
        if let Some(keeper) = self.keeper().filter(|_| !replies.look.is_empty()) {
            keeper.refresh(replies.look, sent_at);
        }
    }

    /// Returns the connected replicas that must acknowledge, if the server lists them.
    fn connected(&self, replies: &WaitReplies<'_>) -> Option<Vec<Address>> {
        let mut connected = replies.connected.clone()?;
        if let Some(keeper) = self.keeper() {
            keeper.set().retain_counted(&mut connected);
        }
        Some(connected)
    }

    /// Judges the acknowledgements by the other `replies`. Returns `None` if that takes a census.
    fn count(&self, witness: &Witness, replies: &WaitReplies<'_>) -> Option<Count> {
        let WaitReplies { acked, expected, .. } = *replies;
        let connected = self.connected(replies);
        let listed = connected.as_deref().map(len);
        let (required, cause) =
            witness.demand(self.confirm, self.all(), acked, listed, replies.census.as_ref())?;
        if !matches!(witness, Witness::Absent(_)) {
            *lock(&self.replicas.hints.last_required) = Some(required);
        }
        Some(Count { acked, required, cause, connected: connected.unwrap_or_default(), expected })
    }

    /// Returns the count of a write that all replicas must acknowledge, for this `cause`.
    pub(super) fn count_of_all(&self, acked: u32, cause: Shortfall) -> Count {
        Count { acked, required: self.all(), cause, connected: Vec::new(), expected: None }
    }

    /// Reports the end of a wait, and returns its response. Unless the connection `has_written`,
    /// even a frozen replica answers, so a success does not show that a trouble has ended.
    pub(super) fn conclude(
        &self,
        count: Count,
        has_written: bool,
    ) -> Result<Response, BackendError> {
        let is_enough = count.is_enough();
        if is_enough && self.keeper.is_some() {
            check_number_applies(self.connection)?;
        }
        let Count { acked, required, mut cause, expected, .. } = count;
        let endpoint = self.connection.endpoint();
        let server = || endpoint.address();
        self.replicas.hints.has_missed.store(!is_enough, Relaxed);
        if let Some(keeper) = self.keeper() {
            keeper.on_write(&self.key, self.confirm);
        }
        if is_enough {
            let all = self.confirm.stated().map_or_else(|| self.all(), |_| self.confirm.required());
            if has_written {
                self.replicas.telemetry.confirmed(
                    server,
                    acked,
                    all.min(expected.unwrap_or(u32::MAX)),
                );
            } else {
                // Otherwise the alert of a quiet program would last until its next call.
                self.replicas.telemetry.lower_pause_gauge();
            }
            return Ok(Response::Replicated);
        }
        if let Some(keeper) = self.keeper() {
            cause = keeper.set().explain(cause, endpoint.now());
        }
        self.replicas.telemetry.refused(server, &cause);
        Ok(Response::NotReplicated { acked, required, may_remain: false, cause })
    }

    /// Waits for the replicas. With all of them present, that takes one round trip. Sets
    /// `has_missed` if a `WAIT` ends without the replicas that it has awaited.
    ///
    /// `written_at` is the time at which the write was sent, if this is the first wait behind it.
    ///
    /// Returns `None` if the server rejects `WAIT`. The plain wait for all replicas then decides.
    pub(super) async fn run(
        &mut self,
        written_at: Option<Timestamp>,
        deadline: Timestamp,
        has_missed: &mut bool,
    ) -> Result<Option<Count>, BackendError> {
        let connection = self.connection;
        let witness = self.find_witness(deadline).await?;
        let began = connection.now();
        let until = began + self.confirm.effective_timeout();
        let left = || until.since(connection.now());
        let is_blind = matches!(witness, Witness::Absent(_));
        let awaited = self.guess(&witness);
        let mut look = if awaited >= self.all() { self.look() } else { Batch::new() };
        let order = match look.is_empty() {
            true => Order::WaitFirst { takes_census: awaited < self.all() },
            false => Order::WaitLast,
        };
        let mut pipeline = WaitPipeline { witness, awaited, order };
        // Kvrocks rejects a wait for no replica.
        if is_blind && awaited == 0 {
            return Ok(Some(self.count_of_all(0, Shortfall::Replicas)));
        }
        loop {
            let slice = if self.replicas.hints.is_slow.load(Relaxed) { LONG_SLICE } else { SLICE };
            let limit = if is_blind { left() } else { left().min(slice) };
            let sent_at = connection.now();
            let batch = pipeline.commands(limit, std::mem::take(&mut look));
            let replies = connection.send(batch, deadline).await?;
            let Some(replies) = pipeline.parse(&replies) else { return Ok(None) };
            let acked = replies.acked;
            *has_missed |= acked < pipeline.awaited;
            let is_last = left().is_zero() || (is_blind && acked < pipeline.awaited);
            self.refresh(&replies, sent_at);
            let evidence =
                Evidence { awaited: pipeline.awaited, written_at, is_last, began, sent_at };
            self.record(&replies, evidence, deadline).await?;
            let may_excuse = pipeline.order != Order::WaitLast || acked >= self.all();
            let count = self.count(&pipeline.witness, &replies);
            pipeline.order =
                Order::WaitFirst { takes_census: acked < self.all() || count.is_none() };
            let Some(mut count) = count.filter(|it| may_excuse || !it.is_enough()) else {
                // The replicas that are connected have had their time, and answer at once.
                pipeline.awaited = acked;
                continue;
            };
            if let Err(refusal) = self.vouch(&count, deadline).await {
                // The replica that the sentinels reach may be just about to connect.
                if refusal != Shortfall::UnlinkedReplica || left().is_zero() {
                    return Ok(Some(self.count_of_all(acked, refusal)));
                }
                count.required = 1;
            }
            // Only a replica that is connected can be a distant one.
            if !count.is_enough() {
                self.replicas.hints.is_slow.store(len(&count.connected) >= count.required, Relaxed);
            }
            if count.is_enough() || is_last || connection.is_broken() {
                return Ok(Some(count));
            }
            // A proxy may lead the next `WAIT` to another server, so the peer must be checked.
            *has_missed |= is_blind;
            pipeline.awaited = count.required;
        }
    }

    /// Lets the record learn from the `replies` to one `WAIT`.
    async fn record(
        &self,
        replies: &WaitReplies<'_>,
        Evidence { awaited, written_at, is_last, began, sent_at }: Evidence,
        deadline: Timestamp,
    ) -> Result<(), BackendError> {
        let connection = self.connection;
        let Some(keeper) = self.keeper().filter(|_| !connection.is_broken()) else { return Ok(()) };
        let connected = self.connected(replies).as_deref().map(len);
        let acked = replies.acked;
        let length = connection.now().since(began);
        let needed = keeper.set().needed();
        let misses_replica = keeper.set().misses_replica();
        let is_evidence = if acked < needed {
            let lacks_link = connected.is_some_and(|it| acked >= it);
            lacks_link || (awaited >= needed && (is_last || misses_replica))
        } else {
            // Otherwise: a replica is seconds late, a slow reply or the long wait of an update behind
            // a proxy lets it acknowledge, and the grace period begins again, for ever.
            let usual = if self.confirm.is_automatic() { Confirm::AUTOMATIC } else { self.confirm };
            let limit = usual.effective_timeout() + connection.shortest_round_trip() * 2;
            written_at.is_some_and(|it| connection.now().since(it) <= limit)
        };
        // The record was read before a `WAIT` that has succeeded, but a miss is news when it ends.
        let as_of = if acked < needed { connection.now() } else { sent_at };
        let acked = is_evidence.then_some(acked);
        let office = ReplacementCheck { connection, deadline };
        if keeper.set().needs_look(acked, connected.unwrap_or_default(), as_of) {
            keeper.update(connection, Waited { acked, length, office: Some(&office) }).await?;
        }
        if connected.is_some() && !self.replicas.has_witness() && keeper.set().misses_replica() {
            office.look_for_successor().await?;
        }
        Ok(())
    }

    /// Asks the sentinels about a write that counts only if they excuse a missing replica.
    async fn vouch(&self, count: &Count, deadline: Timestamp) -> Result<(), Shortfall> {
        let is_partial = (count.required..self.all()).contains(&count.acked);
        let Some((sentinels, primary)) = self.connection.sentinels().filter(|_| is_partial) else {
            return Ok(());
        };
        let write = PartlyConfirmed {
            primary: primary.clone(),
            replicas: count.connected.clone(),
            at: self.connection.now(),
            is_overdue: false,
        };
        sentinels.vouch_for(&write, deadline).await
    }
}

/// What decides whether the acknowledgements of one `WAIT` say anything about the replicas.
struct Evidence {
    awaited: u32,
    written_at: Option<Timestamp>,
    /// Whether the replicas have had all of their time.
    is_last: bool,
    /// The start of the whole wait, and of this `WAIT`.
    began: Timestamp,
    sent_at: Timestamp,
}

fn len(replicas: &[Address]) -> u32 {
    u32::try_from(replicas.len()).unwrap_or(u32::MAX)
}
