//! [`Record`]: the reads and conditional writes of one record.
//!
//! They bypass the client's queue of updates. That queue ends at `close`, after which a run may still store its result.

use std::sync::Arc;

use super::retries::{Retries, is_transient};
use crate::{
    Codec, Error,
    driver::{client::ClientCore, value::access},
    once::{LocalRecord, may_replace},
    proto::{ValueOutcome, acknowledgements},
    time::Timestamp,
    value::{BaseValue, CachedValue, StoredValue, ValueAction, ValueOp, ValueRequest, WriteId},
};

/// A failed read restarts the wait for late writes. Without a limit, a server that fails some reads would keep the lock held.
const MAX_WAITS: u32 = 3;

/// A decoded record. Two are equal if they are the same state of the same run.
pub trait RecordValue: Clone + PartialEq + Send + Sync + 'static {}

impl<R: Clone + PartialEq + Send + Sync + 'static> RecordValue for R {}

/// One caller's access to a record.
pub(super) struct Record<R> {
    pub(super) client: Arc<ClientCore>,
    pub(super) request: ValueRequest,
    pub(super) local: LocalRecord,
    /// Whether further writes take back the *begun* of this caller.
    pub(super) is_undoing: bool,
    codec: Codec<R>,
    /// The stored record according to the last reply. It is unknown from the start of a write until its reply.
    known: CachedValue,
    /// The last local caller that arrived before the last request.
    last_arrival: u64,
    /// The number of writes without a reply, which may still reach the server.
    unanswered: u32,
    /// The number of writes that were sent for a missing record. No version guards them, so each can succeed after a removal.
    creations: u32,
    /// How often the wait for late writes may still start.
    waits_left: u32,
}

impl<R: RecordValue> Record<R> {
    pub(super) fn new(
        client: &Arc<ClientCore>,
        mut request: ValueRequest,
        codec: Codec<R>,
    ) -> Self {
        // An access makes one attempt. The retries are made here, where they can end at `close` or with the lease.
        request.timeout = std::time::Duration::ZERO;
        let (client, local) = (Arc::clone(client), client.state.records.join(&request.key));
        let known = CachedValue::Unknown;
        Self {
            client,
            request,
            local,
            is_undoing: false,
            codec,
            known,
            last_arrival: 0,
            unanswered: 0,
            creations: 0,
            waits_left: MAX_WAITS,
        }
    }

