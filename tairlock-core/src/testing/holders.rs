//! The holders of a test's locks: who holds a lock, since when, and the assertions about it.

use std::{collections::BTreeMap, fmt::Write, sync::Arc, time::Duration};

use super::{ELSEWHERE, TestServer};
use crate::{
    Key, Label, LossReason, Token, Ttl,
    memory::SharedStore,
    op::{Op, Response},
    time::{Clock, Timestamp},
};

/// The number of commands that the message of a failed assertion shows.
const SHOWN: usize = 20;

/// The tokens that locks have held, and since when.
#[derive(Debug, Default)]
pub(super) struct Holders(BTreeMap<Key, (Token, Duration)>);

impl Holders {
    /// Looks up the token of `key` after a command about it. A new one is held since `elapsed`.
    pub(super) fn update(
        &mut self,
        key: &Key,
        store: &SharedStore,
        now: Timestamp,
        elapsed: Duration,
    ) {
        let Some(token) = stored(store, key, now) else { return };
        match self.0.get(key) {
            Some((known, _)) if *known == token => {}
            _ => _ = self.0.insert(key.clone(), (token, elapsed)),
        }
    }
}

fn stored(store: &SharedStore, key: &Key, now: Timestamp) -> Option<Token> {
    store.with_store(|store| {
        let plain = store.token(key, now).ok().flatten().cloned();
        // Of several holders, always the same one.
        let first =
            |tokens: Vec<Token>| tokens.into_iter().min_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
        plain.or_else(|| first(store.permit_tokens(key, now)))
    })
}

/// A lock that another machine holds, for `TestStore::hold`. Dropped, it is released, and the next waiter gets it.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct HeldElsewhere {
    server: Arc<TestServer>,
    key: Key,
    token: Token,
}

impl Drop for HeldElsewhere {
    fn drop(&mut self) {
        let (key, token) = (self.key.clone(), self.token.clone());
        self.server.execute_elsewhere(&Op::Leave { key, token, retain: None });
    }
}

#[doc(hidden)]
impl TestServer {
    /// Acquires `key` for a machine that no test runs. It holds the lock until the result is dropped.
    ///
    /// # Panics
    /// If the lock is held, or if the key is not valid.
    #[track_caller]
    pub fn hold(self: &Arc<Self>, key: &[u8]) -> HeldElsewhere {
        self.clock.wait_for_background();
        let (key, token) = (valid_key(key), self.foreign_token());
        let ttl = Ttl::new(Ttl::MAX).unwrap_or(Ttl::DEFAULT);
        let op = Op::Acquire { key: key.clone(), token: token.clone(), ttl };
        if self.execute_elsewhere(&op) != Some(Response::Granted) {
            panic!("expected {key:?} to be free for `hold`, but {}", self.describe(&key));
        }
        HeldElsewhere { server: Arc::clone(self), key, token }
    }

    /// Changes the key of a lost lease as the `reason` of the loss does.
    pub fn take_away(&self, key: &Key, reason: LossReason) {
        self.execute_elsewhere(&Op::ForceRelease(key.clone()));
        if reason == LossReason::HeldByOther {
            let (token, ttl) = (self.foreign_token(), Ttl::DEFAULT);
            self.execute_elsewhere(&Op::Acquire { key: key.clone(), token, ttl });
        }
    }

    fn foreign_token(&self) -> Token {
        let label = Label::new(ELSEWHERE).unwrap_or_else(|_| Label::none());
        Token::generate_at(&label, &Clock::of_test(Arc::clone(&self.clock)))
    }

    /// Executes `op` without a fault.
    pub(super) fn execute_elsewhere(&self, op: &Op) -> Option<Response> {
        let reply = self.store.execute(op);
        let (now, elapsed) = (self.clock.now(), self.clock.elapsed());
        let mut state = self.lock();
        let commands = super::history::commands(op);
        state.history.record(elapsed, ELSEWHERE, &commands, Some(&reply), None);
        for command in &commands {
            state.holders.update(&command.key, &self.store, now, elapsed);
        }
        reply.ok()
    }

    /// Checks that a machine holds `key`, or that `machine` does if it is given.
    ///
    /// # Panics
    /// If it does not.
    #[track_caller]
    pub fn assert_held(&self, key: &[u8], machine: Option<&str>) {
        self.clock.wait_for_background();
        let key = valid_key(key);
        let token = stored(&self.store, &key, self.clock.now());
        let is_held =
            token.is_some_and(|token| machine.is_none_or(|machine| token.label() == Some(machine)));
        if !is_held {
            let wanted = machine.map_or("a machine".to_owned(), |name| format!("{name:?}"));
            panic!("expected {wanted} to hold {key:?}, but {}", self.describe(&key));
        }
    }

    /// Checks that no machine holds `key`, and that the key is not retained for `min_hold`.
    ///
    /// # Panics
    /// If a machine holds it.
    #[track_caller]
    pub fn assert_released(&self, key: &[u8]) {
        self.clock.wait_for_background();
        let key = valid_key(key);
        if stored(&self.store, &key, self.clock.now()).is_some() {
            panic!("expected {key:?} to be released, but {}", self.describe(&key));
        }
    }

    /// Checks that no machine holds any lock.
    ///
    /// # Panics
    /// If a machine holds one.
    #[track_caller]
    pub fn assert_all_released(&self) {
        self.clock.wait_for_background();
        let now = self.clock.now();
        let keys: Vec<Key> = self.lock().holders.0.keys().cloned().collect();
        let held: Vec<_> = keys
            .into_iter()
            .filter(|key| stored(&self.store, key, now).is_some())
            .map(|key| format!("{key:?}: {}", self.describe(&key)))
            .collect();
        if !held.is_empty() {
            panic!("expected all locks to be released, but\n{}", held.join("\n"));
        }
    }

    /// Returns who holds `key` and since when, and the last commands about it.
    fn describe(&self, key: &Key) -> String {
        let (now, elapsed) = (self.clock.now(), self.clock.elapsed());
        let state = self.lock();
        let mut text = match stored(&self.store, key, now) {
            None => "it is free".to_owned(),
            Some(token) => {
                let holder =
                    token.label().map_or("another program".to_owned(), |it| format!("{it:?}"));
                let since = state.holders.0.get(key).filter(|(known, _)| *known == token);
                let since = since.map_or(Duration::ZERO, |(_, since)| *since);
                let held = elapsed.saturating_sub(since);
                let expires = self.store.with_store(|store| store.expires(key, now));
                let left = expires.map_or(Duration::ZERO, |at| at.since(now));
                format!(
                    "{holder} has held it for {held:?}, since {since:?}; its lease ends in {left:?} unless it is renewed"
                )
            }
        };
        let entries: Vec<_> =
            state.history.entries().iter().filter(|entry| entry.key == *key).collect();
        let first = entries.len().saturating_sub(SHOWN);
        for entry in &entries[first..] {
            _ = write!(text, "\n  {entry}");
        }
        text
    }
}

/// Returns the key that a test names.
///
/// # Panics
/// If it is not valid.
#[must_use]
#[track_caller]
pub fn valid_key(key: &[u8]) -> Key {
    Key::new(key).unwrap_or_else(|error| panic!("{error}"))
}
