//! The embedded server: the effect of every operation, defined once, as data and a function of time.
//!
//! The store backs the in-memory client, and is the specification that every dialect is compared with.

use foldhash::HashMap;

use self::{channels::Channels, permits::Holders, queue::Waiters, tracking::Tracking};
use crate::{
    BackendError, Key, LockKind, Token, Ttl,
    error::backend::BackendErrorKind,
    key::{pattern::matches, slot::fence_key},
    op::{KeyState, Op, Renewal, Response},
    time::Timestamp,
    value::{FencedValue, StoredValue},
};

mod channels;
mod fences;
mod permits;
mod queue;
mod shared;
#[cfg(test)]
mod tests;
mod tracking;
mod transaction;
mod values;

pub use shared::{ChannelSubscription, SharedStore, Subscription};

/// The number of operations between sweeps of expired keys. Keys that are used once do not accumulate.
const SWEEP_EVERY: u64 = 4096;

/// The keys, their values, and their expiry times.
#[derive(Clone, Debug, Default)]
pub struct Store {
    keys: HashMap<Key, Entry>,
    applied: u64,
    /// The highest version that a value received.
    max_version: u64,
    /// The wall clock in microseconds at the zero of the lease clock.
    epoch: u64,
    /// The time of arrival that a waiter was told last, in microseconds of the wall clock.
    last_arrival: u64,
    condition: Health,
    tracking: Tracking,
    channels: Channels,
}

/// The write operations that the store accepts at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// All writes are accepted.
    #[default]
    Ok,
    /// Writes that may need memory are refused, as above `maxmemory`. An acquire is refused whatever its key holds,
    /// while a renewal and a release need no memory.
    OutOfMemory,
    /// Writes are refused, as on a replica.
    ReadOnly,
}

#[derive(Clone, Debug)]
struct Entry {
    value: Value,
    expires: Timestamp,
}

#[derive(Clone, Debug)]
enum Value {
    Token(Token),
    Versioned(StoredValue),
    Fenced(FencedValue),
    Waiters(Waiters),
    Permits(Holders),
    Foreign,
}

impl Store {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Executes `op` at `now`.
    ///
    /// # Errors
    /// [`BackendErrorKind::WrongType`] if the key holds a value of another type; otherwise the errors of the
    /// operation and of the store's [`Health`].
    pub fn apply(&mut self, op: &Op, now: Timestamp) -> Result<Response, BackendError> {
        let response = self.dispatch(op, now);
        if let Ok(response) = &response {
            self.tracking.changed_by(op, response);
        }
        response
    }

