//! The parts of error messages that depend on the operation, and the operation's name.

use std::fmt;

use super::Operation;
use crate::{Key, LossReason, value::ValueAction};

/// Formats the expected and the found version, for example "has version 9 instead of 7".
pub(super) struct VersionMismatch(pub(super) Option<u64>, pub(super) Option<u64>);

impl fmt::Display for VersionMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0, self.1) {
            (Some(expected), Some(found)) if expected == found => {
                write!(f, "has version {found}, which a failover may have issued twice")
            }
            (Some(expected), Some(found)) => {
                write!(f, "has version {found} instead of {expected}")
            }
            (Some(expected), None) => write!(f, "is gone instead of having version {expected}"),
            (None, Some(found)) => write!(f, "exists already, with version {found}"),
            (None, None) => write!(f, "changed meanwhile"),
        }
    }
}

/// Formats the remedy for a lock that was not free; the argument is whether its key never expires.
pub(super) struct TimedOutRemedy(pub(super) bool);

impl fmt::Display for TimedOutRemedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 {
            ", and its key never expires; the key may be your application's data, which `force_release` would delete: \
             if so, give the lock another name; if it is a lock whose holder is gone, remove it with `force_release`"
        } else {
            "; pass a longer `wait` or try again later, unless the caller still has a guard of this lock and waits for itself"
        })
    }
}

/// Formats the value's key, for example "value `k`"; "a value" without a key.
pub(super) struct ValueName<'a>(pub(super) Option<&'a Key>);

impl fmt::Display for ValueName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(key) => write!(f, "value {key:?}"),
            None => f.write_str("a value"),
        }
    }
}

/// Formats the failed operation, for example "cannot acquire lock `k`"; without a key, "cannot acquire".
pub(super) struct OperationContext<'a>(pub(super) Operation, pub(super) Option<&'a Key>);

impl fmt::Display for OperationContext<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, noun) = match self.0 {
            Operation::Connect => ("connect", "lock"),
            Operation::Acquire => ("acquire", "lock"),
            Operation::Renew => ("renew", "lock"),
            Operation::Release => ("release", "lock"),
            Operation::Read => ("read", "value"),
            Operation::Write => ("write", "value"),
            Operation::Delete => ("remove", "value"),
            Operation::Inspect => ("inspect", "lock"),
            Operation::Diagnose => ("examine", "server"),
            Operation::ForceRelease => ("force the release of", "lock"),
            Operation::Resume => ("resume", "lock"),
        };
        match self.1 {
            Some(key) => write!(f, "cannot {verb} {noun} {key:?}"),
            None => write!(f, "cannot {verb}"),
        }
    }
}

/// Formats the remedy for a lost lease, if its holder has one.
pub(super) struct LossRemedy(pub(super) LossReason);

impl fmt::Display for LossRemedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            LossReason::Closed => {
                f.write_str("; call `shutdown` with a grace period that covers the work")
            }
            LossReason::Expired => f.write_str(
                "; renew it (`renew`), or set a `ttl` that outlasts pauses of the process",
            ),
            LossReason::Unreachable => f.write_str(
                "; set a `ttl` that outlasts an outage, and look for refused renewals in the log",
            ),
            LossReason::MaxHold => f.write_str("; finish sooner, or raise `max_hold`"),
            LossReason::LoginRejected => {
                f.write_str("; provide the current password by `credentials`")
            }
            LossReason::HeldByOther | LossReason::KeyMissing => Ok(()),
        }
    }
}

impl Operation {
    pub(crate) const fn of(action: &ValueAction) -> Self {
        match action {
            ValueAction::Read => Self::Read,
            ValueAction::Swap { .. }
            | ValueAction::Create { .. }
            | ValueAction::Overwrite { .. } => Self::Write,
            ValueAction::Remove { .. } => Self::Delete,
        }
    }
}
