//! [`ReplicaKeeper`]: reads and stores the record of a [`ReplicaSet`], and does its background duties.

use std::{
    sync::{Arc, MutexGuard, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::{endpoint::Endpoint, replicas::SharedSet};
use crate::{
    BackendError, BackendErrorKind, Confirm, Key,
    dialect::{self, Batch, Inconclusive, RecordPlace, Reply, StoredRecord, TOO_MANY_REPLICAS},
    doctor::Diagnosis,
    driver::{
        backend::{Call, Connection},
        io::BoxFuture,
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

/// The check that must precede a lower number.
pub(super) trait OfficeCheck: Sync {
    /// Checks that the server was the primary at `since` or later. The inner error says why that
    /// is not known.
    fn check(
        &self,
        is_listed: bool,
        since: Timestamp,
    ) -> BoxFuture<'_, Result<Result<(), Shortfall>, BackendError>>;
}

/// A wait that has just ended, as the record learns of it.
#[derive(Clone, Copy, Default)]
pub(super) struct Waited<'a> {
    /// Its acknowledgements, if they are evidence.
    pub(super) acked: Option<u32>,
    pub(super) length: Duration,
    /// Without it, the number does not fall.
    pub(super) office: Option<&'a dyn OfficeCheck>,
}

/// The [`ReplicaSet`] of one confirmation, with its server.
pub(super) struct ReplicaKeeper<'a> {
    endpoint: &'a Arc<Endpoint>,
    shared: Arc<SharedSet>,
}

impl<'a> ReplicaKeeper<'a> {
    /// Returns the keeper for `confirm`, which has a grace period.
    pub(super) fn of(endpoint: &'a Arc<Endpoint>, confirm: Confirm) -> Self {
        Self { endpoint, shared: endpoint.replicas.set_of(confirm) }
    }

    pub(super) fn set(&self) -> MutexGuard<'_, ReplicaSet> {
        self.shared.set()
    }

    fn place(&self) -> RecordPlace {
        let Endpoint { detector, replicas, .. } = &**self.endpoint;
        RecordPlace::new(detector.prefix(), replicas.first_slot(), self.shared.confirm)
    }

    /// Returns the commands that read the record, for a pipeline of writes.
    pub(super) fn query(&self) -> Batch {
        let listing = self.endpoint.replicas.may_list().then(dialect::query_listing);
        listing.into_iter().chain([self.place().read()]).collect()
    }

    /// Takes the `replies` to a [`query`](Self::query) that was sent `at`, if they change nothing.
    /// Otherwise the record stays due, and the caller must [`update`](Self::update) it.
    pub(super) fn refresh(&self, replies: &[Reply], at: Timestamp) {
        let Ok((look, stored)) = self.parse(replies, at) else { return };
        // The key has been deleted, and other clients would not learn the number.
        let is_lost = stored.is_some_and(|it| it.record.is_none());
        if !is_lost && self.set().refresh(look) {
            self.publish(at);
        }
    }

    /// Reads the record on `connection`, applies what was `waited` for, and stores it.
    pub(super) async fn update(
        &self,
        connection: &dyn Connection,
        waited: Waited<'_>,
    ) -> Result<(), BackendError> {
        let place = self.place();
        let Ok((look, stored)) = self.read(connection, &place).await? else { return Ok(()) };
        let look = Look { acked: waited.acked, waited: waited.length, ..look };
        let at = look.at;
        let Some(proposal) = self.set().propose(&look) else {
            if self.set().record().is_none() {
                self.publish(at);
            }
            return Ok(());
        };
        let check = match (proposal.check_since, waited.office) {
            (None, _) => Ok(()),
            (Some(since), Some(office)) => office.check(look.listing.is_some(), since).await?,
            (Some(_), None) => Err(Shortfall::Replicas),
        };
        let mut fallen = proposal.fallen.filter(|_| check.is_ok());
        let next = fallen.as_ref().unwrap_or(&proposal.record);
        let mut denied = None;
        let is_readable = stored.is_some();
        if let Some(stored) = stored.filter(|_| ReplicaSet::must_store(&look, next)) {
            let batch = vec![place.replace(&stored, next)];
            let replies = connection.send_batch(batch, self.endpoint.timeouts().response).await?;
            match StoredRecord::parse(replies.first()) {
                // Another client may have heard from the replica meanwhile.
                Ok(Some(it)) if it.has_replaced(&stored) => fallen = None,
                Ok(None) => denied = Some(stored),
                _ => {}
            }
        }
        let mut set = self.set();
        let before = set.remembered();
        set.adopt(look, fallen.unwrap_or(proposal.record), check);
        let needed = set.needed();
        let has_fallen = before > Some(needed);
        if has_fallen {
            set.on_fallen(self.endpoint.now());
            self.shared.has_fallen_in_memory.store(!is_readable || denied.is_some(), Relaxed);
        }
        drop(set);
        // Otherwise each look finds the record without the absence, the period begins anew, and
        // the pause never ends.
        if denied.is_some() {
            *lock(&self.shared.outdated) = denied;
        }
        let replicas = &self.endpoint.replicas;
        // The first update of a new process is held back too, while others have a period running.
        if before.is_none() && self.set().misses_replica() {
            replicas.hints.has_missed.store(true, Relaxed);
        }
        if has_fallen {
            replicas.on_fallen(&self.endpoint.address(), needed);
        }
        self.publish(at);
        Ok(())
    }

    /// Tells the doctor the number that a new client would go by, and the running period.
    pub(super) async fn peek(
        &self,
        connection: &dyn Connection,
        found: &mut Diagnosis,
    ) -> Result<(), BackendError> {
        let place = self.place();
        let Ok((look, stored)) = self.read(connection, &place).await? else { return Ok(()) };
        if stored.is_none() {
            // The key may also be on another node of a cluster, which no permission would change.
            let timeout = self.endpoint.timeouts().response;
            let replies = connection.send_batch(vec![place.read()], timeout).await?;
            found.refuses_record = matches!(&replies[..], [Reply::Error(it)] if it.kind() == BackendErrorKind::Permission);
        }
        let mut set = ReplicaSet::new(self.shared.confirm);
        let Some(proposal) = set.propose(&look) else { return Ok(()) };
        set.adopt(look, proposal.record, Ok(()));
        let pause = set.explain(Shortfall::Replicas, self.endpoint.now());
        found.remembered = Some((set.needed(), pause));
        Ok(())
    }

    /// Waits for up to `limit` for more replicas than are needed, and records those that answer.
    /// Without `listed`, the server hides how many there are. `written` is a key of the caller.
    pub(super) async fn count(
        &self,
        connection: &dyn Connection,
        listed: Option<u32>,
        limit: Duration,
        written: Option<&Key>,
    ) -> Result<(), BackendError> {
        // From Redis 7.2 on, a `WAIT` counts a frozen replica unless a write precedes it.
        let mut batch = self.query();
        let queries = batch.len();
        // Otherwise: the user may not keep the record, so its script writes nothing. The late replica
        // that was given up counts again within a second, and one pause follows another.
        let lacks_write = self.shared.has_fallen_in_memory.load(Relaxed);
        batch.extend(written.filter(|_| lacks_write).map(dialect::write_beside));
        batch.extend(dialect::wait_for(listed.unwrap_or(TOO_MANY_REPLICAS), limit));
        let at = self.endpoint.now();
        let timeout = limit + WAIT_OVERRUN + self.endpoint.timeouts().response;
        let mut replies = connection.send_batch(batch, timeout).await?;
        let acked = dialect::parse_acks(replies.pop().as_slice());
        let Some(acked) = acked.filter(|it| *it < TOO_MANY_REPLICAS) else { return Ok(()) };
        replies.truncate(queries);
        self.refresh(&replies, at);
        let is_news = self.set().remembered() < Some(acked);
        if is_news || self.set().is_due(at) {
            self.update(
                connection,
                Waited { acked: is_news.then_some(acked), ..Waited::default() },
            )
            .await?;
        }
        Ok(())
    }

    /// Starts the duties that follow a write of `key` with `confirm`, unless they are under way.
    pub(super) fn on_write(&self, key: &Key, confirm: Confirm) {
        let Some(pool) = self.endpoint.replicas.background_pool() else { return };
        if self.set().on_write(self.endpoint.now()) {
            // The short timeout of one lock must not let a distant replica look dead to all.
            let usual = self.shared.confirm;
            let is_patient =
                !confirm.is_automatic() && confirm.effective_timeout() > usual.effective_timeout();
            let confirm = if is_patient { confirm } else { usual };
            let task =
                serve(Arc::downgrade(self.endpoint), Weak::clone(pool), key.clone(), confirm);
            self.endpoint.io().spawn_background(Box::pin(task));
        }
    }

    /// Waits for the replicas once, as a write would. Returns whether the record has learnt from that.
    async fn watch(&self, pool: &dyn Connection, key: &Key, confirm: Confirm) -> bool {
        let each = self.endpoint.timeouts().response;
        let op = Op::WaitReplicas { key: key.clone(), confirm }.confirmed(Some(confirm), each);
        let began = self.endpoint.now();
        let response = pool.execute(&op, Call::default(), op.total_timeout(each)).await;
        matches!(response, Ok(Response::Replicated | Response::NotReplicated { .. }))
            && self.set().is_watched_at(began)
    }

    /// Tells the ordinary connections and the gauge what the default's record says.
    fn publish(&self, at: Timestamp) {
        if self.shared.confirm.is_automatic() {
            self.endpoint.replicas.on_record(&self.set(), at);
        }
    }

    /// Reads the server's replication with its counters, and the record at `place`.
    async fn read(
        &self,
        connection: &dyn Connection,
        place: &RecordPlace,
    ) -> Result<Result<(Look, Option<StoredRecord>), Inconclusive>, BackendError> {
        let may_list = self.endpoint.replicas.may_list();
        let mut batch = if may_list { dialect::query_counters() } else { Batch::new() };
        batch.push(place.read());
        let at = self.endpoint.now();
        let replies = connection.send_batch(batch, self.endpoint.timeouts().response).await?;
        Ok(self.parse(&replies, at))
    }

    /// Parses the `replies` to questions that were sent `at`, of which the last one reads the record.
    fn parse(
        &self,
        replies: &[Reply],
        at: Timestamp,
    ) -> Result<(Look, Option<StoredRecord>), Inconclusive> {
        let (stored, listing) = replies.split_last().ok_or(Inconclusive)?;
        let stored = StoredRecord::parse(Some(stored))?;
        let is_current = |it: &&StoredRecord| {
            lock(&self.shared.outdated).as_ref().is_none_or(|outdated| it.has_replaced(outdated))
        };
        let look = Look {
            at,
            listing: self.endpoint.replicas.parse_listing(listing)?,
            stored: stored.as_ref().filter(is_current).and_then(|it| it.record.clone()),
            has_witness: self.endpoint.replicas.has_witness(),
            was_alone: self.endpoint.replicas.solitude().was_alone(),
            ..Look::default()
        };
        Ok((look, stored))
    }
}

/// Does the duties for `confirm` on the connections of `pool`, until none is left or the client is gone.
async fn serve(endpoint: Weak<Endpoint>, pool: Weak<dyn Connection>, key: Key, confirm: Confirm) {
    let mut failures = 0;
    while let Some(endpoint) = endpoint.upgrade() {
        let keeper = ReplicaKeeper::of(&endpoint, confirm);
        let duty = keeper.set().next_duty(failures >= MAX_FAILURES);
        let Some((duty, pool)) = duty.zip(pool.upgrade()) else { return };
        let next = endpoint.now() + LOOK_INTERVAL;
        let has_failed = match duty {
            Duty::Count(listed) => {
                keeper.count(&*pool, listed, COUNT_TIME, Some(&key)).await.is_err()
            }
            Duty::Watch => !keeper.watch(&*pool, &key, confirm).await,
        };
        failures = if has_failed { failures + 1 } else { 0 };
        drop(pool);
        if keeper.set().misses_replica() {
            endpoint.io().sleep_until(next).await;
        }
    }
}
