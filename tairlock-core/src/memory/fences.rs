//! The fences of the in-memory store: the issued fences, and those of fenced values.

use std::time::Duration;

use super::{Entry, Health, Store, Value, micros, out_of_memory};
use crate::{
    BackendError, FenceRetention, Key, Token, Ttl,
    error::backend::BackendErrorKind,
    key::slot::fence_key,
    lease::fence::{decode_record, encode_record, exhausted, invalid_record, next},
    op::Response,
    time::Timestamp,
    value::{FencedAction, FencedValue},
};

/// The digits of a fence, and the token that it was issued to.
type Record<'a> = (&'a [u8], &'a [u8]);

impl Store {
    /// Acquires the lock and issues a fence in one step, at `now`. Fences follow the store's wall clock.
    pub(super) fn acquire_fenced(
        &mut self,
        key: &Key,
        token: &Token,
        ttl: Ttl,
        retention: FenceRetention,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let held = self.token(key, now)?;
        if held.is_some_and(|held| held != token) {
            return Ok(Response::Busy);
        }
        let already_held = held.is_some();
        let is_full = self.condition == Health::OutOfMemory;
        let kept = retention.record_ttl(ttl);
        let fence = self.fence_of_grant(key, token, kept, already_held, is_full, now)?;
        if !already_held {
            let value = Value::Token(token.clone());
            self.keys.insert(key.clone(), Entry { value, expires: now + ttl.as_duration() });
        }
        Ok(Response::GrantedFenced { fence, already_held })
    }

    /// Returns the fence of `token`. A token that already holds the lock has one from the earlier command.
    pub(super) fn fence_of_grant(
        &mut self,
        key: &Key,
        token: &Token,
        kept: Duration,
        already_held: bool,
        is_full: bool,
        now: Timestamp,
    ) -> Result<u64, BackendError> {
        if let Some((last, owner)) = self.last_fence(key, now)?
            && already_held
            && owner == token.as_bytes()
        {
            let fence = std::str::from_utf8(last).ok().and_then(|last| last.parse().ok());
            return fence.ok_or_else(|| invalid_record(key));
        }
        let fence = self.next_fence(key, now)?;
        if is_full {
            return Err(out_of_memory());
        }
        self.writable()?;
        self.put_fence(key, token, kept, fence, now);
        Ok(fence)
    }

    /// Returns the fence that follows the last one.
    fn next_fence(&self, key: &Key, now: Timestamp) -> Result<u64, BackendError> {
        let last = self.last_fence(key, now)?.map(|(last, _)| last);
        let clock = self.epoch.saturating_add(micros(now));
        next(last, clock).ok_or_else(|| exhausted(key))
    }

    /// Stores the last fence, and the token that it is issued to.
    fn put_fence(&mut self, key: &Key, token: &Token, kept: Duration, fence: u64, now: Timestamp) {
        let value = Value::Token(encode_record(fence, token));
        self.keys.insert(fence_key(key), Entry { value, expires: now + kept });
    }

    /// Returns the digits of the last fence, and the token that it was issued to.
    fn last_fence(&self, key: &Key, now: Timestamp) -> Result<Option<Record<'_>>, BackendError> {
        match self.token(&fence_key(key), now) {
            Err(_) => Err(invalid_record(key)),
            Ok(None) => Ok(None),
            Ok(Some(record)) => match decode_record(record.as_bytes()) {
                None => Err(invalid_record(key)),
                record => Ok(record),
            },
        }
    }

    /// Executes `action` at `now`.
    pub(super) fn apply_fenced(
        &mut self,
        key: &Key,
        action: &FencedAction,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let held = match self.keys.get(key).filter(|entry| now < entry.expires) {
            None => None,
            Some(Entry { value: Value::Fenced(held), expires }) => Some((held, *expires)),
            Some(_) => {
                let text = "the key holds something that is not a fenced value";
                return Err(BackendError::new(BackendErrorKind::WrongType, text));
            }
        };
        match (action, held) {
            (FencedAction::Get, None) => Ok(Response::KeyMissing),
            (FencedAction::Get, Some((held, _))) => Ok(Response::Fenced(held.clone())),
            (FencedAction::Set(new), Some((held, _))) if new.fence < held.fence => {
                Ok(Response::StaleFence(held.fence))
            }
            (FencedAction::Set(new), held) => {
                let expires = held.map_or(Timestamp::NEVER, |(_, expires)| expires);
                if self.condition == Health::OutOfMemory {
                    return Err(out_of_memory());
                }
                self.writable()?;
                let value = Value::Fenced(new.clone());
                self.keys.insert(key.clone(), Entry { value, expires });
                Ok(Response::FencedWritten)
            }
        }
    }

    /// Returns the fenced value at `key`, if there is one.
    #[must_use]
    pub fn fenced(&self, key: &Key, now: Timestamp) -> Option<&FencedValue> {
        match self.keys.get(key).filter(|entry| now < entry.expires) {
            Some(Entry { value: Value::Fenced(held), .. }) => Some(held),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::op::Op;

    /// The fences of locks that were used once do not accumulate.
    #[test]
    fn expired_fences_are_removed_from_memory() {
        let mut store = Store::new();
        let (token, ttl) = (Token::from_bytes("t"), Ttl::DEFAULT);
        let start = Timestamp::from_nanos(1_000_000_000);
        let mut now = start;
        let mut most = 0;
        for name in 0..100_000 {
            let key = Key::new(format!("job:{name}")).unwrap();
            let op = Op::AcquireFenced {
                key: key.clone(),
                token: token.clone(),
                ttl,
                retention: FenceRetention::DEFAULT,
            };
            assert!(matches!(
                store.apply(&op, now),
                Ok(Response::GrantedFenced { already_held: false, .. })
            ));
            let op = Op::Release { key, token: token.clone() };
            assert_eq!(store.apply(&op, now), Ok(Response::Released));
            // A hundred locks a day.
            now = now + Duration::from_secs(864);
            if name % 1_000 == 0 {
                most = most.max(store.len(now));
            }
        }
        assert!(most <= 701, "{most} keys of one week");
        assert_eq!(store.len(now + Duration::from_secs(8 * 24 * 3600)), 0);
    }
}
