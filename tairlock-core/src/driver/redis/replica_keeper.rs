//! [`ReplicaKeeper`]: reads and stores the record of a [`ReplicaSet`], and does its background duties.

use std::{
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::{connection::RedisConnection, endpoint::Endpoint, pool::Pool};
use crate::{
    BackendError, Confirm, Key,
    dialect::{self, Batch, Inconclusive, RecordPlace, Reply, StoredRecord, TOO_MANY_REPLICAS},
    driver::{
        backend::{Call, Connection},
        lock,
    },
    error::shortfall::Shortfall,
    op::{Op, Response, WAIT_OVERRUN},
    proto::replica_set::{Duty, LOOK_INTERVAL, Look, ReplicaSet},
    time::Timestamp,
};

/// The time within which a replica must answer a count in the background. It is half of the usual
/// timeout, so that a replica at the edge of that timeout does not cause one pause after another.
const COUNT_TIME: Duration = Duration::from_millis(500);

/// The number of failures in a row after which the background gives up, until the next write.
const MAX_FAILURES: u8 = 3;

/// The [`ReplicaSet`] of one confirmation on one server.
pub(super) struct ReplicaKeeper {
    /// Without a timeout.
    pub(super) confirm: Confirm,
    set: Mutex<ReplicaSet>,
}

impl ReplicaKeeper {
    pub(super) fn new(confirm: Confirm) -> Arc<Self> {
        Arc::new(Self { confirm, set: Mutex::new(ReplicaSet::new(confirm)) })
    }

    pub(super) fn set(&self) -> MutexGuard<'_, ReplicaSet> {
        lock(&self.set)
    }

    fn place(&self, endpoint: &Endpoint) -> RecordPlace {
        RecordPlace::new(endpoint.detector.prefix(), endpoint.replicas.first_slot(), self.confirm)
    }

    /// Returns the commands that read the record, for a pipeline of writes.
    pub(super) fn query(&self, endpoint: &Endpoint) -> Batch {
        let listing = endpoint.replicas.may_list().then(dialect::query_listing);
        listing.into_iter().chain([self.place(endpoint).read()]).collect()
    }

    /// Takes the `replies` to a [`query`](Self::query) that was sent `at`, if they change nothing.
    /// Otherwise the record stays due, and the caller must [`update`](Self::update) it.
    pub(super) fn refresh(&self, endpoint: &Endpoint, replies: &[Reply], at: Timestamp) {
        let Ok((look, stored)) = parse(endpoint, replies, at) else { return };
        // The key has been deleted, and other clients would not learn the number.
        let is_lost = stored.is_some_and(|it| it.record.is_none());
        if !is_lost && self.set().refresh(look) {
            self.publish(endpoint, at);
        }
    }

    /// Reads the record on `connection`, applies the acknowledgements `acked`, and stores it.
    ///
    /// The number falls only for a `primary`, which is then checked before the given deadline.
    pub(super) async fn update(
        &self,
        endpoint: &Endpoint,
        connection: &dyn Connection,
        acked: Option<u32>,
        primary: Option<(&RedisConnection, Timestamp)>,
    ) -> Result<(), BackendError> {
        let place = self.place(endpoint);
        let timeout = endpoint.timeouts().response;
        let Ok((look, stored)) = read(endpoint, connection, &place).await? else { return Ok(()) };
        let at = look.at;
        let look = Look { acked, ..look };
        // A stated number never falls where the replicas are hidden, so it needs no record there.
        let stored = stored.filter(|_| look.listing.is_some() || self.confirm.is_automatic());
        let Some(proposal) = self.set().propose(&look) else {
            if self.set().record().is_none() {
                self.publish(endpoint, at);
            }
            return Ok(());
        };
        let check = match (proposal.check_since, primary) {
            (None, _) => Ok(()),
            (Some(since), Some((primary, deadline))) => {
                let is_listed = look.listing.is_some();
                endpoint.replicas.office.check(primary, is_listed, since, deadline).await?
            }
            (Some(_), None) => Err(Shortfall::Replicas),
        };
        let mut fallen = proposal.fallen.filter(|_| check.is_ok());
        let next = fallen.as_ref().unwrap_or(&proposal.record);
        if let Some(stored) = stored.filter(|_| ReplicaSet::must_store(&look, next)) {
            let replies =
                connection.send_batch(vec![place.replace(&stored, next)], timeout).await?;
            // Another client may have heard from the replica meanwhile.
            if matches!(StoredRecord::parse(replies.first()), Ok(Some(it)) if it.has_replaced(&stored))
            {
                fallen = None;
            }
        }
        let before = self.set().remembered();
        self.set().adopt(look, fallen.unwrap_or(proposal.record), check);
        let needed = self.set().needed();
        // The first update of a new process is held back too, while others have a period running.
        if before.is_none() && self.set().misses_replica() {
            endpoint.replicas.hints.has_missed.store(true, Relaxed);
        }
        if before > Some(needed) {
            endpoint.replicas.on_fallen(endpoint, needed);
        }
        self.publish(endpoint, at);
        Ok(())
    }

    /// Returns the number that a new client would go by, and the running period, for the doctor.
    pub(super) async fn peek(
        &self,
        endpoint: &Endpoint,
        connection: &dyn Connection,
    ) -> Result<Option<(u32, Shortfall)>, BackendError> {
        let Ok((look, _)) = read(endpoint, connection, &self.place(endpoint)).await? else {
            return Ok(None);
        };
        let mut set = ReplicaSet::new(self.confirm);
        let Some(proposal) = set.propose(&look) else { return Ok(None) };
        set.adopt(look, proposal.record, Ok(()));
        Ok(Some((set.needed(), set.explain(Shortfall::Replicas, endpoint.now()))))
    }

    /// Waits for up to `limit` for more replicas than are needed, and records those that answer.
    /// Without `listed`, the server hides how many there are.
    pub(super) async fn count(
        &self,
        endpoint: &Endpoint,
        connection: &dyn Connection,
        listed: Option<u32>,
        limit: Duration,
    ) -> Result<(), BackendError> {
        // From Redis 7.2 on, a `WAIT` counts a frozen replica unless a write precedes it.
        let mut batch = self.query(endpoint);
        batch.extend(dialect::wait_for(listed.unwrap_or(TOO_MANY_REPLICAS), limit));
        let at = endpoint.now();
        let timeout = limit + WAIT_OVERRUN + endpoint.timeouts().response;
        let mut replies = connection.send_batch(batch, timeout).await?;
        let acked = dialect::parse_acks(replies.pop().as_slice());
        let Some(acked) = acked.filter(|it| *it < TOO_MANY_REPLICAS) else { return Ok(()) };
        self.refresh(endpoint, &replies, at);
        let (is_news, is_due) = {
            let set = self.set();
            (set.record().is_none() || acked > set.needed(), set.is_due(at))
        };
        if is_news || is_due {
            self.update(endpoint, connection, is_news.then_some(acked), None).await?;
        }
        Ok(())
    }

    /// Starts the duties that follow a write of `key` with `confirm`, unless they are under way.
    pub(super) fn on_write(self: &Arc<Self>, endpoint: &Endpoint, key: &Key, confirm: Confirm) {
        let Some(pool) = endpoint.replicas.background_pool() else { return };
        if self.set().on_write(endpoint.now()) {
            // The short timeout of one lock must not let a distant replica look dead to all.
            let timeout = confirm.effective_timeout().max(self.confirm.effective_timeout());
            let task = Arc::clone(self).serve(pool.clone(), key.clone(), confirm.timeout(timeout));
            endpoint.io().spawn_background(Box::pin(task));
        }
    }

    /// Does the duties until none is left, or the client is gone.
    async fn serve(self: Arc<Self>, pool: Weak<Pool>, key: Key, confirm: Confirm) {
        let mut failures = 0;
        loop {
            let duty = self.set().next_duty(failures >= MAX_FAILURES);
            let Some((duty, pool)) = duty.zip(pool.upgrade()) else { return };
            let endpoint = Arc::clone(pool.endpoint());
            let next = endpoint.now() + LOOK_INTERVAL;
            let has_failed = match duty {
                Duty::Count(listed) => {
                    self.count(&endpoint, &*pool, listed, COUNT_TIME).await.is_err()
                }
                Duty::Watch => !self.watch(&pool, &key, confirm).await,
            };
            failures = if has_failed { failures + 1 } else { 0 };
            drop(pool);
            if self.set().misses_replica() {
                endpoint.io().sleep_until(next).await;
            }
        }
    }

    /// Waits for the replicas once, as a write would. Returns whether the record has learnt from that.
    async fn watch(&self, pool: &Pool, key: &Key, confirm: Confirm) -> bool {
        let endpoint = pool.endpoint();
        let each = endpoint.timeouts().response;
        let op = Op::WaitReplicas { key: key.clone(), confirm }.confirmed(Some(confirm), each);
        let began = endpoint.now();
        let response = pool.execute(&op, Call::default(), op.total_timeout(each)).await;
        matches!(response, Ok(Response::Replicated | Response::NotReplicated { .. }))
            && self.set().is_watched_at(began)
    }

    /// Tells the ordinary connections and the gauge what the default's record says.
    fn publish(&self, endpoint: &Endpoint, at: Timestamp) {
        if self.confirm.is_automatic() {
            endpoint.replicas.on_record(&self.set(), at);
        }
    }
}

