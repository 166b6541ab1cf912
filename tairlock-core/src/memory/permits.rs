//! The locks with permits of the in-memory store: read/write locks and semaphores.

mod leases;

use foldhash::HashMap;

use super::{Entry, Health, Store, Value, granted, out_of_memory};
use crate::{
    BackendError, Key, LockKind, Token, Ttl,
    key::slot::queue_key,
    op::{
        KeyState, Op, PermitHolder, PermitHolders, PermitsOp, QueueEntry, QueueEvent, Response,
        WaiterId, invalid_queue,
    },
    time::Timestamp,
    token::permits::Permits,
};

/// The holders of a lock with permits.
#[derive(Clone, Debug)]
pub(super) struct Holders {
    kind: LockKind,
    /// The permits of each holder, and the end of its lease.
    leases: HashMap<Token, (u32, Timestamp)>,
}

impl Holders {
    /// Returns the permits of `token`, unless its lease has ended.
    pub(super) fn permits_of(&self, token: &Token, now: Timestamp) -> Option<u32> {
        self.leases.get(token).filter(|(_, end)| now < *end).map(|(count, _)| *count)
    }

    fn used(&self) -> u64 {
        self.leases.values().map(|(count, _)| u64::from(*count)).sum()
    }

    fn next_end(&self) -> Option<Timestamp> {
        self.leases.values().map(|(_, end)| *end).min()
    }
}

impl Store {
    /// Executes `op` if it concerns a lock with permits.
    pub(super) fn apply_to_permits(
        &mut self,
        op: &Op,
        now: Timestamp,
    ) -> Option<Result<Response, BackendError>> {
        match PermitsOp::of(op) {
            Some(PermitsOp::Acquire(entry)) => return Some(self.acquire_permits(&entry, now)),
            Some(PermitsOp::Release(token, retain)) => {
                return Some(self.release_permits(op.key()?, &token, retain, now));
            }
            None => {}
        }
        // Also removes a lock whose leases have all ended, before any operation meets it.
        let found = self.holders(op.key()?, now).map(|holders| holders.kind);
        Some(match op {
            // A full server refuses a plain acquire whatever the key holds.
            Op::Acquire { .. } if self.condition == Health::OutOfMemory => return None,
            Op::Acquire { .. } | Op::AcquireFenced { .. } | Op::Enter(_) => {
                Ok(Response::OtherKind(found?))
            }
            Op::Decline { key, waiter } if found.is_some() => self.decline(key, *waiter, now),
            Op::Inspect(key) => Ok(Response::Holders(self.permit_holders(key, now)?)),
            Op::ForceRelease(key) => {
                let holders = self.permit_holders(key, now)?;
                self.writable().map(|()| {
                    self.delete(key, now);
                    self.notify_first(key, now);
                    Response::ForceReleasedAll(holders)
                })
            }
            _ => return None,
        })
    }

    fn acquire_permits(
        &mut self,
        entry: &QueueEntry,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let QueueEntry { key, token, ttl, fenced, channel, is_refresh } = entry;
        let Some(Permits { kind, count }) = token.permits() else { return Ok(Response::Busy) };
        let found = self.kind(key, now)?;
        let held = self.holders(key, now).and_then(|holders| holders.leases.get(token));
        // A holder keeps its permits when their number changes.
        if let Some((held, end)) = held.copied() {
            let is_attempt = channel.name.is_empty() && !is_refresh;
            if !is_attempt {
                self.writable()?;
                self.remove_waiter(key, token, now);
            }
            let is_full = is_attempt && self.condition == Health::OutOfMemory;
            let fence = match fenced {
                Some(retention) => Some(self.fence_of_grant(
                    key,
                    token,
                    retention.record_ttl(*ttl),
                    true,
                    is_full,
                    now,
                )?),
                None => None,
            };
            if is_attempt {
                return Ok(granted(fence, true));
            }
            // A writer that becomes a reader gives up the rest of its permits.
            self.put_permits(key, kind, (token, count.min(held)), *ttl, now);
            self.keep_extension(key, token, end, now);
            if count < held {
                _ = self.hand_over_permits(key, kind, None, now);
            }
            return Ok(granted(fence, true));
        }
        if let Some(found) = found.filter(|found| *found != kind) {
            return Ok(Response::OtherKind(found));
        }
        let joins = !channel.name.is_empty();
        if (joins || *is_refresh) && self.is_foreign_queue(key, now) {
            return Err(invalid_queue(&queue_key(key)));
        }
        if *is_refresh && !self.is_waiting(key, token, now) {
            return Ok(Response::NotQueued);
        }
        let is_free = self.used(key, now) + u64::from(count) <= u64::from(kind.capacity());
        let is_unused = self.waiters(key, now).is_none();
        let mut is_next = || {
            self.first_listening(key, Some(token), now).is_none_or(|first| first.token == *token)
        };
        if !is_refresh && is_free && (is_unused || !joins && is_next()) {
            let response = self.grant_permits(entry, now)?;
            self.remove_waiter(key, token, now);
            _ = self.hand_over_permits(key, kind, None, now);
            return Ok(response);
        }
        if !joins {
            return Ok(Response::Busy);
        }
        if self.condition == Health::OutOfMemory {
            return Err(out_of_memory());
        }
        self.writable()?;
        self.enroll(entry, now);
        let (_, own) = self.hand_over_permits(key, kind, Some(token), now);
        if let Some(response) = own {
            return response;
        }
        let position = self.waiters(key, now).map_or(0, |waiters| waiters.position(token));
        let end = self.holders(key, now).and_then(|holders| holders.next_end()).unwrap_or(now);
        Ok(Response::Queued { position, holder_ttl: Some(end.since(now)) })
    }

