//! [`Entry`]: one command that the server received, and its outcome.

use std::{fmt, time::Duration};

use crate::{
    BackendError, BackendErrorKind, Key, Operation,
    key::slot::is_companion_key,
    op::{Op, Response},
    value::{FencedAction, ValueAction},
};

/// A command that the server of a test received.
///
/// `Display` shows it in one line: `3s  b  acquire  order:7  busy`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The time since the start of the store.
    pub at: Duration,
    /// The machine that sent the command.
    pub machine: String,
    /// The operation.
    pub operation: Operation,
    /// The key, prefix included.
    pub key: Key,
    /// The outcome, as the client received it.
    pub outcome: Outcome,
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Outcome {
    /// The lock was granted.
    Granted,
    /// Another holder has the lock.
    Busy,
    /// The command was executed.
    Done,
    /// The key held nothing.
    Missing,
    /// The key held the token of another holder.
    HeldByOther,
    /// The value had another version, and was not written.
    Conflict,
    /// The client received this kind of error.
    Failed(BackendErrorKind),
}

/// A part of an operation: a batch has several.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) operation: Operation,
    pub(super) key: Key,
    /// The index of its reply in that of a batch.
    index: usize,
}

/// Returns the commands that `op` consists of, without those about the further keys of a lock.
pub(super) fn commands(op: &Op) -> Vec<Command> {
    let parts = parts(op).into_iter().enumerate();
    let commands = parts.map(|(index, (operation, key))| Command { operation, key, index });
    commands.filter(|command| !is_companion_key(command.key.as_bytes())).collect()
}

/// Returns the parts of `op`. One by which a client watches a key or claims a value has none.
fn parts(op: &Op) -> Vec<(Operation, Key)> {
    let operation = match op {
        Op::RenewBatch(renewals) => {
            return renewals.iter().map(|it| (Operation::Renew, it.key.clone())).collect();
        }
        Op::AcquireBatch(ops) | Op::ReleaseBatch(ops) => {
            return ops.iter().flat_map(parts).collect();
        }
        Op::Transaction(transaction) => {
            // A commit is a write of every value that it compares.
            let operation =
                if transaction.is_commit() { Operation::Write } else { Operation::Read };
            return transaction.parts.iter().map(|part| (operation, part.key.clone())).collect();
        }
        Op::Confirmed(confirmed) => return parts(&confirmed.op),
        Op::InspectBatch { .. }
        | Op::InspectLeader(_)
        | Op::InspectTtl(_)
        | Op::CountWaiters(_)
        | Op::ListWaiters(_)
        | Op::Claim(..)
        | Op::QueryTtl { .. }
        | Op::WaitReplicas { .. } => return Vec::new(),
        Op::Acquire { .. } | Op::AcquireFenced { .. } | Op::Enter(_) => Operation::Acquire,
        Op::Leave { .. } | Op::Release { .. } | Op::Retain(_) => Operation::Release,
        Op::Inspect(_) => Operation::Inspect,
        Op::ForceRelease(_) => Operation::ForceRelease,
        Op::Resume { .. } => Operation::Resume,
        Op::Resize { .. } => Operation::Write,
        Op::Value(value) => match value.action {
            ValueAction::Read => Operation::Read,
            ValueAction::Remove { .. } => Operation::Delete,
            _ => Operation::Write,
        },
        Op::Fenced(_, FencedAction::Get) => Operation::Read,
        Op::Fenced(_, FencedAction::Set(_)) => Operation::Write,
    };
    op.key().map(|key| (operation, key.clone())).into_iter().collect()
}

impl Outcome {
    fn new(operation: Operation, reply: &Result<Response, BackendError>) -> Self {
        match reply {
            Err(error) => Self::Failed(error.kind()),
            Ok(Response::Granted | Response::AlreadyHeld | Response::GrantedFenced { .. }) => {
                Self::Granted
            }
            Ok(Response::Busy | Response::Queued { .. } | Response::NotQueued) => Self::Busy,
            Ok(Response::KeyMissing) => Self::Missing,
            Ok(Response::HeldByOther) => Self::HeldByOther,
            Ok(Response::StaleFence(_)) => Self::Conflict,
            Ok(Response::Values { loss: Some(_), .. }) => Self::HeldByOther,
            Ok(Response::Current(_) | Response::Values { .. }) if operation != Operation::Read => {
                Self::Conflict
            }
            Ok(_) => Self::Done,
        }
    }
}

/// The commands that a server received, in order.
#[derive(Debug, Default)]
pub(super) struct History(Vec<Entry>);

impl History {
    /// Adds `commands`, which were sent together. The client received `reply` instead of the result if there is one.
    pub(super) fn record(
        &mut self,
        at: Duration,
        machine: &str,
        commands: &[Command],
        executed: Option<&Result<Response, BackendError>>,
        reply: Option<&Result<Response, BackendError>>,
    ) {
        let Some(reply) = reply.or(executed) else { return };
        for Command { operation, key, index } in commands {
            let part = match reply {
                Ok(Response::Batch(replies)) => replies.get(*index).unwrap_or(reply),
                reply => reply,
            };
            let (machine, outcome) = (machine.to_owned(), Outcome::new(*operation, part));
            self.0.push(Entry { at, machine, operation: *operation, key: key.clone(), outcome });
        }
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.0
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Granted => f.write_str("granted"),
            Self::Busy => f.write_str("busy"),
            Self::Done => f.write_str("done"),
            Self::Missing => f.write_str("missing"),
            Self::HeldByOther => f.write_str("held by another"),
            Self::Conflict => f.write_str("conflict"),
            Self::Failed(kind) => write!(f, "failed: {kind:?}"),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, machine, operation, key, outcome } = self;
        let operation = format!("{operation:?}").to_lowercase();
        write!(f, "{at:?}  {machine}  {operation}  {key}  {outcome}")
    }
}
