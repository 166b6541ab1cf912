//! The leases of permits: their renewal, and their resumption by another client.

use crate::{
    BackendError, Key, LockKind, Token, Ttl,
    memory::Store,
    op::{Renewal, Response},
    time::Timestamp,
};

impl Store {
    pub(in crate::memory) fn renew_permits(
        &mut self,
        Renewal { key, token, ttl, .. }: &Renewal,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let kind = match self.kind_with_permits(key, now) {
            Ok(kind) => kind,
            Err(response) => return Ok(response),
        };
        let holders = self.holders(key, now);
        let held = holders.and_then(|holders| holders.leases.get(token)).copied();
        let Some((count, _)) = held else { return Ok(Response::KeyMissing) };
        self.writable()?;
        self.put_permits(key, kind, (token, count), now + ttl.as_duration(), now);
        Ok(Response::Renewed)
    }

    /// Executes [`Op::Resume`](crate::op::Op::Resume) of a token that stands for permits.
    pub(in crate::memory) fn resume_permits(
        &mut self,
        key: &Key,
        detached: &Token,
        token: &Token,
        ttl: Ttl,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let kind = match self.kind_with_permits(key, now) {
            Ok(kind) => kind,
            Err(response) => return Ok(response),
        };
        let held = self.holders(key, now).and_then(|holders| {
            let own = holders.leases.get_key_value(token);
            own.or_else(|| holders.leases.get_key_value(detached))
        });
        let Some((held, (count, end))) = held.map(|(held, lease)| (held.clone(), *lease)) else {
            return Ok(Response::KeyMissing);
        };
        self.writable()?;
        self.put_permits(key, kind, (token, count), now + ttl.as_duration(), now);
        self.keep_extension(key, token, end, now);
        if held != *token
            && let Some(holders) = self.holders(key, now)
        {
            holders.leases.remove(&held);
        }
        Ok(Response::Renewed)
    }

    /// Lets a lease that was stored anew last `until` its former end, because the holder may have extended it.
    ///
    /// The key has lasted that long since the extension. Like the scripts, this restores no TTL that another program has cut.
    fn keep_extension(&mut self, key: &Key, token: &Token, until: Timestamp, now: Timestamp) {
        if let Some((_, end)) = self.holders(key, now).and_then(|all| all.leases.get_mut(token)) {
            *end = until.max(*end);
        }
    }

    /// Returns the kind of a lock with permits.
    ///
    /// # Errors
    /// The response to an operation on a lease, if the key holds no such lock.
    fn kind_with_permits(&mut self, key: &Key, now: Timestamp) -> Result<LockKind, Response> {
        match self.kind(key, now) {
            Ok(None) => Err(Response::KeyMissing),
            Ok(Some(kind)) if kind != LockKind::Exclusive => Ok(kind),
            _ => Err(Response::HeldByOther),
        }
    }
}