    fn release_permits(
        &mut self,
        key: &Key,
        token: &Token,
        retain: Option<Ttl>,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        if self.waiters(key, now).is_some() {
            self.writable()?;
        }
        self.remove_waiter(key, token, now);
        let own = token.permits().map(|permits| permits.kind);
        let kind = match (self.kind(key, now), own) {
            (Ok(Some(LockKind::Exclusive)) | Err(_), _) => return Ok(Response::HeldByOther),
            (Ok(Some(kind)), _) => kind,
            // The caller's number of permits may be outdated. The first waiter brings its own.
            (Ok(None), Some(_)) => {
                self.notify_first(key, now);
                return Ok(Response::KeyMissing);
            }
            (Ok(None), None) => return Ok(Response::KeyMissing),
        };
        let held = self.holders(key, now).is_some_and(|holders| holders.leases.contains_key(token));
        if !held {
            _ = self.hand_over_permits(key, kind, None, now);
            return Ok(Response::KeyMissing);
        }
        self.writable()?;
        self.tracking.changed(key);
        let holders = self.holders(key, now);
        let (count, _) =
            holders.and_then(|holders| holders.leases.remove(token)).unwrap_or((0, now));
        if let Some(rest) = retain {
            // A key without other holders ends with this one.
            _ = self.holders(key, now);
            self.put_permits(key, kind, (token, count), rest, now);
            self.notify_first(key, now);
            return Ok(Response::Retained);
        }
        let (is_handed_over, _) = self.hand_over_permits(key, kind, None, now);
        // Removes the key if nobody holds a permit.
        _ = self.holders(key, now);
        Ok(if is_handed_over { Response::HandedOver } else { Response::Released })
    }

    /// Executes [`Op::Resize`] at `now`.
    pub(super) fn resize(
        &mut self,
        key: &Key,
        permits: u32,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        match self.kind(key, now)? {
            None => return Ok(Response::KeyMissing),
            Some(LockKind::Semaphore { .. }) => {}
            Some(other) => return Ok(Response::OtherKind(other)),
        }
        self.writable()?;
        let kind = LockKind::Semaphore { permits };
        if let Some(holders) = self.holders(key, now) {
            holders.kind = kind;
        }
        self.tracking.changed(key);
        _ = self.hand_over_permits(key, kind, None, now);
        Ok(Response::Resized)
    }

    /// Passes on a permit that was granted to a waiter which the client does not know.
    fn decline(
        &mut self,
        key: &Key,
        waiter: WaiterId,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let holders = self.holders(key, now);
        let mut tokens = holders.into_iter().flat_map(|holders| holders.leases.keys());
        let unknown = tokens.find(|token| WaiterId::new(token) == waiter).cloned();
        self.release_permits(key, &unknown.unwrap_or_else(|| Token::from_bytes("")), None, now)
    }

    /// Hands permits over to the live waiters, in order of arrival, until one of them wants more than are left. Returns whether
    /// another client got some, and the response to the waiter `own` if it got its permits.
    fn hand_over_permits(
        &mut self,
        key: &Key,
        kind: LockKind,
        own: Option<&Token>,
        now: Timestamp,
    ) -> (bool, Option<Result<Response, BackendError>>) {
        let (mut is_handed_over, mut response) = (false, None);
        // While every permit is in use, no waiter is looked at.
        while self.used(key, now) < u64::from(kind.capacity()) {
            let Some(entry) = self.first_listening(key, own, now) else { break };
            let count = entry.token.permits().map_or(0, |permits| permits.count);
            if self.used(key, now) + u64::from(count) > u64::from(kind.capacity()) {
                break;
            }
            self.remove_waiter(key, &entry.token, now);
            if own == Some(&entry.token) {
                response = Some(self.grant_permits(&entry, now));
                continue;
            }
            // Without a fence, the waiter requests it, and receives the error.
            let fence = entry.fenced.and_then(|_| self.next_fence(key, now).ok());
            if let Some((fence, retention)) = fence.zip(entry.fenced) {
                self.put_fence(key, &entry.token, retention.record_ttl(entry.ttl), fence, now);
            }
            if self.publish(&entry, QueueEvent::HandedOver { fence }) {
                self.put_permits(key, kind, (&entry.token, count), entry.ttl, now);
                is_handed_over = true;
            }
        }
        (is_handed_over, response)
    }

