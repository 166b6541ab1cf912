//! The versioned values of the in-memory store.

use super::{Entry, Health, Store, Value, out_of_memory};
use crate::{
    BackendError, Key, Token,
    error::backend::BackendErrorKind,
    op::{Claim, Response},
    time::Timestamp,
    value::{
        Expiry, FIRST_CLOCK_VERSION, InitialVersion, MAX_VERSION, NewValue, StoredValue,
        ValueAction, ValueOp, expiry_unstated, version_exhausted,
    },
};

impl Store {
    /// Executes [`Op::Claim`](crate::op::Op::Claim) at `now`.
    pub(super) fn claim(
        &mut self,
        key: &Key,
        claim: Claim,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let Claim { notice, length } = claim.rounded();
        let wait = self.expires(key, now).map_or(notice, |end| end.since(now));
        if wait + length > Claim::MAX_AHEAD {
            return Ok(Response::Busy);
        }
        if self.condition == Health::OutOfMemory {
            return Err(out_of_memory());
        }
        self.writable()?;
        let value = Value::Token(Token::from_bytes(""));
        self.keys.insert(key.clone(), Entry { value, expires: now + wait + length });
        Ok(Response::SliceIn(wait))
    }

    /// Executes `op` at `now`. New versions start at the same clock.
    pub(super) fn apply_value(
        &mut self,
        op: &ValueOp,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        let needs_memory = matches!(
            op.action,
            ValueAction::Swap { .. } | ValueAction::Create { .. } | ValueAction::Overwrite { .. }
        );
        if needs_memory && self.condition == Health::OutOfMemory {
            return Err(out_of_memory());
        }
        let key = &op.key;
        let held = self.stored(key, now)?.cloned();
        match (&op.action, held) {
            (ValueAction::Read, _) => {
                Ok(self.read(key, now)?.map_or(Response::KeyMissing, Response::Current))
            }
            (ValueAction::Swap { .. } | ValueAction::Remove { .. }, None) => {
                Ok(Response::KeyMissing)
            }
            (
                ValueAction::Swap { expected, .. } | ValueAction::Remove { expected, .. },
                Some(held),
            ) if held.version != *expected
                || op.action.base().is_some_and(|base| *base != *held.value) =>
            {
                Ok(Response::Current(held))
            }
            (ValueAction::Swap { expected, new, .. }, Some(_)) => {
                let version = after(*expected)?;
                self.check_expiry(key, &op.action, now)?;
                self.write(key, new, version, now)
            }
            (ValueAction::Remove { .. }, Some(_)) => {
                self.writable()?;
                self.keys.remove(key);
                Ok(Response::Removed)
            }
            (ValueAction::Create { .. }, Some(held)) => Ok(Response::Current(held)),
            (ValueAction::Overwrite { new, .. }, Some(held)) => {
                let version = after(held.version)?;
                self.check_expiry(key, &op.action, now)?;
                self.write(key, new, version, now)
            }
            (ValueAction::Overwrite { new, .. }, None) if new.expiry == Expiry::Kept => {
                Ok(Response::KeyMissing)
            }
            (ValueAction::Create { new, first } | ValueAction::Overwrite { new, first }, None) => {
                let version = self.begin(*first, now);
                self.write(key, new, version, now)
            }
        }
    }

    /// Returns the versioned value at `key`.
    ///
    /// # Errors
    /// [`BackendErrorKind::WrongType`].
    pub fn stored(&self, key: &Key, now: Timestamp) -> Result<Option<&StoredValue>, BackendError> {
        match self.keys.get(key).filter(|entry| now < entry.expires) {
            None => Ok(None),
            Some(Entry { value: Value::Versioned(stored), .. }) => Ok(Some(stored)),
            Some(Entry { value, .. }) => {
                let kind = match value {
                    Value::Token(_) => "string",
                    _ => "hash",
                };
                let text = format!("the key holds a {kind}, not a versioned value");
                Err(BackendError::new(BackendErrorKind::WrongType, text))
            }
        }
    }

    /// As [`stored`](Self::stored), with the time that the value has left.
    pub(super) fn read(
        &self,
        key: &Key,
        now: Timestamp,
    ) -> Result<Option<StoredValue>, BackendError> {
        let end = self.expires(key, now).filter(|end| *end != Timestamp::NEVER);
        let remaining = end.map(|end| end.since(now));
        Ok(self.stored(key, now)?.map(|stored| StoredValue { remaining, ..stored.clone() }))
    }

    /// Stores a versioned value at `key` that never expires, as another program might.
    pub fn put_stored(&mut self, key: Key, stored: StoredValue) {
        let value = Value::Versioned(stored);
        self.keys.insert(key, Entry { value, expires: Timestamp::NEVER });
    }

    /// Checks that `action` is no write which would have to guess what becomes of an expiry.
    pub(super) fn check_expiry(
        &self,
        key: &Key,
        action: &ValueAction,
        now: Timestamp,
    ) -> Result<(), BackendError> {
        let (ValueAction::Swap { new, .. } | ValueAction::Overwrite { new, .. }) = action else {
            return Ok(());
        };
        let expires = || self.expires(key, now).is_some_and(|at| at != Timestamp::NEVER);
        if new.expiry == Expiry::Unstated && expires() { Err(expiry_unstated(key)) } else { Ok(()) }
    }

    /// Returns the version of a new value. A version from the clock is also above all earlier versions. A real server
    /// guarantees that, because a change takes longer than a step of its clock.
    fn begin(&self, first: InitialVersion, now: Timestamp) -> u64 {
        match first {
            InitialVersion::Clock => {
                let micros = now.since(Timestamp::from_nanos(0)).as_micros();
                (FIRST_CLOCK_VERSION + u64::try_from(micros).unwrap_or(0)).max(self.max_version + 1)
            }
            InitialVersion::Fixed(version) => version,
        }
    }

    fn write(
        &mut self,
        key: &Key,
        new: &NewValue,
        version: u64,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        self.writable()?;
        let replaced = self.stored(key, now)?;
        let on_replace =
            |old: &StoredValue| new.trigger.on_replace(new.expiry, old.value != new.value);
        let expires = match replaced.map_or(new.expiry, on_replace) {
            Expiry::Unstated | Expiry::Persist => Timestamp::NEVER,
            Expiry::After(lifetime) => now + lifetime,
            Expiry::Kept => self.expires(key, now).unwrap_or(Timestamp::NEVER),
        };
        // Larger versions come from other programs, and no clock comes near them.
        if version < 1 << 52 {
            self.max_version = self.max_version.max(version);
        }
        let NewValue { value, write_id, .. } = new.clone();
        let value = Value::Versioned(StoredValue::new(value, version, Some(write_id)));
        self.keys.insert(key.clone(), Entry { value, expires });
        Ok(Response::Written(version))
    }
}

fn after(version: u64) -> Result<u64, BackendError> {
    if version < MAX_VERSION { Ok(version + 1) } else { Err(version_exhausted()) }
}
