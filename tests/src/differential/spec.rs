//! The state of the store and the state of a server, in a form that can be compared.

use std::time::Duration;

use tairlock::{BackendError, BackendErrorKind, Key};
use tairlock_core::memory::Store;
use tairlock_core::{
    dialect::{Command, Reply},
    key::slot::queue_key,
    op::{Op, Response},
    time::Timestamp,
};

use super::{
    external_write::on,
    fence::without_clock_fence,
    op_generator::{KeyedOp, changes, must_expire},
};

/// The clock of Valkey 9 steps back now and then, also across a millisecond.
pub(super) const STEP_BACK: Duration = Duration::from_millis(1);

/// Whether a remaining time on the server is that of the store, whose clock stops while the server's runs.
pub(super) fn is_same_time(spec: Duration, server: Duration) -> bool {
    server <= spec + STEP_BACK && spec < server + Duration::from_secs(60)
}

/// The result of an operation.
pub(super) type Answer = Result<Response, BackendError>;

/// The value at a key, and its remaining time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredState {
    content: Content,
    remaining: Remaining,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Content {
    Missing,
    Text(String),
    ForeignType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remaining {
    Missing,
    After(Duration),
    Never,
}

impl StoredState {
    /// Reads the state of the store.
    pub(super) fn in_store(store: &Store, key: &Key, now: Timestamp) -> Self {
        let content = match store.token(key, now) {
            Ok(None) => Content::Missing,
            Ok(Some(token)) => Content::Text(without_clock_fence(token.as_bytes())),
            Err(_) => Content::ForeignType,
        };
        let remaining = match store.expires(key, now) {
            None => Remaining::Missing,
            Some(Timestamp::NEVER) => Remaining::Never,
            Some(at) => Remaining::After(at.since(now)),
        };
        Self { content, remaining }
    }

    /// Returns the commands that read the state of the server.
    pub(super) fn commands(key: &Key) -> [Command; 2] {
        [on("GET", key), on("PTTL", key)]
    }

    /// Decodes the state of the server.
    pub(super) fn on_replies(value: Reply, pttl: &Reply) -> Result<Self, String> {
        let content = match value {
            Reply::Nil => Content::Missing,
            Reply::Bytes(bytes) => Content::Text(without_clock_fence(&bytes)),
            Reply::Error(fault) if fault.kind() == BackendErrorKind::WrongType => {
                Content::ForeignType
            }
            other => return Err(format!("GET was answered {other:?}")),
        };
        let remaining = match pttl {
            Reply::Int(-2) => Remaining::Missing,
            Reply::Int(-1) => Remaining::Never,
            Reply::Int(ms) => Remaining::After(Duration::from_millis(ms.unsigned_abs())),
            other => return Err(format!("PTTL was answered {other:?}")),
        };
        Ok(Self { content, remaining })
    }

    /// Whether the server's state is the store's, whose clock stopped while the server's advanced by `late`.
    pub(super) fn matches(&self, server: &Self, late: Duration) -> bool {
        self.content == server.content
            && match (self.remaining, server.remaining) {
                (Remaining::After(ours), Remaining::After(theirs)) => {
                    theirs <= ours + STEP_BACK && ours <= theirs + late
                }
                (ours, theirs) => ours == theirs,
            }
    }

    /// Returns the remaining time of a value that expires.
    pub(super) const fn time_left(&self) -> Option<Duration> {
        match self.remaining {
            Remaining::After(left) => Some(left),
            Remaining::Missing | Remaining::Never => None,
        }
    }
}

/// Checks the store itself: every lock has a TTL, and a failed operation changes nothing.
pub(super) fn invariants(
    op: &KeyedOp,
    spec: &Answer,
    before: &Store,
    after: &Store,
    now: Timestamp,
) -> Result<(), String> {
    let answers: Vec<&Answer> = match spec {
        Ok(Response::Batch(answers)) => answers.iter().collect(),
        one => vec![one; op.keys.len()],
    };
    for key in &op.keys {
        let of_key = op.keys.iter().zip(&answers).filter(|(of, _)| *of == key);
        let responses: Vec<_> = of_key.filter_map(|(_, answer)| answer.as_ref().ok()).collect();
        let stored = |store| StoredState::in_store(store, key, now);
        if responses.iter().any(|response| must_expire(response))
            && stored(after).time_left().is_none()
        {
            return Err(format!("{key:?} is a lock and never expires"));
        }
        // A claim prolongs its lease, and every script of a queue offers what is free.
        let may_change = responses.iter().any(|response| changes(response))
            || matches!((&op.op, spec), (Op::Enter(_), Ok(Response::AlreadyHeld)))
            || before.expires(&queue_key(key), now).is_some();
        if !may_change && stored(before) != stored(after) {
            return Err(format!("{spec:?} changed {key:?}"));
        }
    }
    Ok(())
}