    /// Returns the first waiter whose client still listens. Removes those ahead of it.
    fn first_listening(
        &mut self,
        key: &Key,
        own: Option<&Token>,
        now: Timestamp,
    ) -> Option<QueueEntry> {
        while let Some(entry) = self.first_alive(key, now) {
            if own == Some(&entry.token) || self.channels.is_subscribed(&entry.channel) {
                return Some(entry);
            }
            self.remove_waiter(key, &entry.token, now);
        }
        None
    }

    fn grant_permits(
        &mut self,
        QueueEntry { key, token, ttl, fenced, .. }: &QueueEntry,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let is_full = self.condition == Health::OutOfMemory;
        let fence = match fenced {
            Some(retention) => Some(self.fence_of_grant(
                key,
                token,
                retention.record_ttl(*ttl),
                false,
                is_full,
                now,
            )?),
            None if is_full => return Err(out_of_memory()),
            None => None,
        };
        self.writable()?;
        if let Some(Permits { kind, count }) = token.permits() {
            self.put_permits(key, kind, (token, count), *ttl, now);
        }
        Ok(granted(fence, false))
    }

    /// Stores the permits of `token` for a new lease. The key outlives every lease.
    fn put_permits(
        &mut self,
        key: &Key,
        kind: LockKind,
        (token, count): (&Token, u32),
        ttl: Ttl,
        now: Timestamp,
    ) {
        let end = now + ttl.as_duration();
        let new = || {
            let holders = Holders { kind, leases: HashMap::default() };
            Entry { value: Value::Permits(holders), expires: end }
        };
        let entry = self.keys.entry(key.clone()).or_insert_with(new);
        if entry.expires <= now {
            *entry = new();
        }
        entry.expires = entry.expires.max(end);
        if let Value::Permits(holders) = &mut entry.value {
            holders.leases.insert(token.clone(), (count, end));
        }
        self.tracking.changed(key);
    }

    /// Returns the tokens that hold permits at `key`, for simulations.
    #[must_use]
    pub fn permit_tokens(&self, key: &Key, now: Timestamp) -> Vec<Token> {
        match self.keys.get(key).filter(|entry| now < entry.expires) {
            Some(Entry { value: Value::Permits(holders), .. }) => {
                let live = holders.leases.iter().filter(|(_, (_, end))| now < *end);
                live.map(|(token, _)| token.clone()).collect()
            }
            _ => Vec::new(),
        }
    }

    fn permit_holders(&mut self, key: &Key, now: Timestamp) -> Option<PermitHolders> {
        let waiting = self.waiters(key, now).map_or(0, |waiters| waiters.len());
        let Holders { kind, leases } = self.holders(key, now)?;
        let holder = |(token, (permits, end)): (&Token, &(u32, Timestamp))| PermitHolder {
            state: KeyState { token: token.clone(), ttl: Some(end.since(now)) },
            permits: *permits,
        };
        let mut holders: Vec<_> = leases.iter().map(holder).collect();
        holders.sort_unstable_by(|a, b| a.state.token.as_bytes().cmp(b.state.token.as_bytes()));
        Some(PermitHolders { kind: *kind, waiting, holders })
    }

    /// Returns the kind of the lock at `key`; `None` if it is free.
    fn kind(&mut self, key: &Key, now: Timestamp) -> Result<Option<LockKind>, BackendError> {
        if let Some(holders) = self.holders(key, now) {
            return Ok(Some(holders.kind));
        }
        Ok(self.token(key, now)?.map(|_| LockKind::Exclusive))
    }

    fn used(&mut self, key: &Key, now: Timestamp) -> u64 {
        self.holders(key, now).map_or(0, |holders| holders.used())
    }

    /// Returns the holders whose leases have not ended. Removes the others, and the key if none is left.
    fn holders(&mut self, key: &Key, now: Timestamp) -> Option<&mut Holders> {
        let entry = self.keys.get_mut(key).filter(|entry| now < entry.expires)?;
        let Value::Permits(holders) = &mut entry.value else { return None };
        holders.leases.retain(|_, (_, end)| now < *end);
        if holders.leases.is_empty() {
            self.keys.remove(key);
            return None;
        }
        match &mut self.keys.get_mut(key)?.value {
            Value::Permits(holders) => Some(holders),
            _ => None,
        }
    }
}