    fn dispatch(&mut self, op: &Op, now: Timestamp) -> Result<Response, BackendError> {
        self.applied += 1;
        if self.applied.is_multiple_of(SWEEP_EVERY) {
            self.keys.retain(|_, entry| now < entry.expires);
        }
        if let Some(response) = self.apply_to_permits(op, now) {
            return response;
        }
        match op {
            Op::Acquire { .. } if self.condition == Health::OutOfMemory => Err(out_of_memory()),
            Op::Acquire { key, token, ttl } => match self.token(key, now)? {
                Some(held) if held == token => Ok(Response::AlreadyHeld),
                Some(_) => Ok(Response::Busy),
                None => {
                    self.writable()?;
                    let value = Value::Token(token.clone());
                    let expires = now + ttl.as_duration();
                    self.keys.insert(key.clone(), Entry { value, expires });
                    Ok(Response::Granted)
                }
            },
            Op::AcquireFenced { key, token, ttl, retention } => {
                self.acquire_fenced(key, token, *ttl, *retention, now)
            }
            Op::Enter(entry) => self.enter_plain(entry, now),
            Op::Leave { key, token, retain } => self.leave(key, token, *retain, now),
            Op::RenewBatch(renewals) => Ok(Response::Batch(
                renewals.iter().map(|renewal| self.renew(renewal, now)).collect(),
            )),
            Op::Release { key, token } => self.leave(key, token, None, now),
            Op::AcquireBatch(ops) | Op::ReleaseBatch(ops) => {
                Ok(Response::Batch(ops.iter().map(|op| self.apply(op, now)).collect()))
            }
            Op::Retain(renewal) => Ok(match self.renew(renewal, now)? {
                Response::Renewed => Response::Retained,
                other => other,
            }),
            Op::Inspect(key) => {
                Ok(self.seen(key, now)?.map_or(Response::KeyMissing, Response::Holder))
            }
            Op::CountWaiters(key) => self.count_waiters(key, now),
            Op::ListWaiters(key) => self.list_waiters(key, now),
            Op::InspectLeader(key) => self.apply(
                &Op::InspectBatch { keys: vec![key.clone(), fence_key(key)], needs_ttl: true },
                now,
            ),
            Op::InspectBatch { keys, .. } => Ok(Response::Batch(
                keys.iter().map(|key| self.apply(&Op::Inspect(key.clone()), now)).collect(),
            )),
            Op::ForceRelease(key) => match self.seen(key, now)? {
                None => {
                    if self.writable().is_ok() {
                        self.hand_over(key, LockKind::Exclusive, None, now);
                    }
                    Ok(Response::KeyMissing)
                }
                Some(seen) => {
                    self.writable()?;
                    self.keys.remove(key);
                    self.hand_over(key, LockKind::Exclusive, None, now);
                    Ok(Response::ForceReleased(seen))
                }
            },
            Op::Resume { key, detached, token, ttl } => {
                self.resume(key, detached, token, *ttl, now)
            }
            Op::QueryTtl { key } | Op::InspectTtl(key) => Ok(match self.expires(key, now) {
                None => Response::KeyMissing,
                Some(Timestamp::NEVER) => Response::Ttl(None),
                Some(expires) => Response::Ttl(Some(expires.since(now))),
            }),
            Op::Resize { key, permits } => self.resize(key, *permits, now),
            Op::Value(op) => self.apply_value(op, now),
            Op::Transaction(transaction) => self.transact(transaction, now),
            Op::Claim(key, claim) => self.claim(key, *claim, now),
            Op::Fenced(key, action) => self.apply_fenced(key, action, now),
            // The store has no replicas.
            Op::WaitReplicas { .. } => Ok(Response::AckedReplicas(0)),
            Op::Confirmed(_) => Err(BackendError::new(
                BackendErrorKind::Unsupported,
                "the in-memory store has no replicas to confirm a lock or value",
            )
            .with_hint("use it without `confirm`, or call `TestStore::set_replicas` in a test")),
        }
    }

    /// Stores a string at `key` that never expires, as another program might. To a lock, the string is another client's
    /// token.
    pub fn put(&mut self, key: Key, text: Token) {
        self.tracking.changed(&key);
        self.keys.insert(key, Entry { value: Value::Token(text), expires: Timestamp::NEVER });
    }

    /// Stores a value at `key` that is not a lock and never expires, as another program might.
    pub fn put_foreign(&mut self, key: Key) {
        self.tracking.changed(&key);
        self.keys.insert(key, Entry { value: Value::Foreign, expires: Timestamp::NEVER });
    }

    /// Deletes `key`, as another program might. Returns whether the key was stored.
    pub fn delete(&mut self, key: &Key, now: Timestamp) -> bool {
        self.tracking.changed(key);
        self.keys.remove(key).is_some_and(|entry| now < entry.expires)
    }

    /// Sets the expiry of `key` to `at`, as another program might. Returns whether the key was stored.
    pub fn expire(&mut self, key: &Key, at: Timestamp, now: Timestamp) -> bool {
        self.tracking.changed(key);
        let entry = self.keys.get_mut(key).filter(|entry| now < entry.expires);
        entry.map(|entry| entry.expires = at).is_some()
    }

    /// Sets the wall-clock time at `now`. Fences follow the wall clock, because databases that outlive this process
    /// store them. Before the first call, the wall clock starts with the lease clock.
    pub fn set_wall_clock(&mut self, unix_micros: u64, now: Timestamp) {
        self.epoch = unix_micros.saturating_sub(micros(now));
    }

    /// Sets the store's health from now on.
    pub const fn set_condition(&mut self, condition: Health) {
        self.condition = condition;
    }

    /// Returns the token that is stored at `key`.
    ///
    /// # Errors
    /// [`BackendErrorKind::WrongType`].
    pub fn token(&self, key: &Key, now: Timestamp) -> Result<Option<&Token>, BackendError> {
        match self.keys.get(key).filter(|entry| now < entry.expires) {
            None => Ok(None),
            Some(Entry { value: Value::Token(token), .. }) => Ok(Some(token)),
            Some(_) => Err(BackendError::new(
                BackendErrorKind::WrongType,
                "the key holds something that is not a lock",
            )),
        }
    }

