//! [`OpParams`]: the key and the arguments of an operation on one key.

use crate::{
    Confirm, Key, Token, Ttl,
    op::{Claim, QueueEntry},
    value::{FencedAction, Transaction, ValueAction},
};

/// The key and the arguments of an operation on one key.
#[derive(Clone, Debug)]
pub struct OpParams {
    /// The key of the lock or value.
    pub key: Key,
    /// The operation's arguments.
    pub args: OpArgs,
}

/// The arguments of an operation, by its kind.
#[derive(Clone, Debug)]
pub enum OpArgs {
    /// No arguments: an inspection, a force release or a TTL query.
    None,
    /// A release: the token that the key must hold.
    Token(Token),
    /// An acquire or a renewal: the token and the TTL.
    Lease(Token, Ttl),
    /// A place in the queue.
    Enter(QueueEntry),
    /// A departure from the queue: the token, and the rest of `min_hold`.
    Leave(Token, Option<Ttl>),
    /// A resumption: the token of the detached lease, the new token, and the TTL.
    Resume(Token, Token, Ttl),
    /// An action on a versioned value.
    Value(ValueAction),
    /// A read or a commit of several versioned values.
    Transaction(Transaction),
    /// An action on a fenced value.
    Fenced(FencedAction),
    /// A wait for replicas.
    Confirm(Confirm),
    /// The new number of permits.
    Permits(u32),
    /// A claim of a slice of time.
    Claim(Claim),
}

/// The panic message of the accessors. Each encoding serves one kind of operation and reads its arguments only.
const OTHER_KIND: &str = "an encoding reads the arguments of its own kind of operation";

impl OpParams {
    pub(super) fn token(&self) -> &Token {
        match &self.args {
            OpArgs::Token(token) | OpArgs::Lease(token, _) => token,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn ttl(&self) -> Ttl {
        match self.args {
            OpArgs::Lease(_, ttl) => ttl,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn entry(&self) -> &QueueEntry {
        match &self.args {
            OpArgs::Enter(entry) => entry,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn leave(&self) -> (&Token, Option<Ttl>) {
        match &self.args {
            OpArgs::Leave(token, retain) => (token, *retain),
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn resume(&self) -> (&Token, &Token, Ttl) {
        match &self.args {
            OpArgs::Resume(detached, token, ttl) => (detached, token, *ttl),
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn action(&self) -> &ValueAction {
        match &self.args {
            OpArgs::Value(action) => action,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn transaction(&self) -> &Transaction {
        match &self.args {
            OpArgs::Transaction(transaction) => transaction,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn fenced(&self) -> &FencedAction {
        match &self.args {
            OpArgs::Fenced(action) => action,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn permits(&self) -> u32 {
        match self.args {
            OpArgs::Permits(permits) => permits,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn claim(&self) -> Claim {
        match self.args {
            OpArgs::Claim(claim) => claim,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }

    pub(super) fn confirm(&self) -> Confirm {
        match self.args {
            OpArgs::Confirm(confirm) => confirm,
            _ => unreachable!("{OTHER_KIND}"),
        }
    }
}
