//! The locks with permits of the in-memory store: read/write locks and semaphores.

mod leases;

use foldhash::HashMap;

use super::{Entry, Health, Store, Value, granted};
use crate::{
    BackendError, Key, LockKind, Token, Ttl,
    op::{EnterMode, KeyState, Op, PermitHolder, PermitHolders, PermitsOp, QueueEntry, Response},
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
            Op::Inspect(key) => Ok(Response::Holders(self.permit_holders(key, now)?)),
            Op::ForceRelease(key) => {
                let holders = self.permit_holders(key, now)?;
                self.writable().map(|()| {
                    self.delete(key, now);
                    self.notify_first(key, holders.kind, now);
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
        let QueueEntry { key, token, ttl, mode, adopts_permits, .. } = entry;
        let Some(Permits { kind: wanted, count }) = token.held_permits() else {
            return Ok(Response::Busy);
        };
        let kind = self.kind(key, now)?.unwrap_or(wanted);
        if kind != LockKind::Exclusive {
            self.refresh_others(entry, now);
        }
        // A holder keeps its permits when their number changes.
        let Some(&(held, end)) = self.holders(key, now).and_then(|all| all.leases.get(token))
        else {
            if !wanted.accepts(kind, *adopts_permits) || kind.capacity() < count {
                return Ok(Response::OtherKind(kind));
            }
            return self.enter(entry, kind, now);
        };
        if *mode == EnterMode::Try {
            let is_full = self.condition == Health::OutOfMemory;
            return Ok(granted(self.fence_for(entry, true, is_full, now)?, true));
        }
        self.writable()?;
        let fence = self.fence_for(entry, true, false, now)?;
        // A late claim may follow an extension or a downgrade, so it neither shortens the lease nor raises its permits.
        self.remove_lease(key, token, now);
        self.put_permits(
            key,
            kind,
            (token, count.min(held)),
            end.max(now + ttl.as_duration()),
            now,
        );
        if count < held {
            self.hand_over(key, kind, None, now);
        }
        Ok(granted(fence, true))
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
        let kind = match self.kind(key, now) {
            Ok(Some(LockKind::Exclusive)) | Err(_) => return Ok(Response::HeldByOther),
            Ok(Some(kind)) => kind,
            // The caller's number of permits may be outdated. The first waiter brings its own.
            Ok(None) => {
                self.notify_first(key, LockKind::ReadWrite, now);
                return Ok(Response::KeyMissing);
            }
        };
        let Some(&(count, _)) = self.holders(key, now).and_then(|all| all.leases.get(token)) else {
            self.hand_over(key, kind, None, now);
            return Ok(Response::KeyMissing);
        };
        self.writable()?;
        self.remove_lease(key, token, now);
        if let Some(rest) = retain {
            self.put_permits(key, kind, (token, count), now + rest.as_duration(), now);
            self.notify_first(key, kind, now);
            return Ok(Response::Retained);
        }
        self.hand_over(key, kind, None, now);
        Ok(Response::Released)
    }

    /// Removes a lease, and the key if it was the last one.
    fn remove_lease(&mut self, key: &Key, token: &Token, now: Timestamp) {
        if let Some(holders) = self.holders(key, now) {
            holders.leases.remove(token);
        }
        _ = self.holders(key, now);
        self.tracking.changed(key);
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
        self.hand_over(key, kind, None, now);
        Ok(Response::Resized)
    }

    /// Stores the permits of `token` for a lease until `end`. The key outlives every lease.
    pub(super) fn put_permits(
        &mut self,
        key: &Key,
        kind: LockKind,
        (token, count): (&Token, u32),
        end: Timestamp,
        now: Timestamp,
    ) {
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

    /// Returns the tokens that hold permits at `key`, for tests.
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

    /// Returns the number of permits in use. A plain lock has one.
    pub(super) fn used(&mut self, key: &Key, now: Timestamp) -> u64 {
        let used = self.holders(key, now).map(|holders| holders.used());
        used.unwrap_or_else(|| self.expires(key, now).is_some().into())
    }

    /// Returns the end of the first lease of permits.
    pub(super) fn next_end(&mut self, key: &Key, now: Timestamp) -> Option<Timestamp> {
        self.holders(key, now)?.next_end()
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