    /// Returns the expiry time of `key`, if the key is stored.
    #[must_use]
    pub fn expires(&self, key: &Key, now: Timestamp) -> Option<Timestamp> {
        self.keys.get(key).map(|entry| entry.expires).filter(|&expires| now < expires)
    }

    /// Returns the number of stored keys.
    #[must_use]
    pub fn len(&self, now: Timestamp) -> usize {
        self.keys.values().filter(|entry| now < entry.expires).count()
    }

    /// Returns whether no key is stored.
    #[must_use]
    pub fn is_empty(&self, now: Timestamp) -> bool {
        self.len(now) == 0
    }

    /// Returns the number of operations that were executed.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    fn seen(&self, key: &Key, now: Timestamp) -> Result<Option<KeyState>, BackendError> {
        let expires = self.expires(key, now).filter(|&at| at != Timestamp::NEVER);
        let left = expires.map(|at| at.since(now));
        Ok(self.token(key, now)?.map(|token| KeyState { token: token.clone(), ttl: left }))
    }

    fn writable(&self) -> Result<(), BackendError> {
        match self.condition {
            Health::Ok | Health::OutOfMemory => Ok(()),
            Health::ReadOnly => {
                Err(BackendError::new(BackendErrorKind::ReadOnly, "the store takes no writes"))
            }
        }
    }

    fn renew(&mut self, renewal: &Renewal, now: Timestamp) -> Result<Response, BackendError> {
        if renewal.token.held_permits().is_some() {
            return self.renew_permits(renewal, now);
        }
        Ok(match self.token(&renewal.key, now)? {
            Some(held) if *held == renewal.token => {
                self.writable()?;
                if let Some(entry) = self.keys.get_mut(&renewal.key) {
                    entry.expires = now + renewal.ttl.as_duration();
                }
                Response::Renewed
            }
            Some(_) => Response::HeldByOther,
            None => Response::KeyMissing,
        })
    }

    fn resume(
        &mut self,
        key: &Key,
        detached: &Token,
        token: &Token,
        ttl: Ttl,
        now: Timestamp,
    ) -> Result<Response, BackendError> {
        if token.held_permits().is_some() {
            return self.resume_permits(key, detached, token, ttl, now);
        }
        let end = now + ttl.as_duration();
        Ok(match self.token(key, now)? {
            // The holder may have extended the lease before this late command arrived.
            Some(held) if held == token => {
                let expires = self.expires(key, now).unwrap_or_default();
                if expires < end || expires == Timestamp::NEVER {
                    self.writable()?;
                    self.keys.entry(key.clone()).and_modify(|entry| entry.expires = end);
                }
                Response::Renewed
            }
            Some(held) if held == detached => {
                self.writable()?;
                if self.condition == Health::OutOfMemory {
                    return Err(out_of_memory());
                }
                let value = Value::Token(token.clone());
                self.keys.insert(key.clone(), Entry { value, expires: end });
                Response::Renewed
            }
            Some(_) => Response::HeldByOther,
            None => Response::KeyMissing,
        })
    }
}

fn micros(now: Timestamp) -> u64 {
    u64::try_from(now.since(Timestamp::from_nanos(0)).as_micros()).unwrap_or(u64::MAX)
}

/// Returns the response to an acquire that succeeded.
const fn granted(fence: Option<u64>, already_held: bool) -> Response {
    match fence {
        Some(fence) => Response::GrantedFenced { fence, already_held },
        None if already_held => Response::AlreadyHeld,
        None => Response::Granted,
    }
}

fn out_of_memory() -> BackendError {
    BackendError::new(BackendErrorKind::OutOfMemory, "the store is full")
}

impl Store {
    /// Returns the keys that match `pattern` and whose values begin with `head`, in order.
    pub(crate) fn matching(&self, pattern: &[u8], head: &str, now: Timestamp) -> Vec<Key> {
        let has_head = |value: &Value| match value {
            Value::Versioned(stored) => stored.value.starts_with(head.as_bytes()),
            _ => head.is_empty(),
        };
        let stored = self.keys.iter().filter(|(_, it)| now < it.expires && has_head(&it.value));
        let matching = stored.map(|(key, _)| key).filter(|key| matches(pattern, key.as_bytes()));
        let mut keys: Vec<_> = matching.cloned().collect();
        keys.sort_unstable_by(|left, right| left.as_bytes().cmp(right.as_bytes()));
        keys
    }
}