    /// Reads the record, and retries transient errors until `deadline`.
    pub(super) async fn read(&mut self, deadline: Timestamp) -> Result<Option<R>, Error> {
        let mut retries = Retries::until(&self.client, deadline);
        while !self.client.state.is_closed() {
            match self.fetch().await {
                Ok(stored) => return stored.map(|it| self.decode(&it.value)).transpose(),
                Err(error) if is_transient(&error) && retries.pause(&self.client).await => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::Closed)
    }

    /// Stores `new` in the place of `old`, and retries transient errors until `deadline` while `is_wanted`.
    pub(super) async fn replace(
        &mut self,
        (old, new): (Option<&R>, Option<&R>),
        deadline: Timestamp,
        is_wanted: impl Fn() -> bool,
    ) -> Result<bool, Error> {
        let mut retries = Retries::until(&self.client, deadline);
        loop {
            match self.try_replace(old, new).await {
                Err(error) if is_transient(&error) && is_wanted() => {
                    if !retries.pause(&self.client).await {
                        return Err(error);
                    }
                }
                replaced => return replaced,
            }
        }
    }

    /// Makes one attempt to store `new` in the place of `old`. Returns `false` if another run has written the record.
    ///
    /// After [`Error::NotReplicated`], the primary has `new`.
    async fn try_replace(&mut self, old: Option<&R>, new: Option<&R>) -> Result<bool, Error> {
        if self.is_undoing && self.waits_left > 0 {
            self.await_late_writes(old).await?;
            self.waits_left = 0;
        }
        let stored = match self.known.clone() {
            CachedValue::Unknown => self.fetch().await?,
            CachedValue::Absent => None,
            CachedValue::Present(stored) => Some(stored),
        };
        let found = stored.as_ref().map(|it| self.decode(&it.value)).transpose()?;
        if !may_replace(found.as_ref(), old, new) {
            return Ok(false);
        }
        // A rerun loses its lease, an operator forgets the record, and the rerun fails. If its undo stored the earlier run's record
        // again, it would block work that has been reconciled.
        let new = new.filter(|_| !self.is_undoing || found.is_some());
        // A read proves nothing about the replicas, so a write that needs their confirmation is made again.
        if found.as_ref() == new && self.request.confirm.is_none() {
            return Ok(true);
        }
        let Some(op) = self.write_op(stored, new)? else { return Ok(true) };
        let before = std::mem::take(&mut self.known);
        self.unanswered += 1;
        self.creations += u32::from(found.is_none());
        let key = op.key.clone();
        match self.send(&op).await? {
            // The doubt is about the record, so it is not reported to an enclosing run as one about the work.
            ValueOutcome::Unknown(error) => Err(match acknowledgements(&error) {
                Some((acked, required)) => {
                    self.unanswered -= 1;
                    Error::NotReplicated { key, acked, required }
                }
                None => Error::MaybeCommitted { key, error },
            }),
            outcome => {
                self.unanswered -= 1;
                if matches!(outcome, ValueOutcome::Failed(_)) {
                    self.known = before;
                    self.creations -= u32::from(found.is_none());
                }
                outcome.written(&op).map(|_| true)
            }
        }
    }

    /// Waits until the unanswered writes of `begun` have arrived, or until the server has answered reads for one response timeout.
    ///
    /// A write is held up on its connection. The undo takes another one, arrives first, and leaves the record missing. The write
    /// would then block work that was never done. An outage holds the write up too, so only the time after a reply counts.
    async fn await_late_writes(&mut self, begun: Option<&R>) -> Result<(), Error> {
        if !self.has_unanswered_write() {
            return Ok(());
        }
        let mut stored = self.fetch().await?;
        self.waits_left -= 1;
        let state = &self.client.state;
        let mut retries = Retries::until(&self.client, state.clock.now() + state.timeouts.response);
        loop {
            let found = stored.map(|it| self.decode(&it.value)).transpose()?;
            let have_all_arrived = found.as_ref() == begun && self.creations <= 1;
            if have_all_arrived || !retries.pause(&self.client).await {
                return Ok(());
            }
            stored = self.fetch().await?;
        }
    }

    /// Returns the write that turns `stored` into `new`; `None` if both are missing.
    fn write_op(
        &self,
        stored: Option<StoredValue>,
        new: Option<&R>,
    ) -> Result<Option<ValueOp>, Error> {
        let (key, id) =
            (self.request.key.clone(), WriteId::from_seed(self.client.state.next_seed()));
        let bytes = new.map(|new| self.codec.encode(&key, new).map(Arc::from)).transpose()?;
        let Some(StoredValue { value, version: expected, .. }) = stored else {
            return Ok(bytes.map(|bytes| self.request.create(bytes, id)));
        };
        let base = Some(BaseValue(value));
        let action = match bytes {
            Some(bytes) => {
                ValueAction::Swap { expected, base, new: self.request.new_value(bytes, id) }
            }
            None => ValueAction::Remove { expected, base },
        };
        Ok(Some(ValueOp { key, action }))
    }

    /// Reads the record in one attempt, even if the client is closed.
    async fn fetch(&mut self) -> Result<Option<StoredValue>, Error> {
        let op = self.request.read();
        self.send(&op).await?.read(&op)
    }

    async fn send(&mut self, op: &ValueOp) -> Result<ValueOutcome, Error> {
        // The connections of a forked process belong to its parent.
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        self.last_arrival = self.local.last_arrival();
        let outcome = access(&self.client, &self.request, op.clone()).await?;
        self.known = outcome.known(op);
        Ok(outcome)
    }

    /// Gives the record of the last reply, which must be *done*, to the client's callers that wait for it.
    pub(super) fn share(&self) {
        if let CachedValue::Present(stored) = &self.known {
            self.local.share(self.last_arrival, &stored.value);
        }
    }

    pub(super) const fn has_unanswered_write(&self) -> bool {
        self.unanswered > 0
    }

    pub(super) fn decode(&self, bytes: &[u8]) -> Result<R, Error> {
        self.codec.decode(&self.request.key, bytes)
    }
}