/// Reads the server's replication with its counters, and the record at `place`.
async fn read(
    endpoint: &Endpoint,
    connection: &dyn Connection,
    place: &RecordPlace,
) -> Result<Result<(Look, Option<StoredRecord>), Inconclusive>, BackendError> {
    let mut batch =
        if endpoint.replicas.may_list() { dialect::query_counters() } else { Batch::new() };
    batch.push(place.read());
    let at = endpoint.now();
    let replies = connection.send_batch(batch, endpoint.timeouts().response).await?;
    Ok(parse(endpoint, &replies, at))
}

/// Parses the `replies` to questions that were sent `at`, of which the last one reads the record.
fn parse(
    endpoint: &Endpoint,
    replies: &[Reply],
    at: Timestamp,
) -> Result<(Look, Option<StoredRecord>), Inconclusive> {
    let (stored, listing) = replies.split_last().ok_or(Inconclusive)?;
    let stored = StoredRecord::parse(Some(stored))?;
    let look = Look {
        at,
        listing: dialect::parse_listing(listing)?,
        stored: stored.as_ref().and_then(|it| it.record.clone()),
        acked: None,
        has_witness: endpoint.replicas.has_witness(),
        was_alone: endpoint.replicas.solitude().was_alone(),
    };
    Ok((look, stored))
}
