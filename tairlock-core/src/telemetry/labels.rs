//! The label values of spans and metrics: a few constants, none of which is a key.

use crate::{BackendErrorKind, Error, LossReason, ReleaseOutcome};

/// The name of a lock or value without one.
pub(super) const UNNAMED: &str = "unnamed";

pub(super) const GRANTED: &str = "granted";
/// A call inside of a body that holds the lock shares its lease.
pub(super) const SHARED: &str = "shared";
/// The call was dropped before its result.
pub(super) const CANCELLED: &str = "cancelled";
/// No server or network error was involved.
pub(super) const NO_FAULT: &str = "none";

pub(super) const RELEASED: &str = "released";
/// An update whose write was committed.
pub(super) const COMMITTED: &str = "committed";
pub(super) const LOST: &str = "lost";
/// The server rejects the release, and will reject a retry too.
pub(super) const REFUSED: &str = "refused";

pub(super) const CONFIRMED: &str = "confirmed";
pub(super) const UNCONFIRMED: &str = "unconfirmed";

/// Returns the label of the reason why a lock was not acquired.
pub(super) const fn refusal(error: &Error) -> &'static str {
    match error {
        Error::Busy { .. } => "busy",
        Error::TimedOut { .. } => "timed_out",
        Error::WouldDeadlock { .. } => "would_deadlock",
        Error::Backend { .. } => "backend",
        Error::NoQuorum { .. } => "no_quorum",
        Error::NotReplicated { .. } => "not_replicated",
        Error::OtherKind { .. } => "other_kind",
        Error::Config(_) => "config",
        Error::NoDefaultClient => "no_client",
        Error::Closed => "closed",
        _ => "other",
    }
}

/// Returns the label of the backend error's kind.
pub(super) const fn error(error: &Error) -> &'static str {
    let Some(error) = error.backend_error() else { return NO_FAULT };
    match error.kind() {
        BackendErrorKind::Unreachable => "unreachable",
        BackendErrorKind::Timeout => "no_reply",
        BackendErrorKind::Auth => "auth",
        BackendErrorKind::Permission => "permission",
        BackendErrorKind::ReadOnly => "read_only",
        BackendErrorKind::NotReady => "not_ready",
        BackendErrorKind::OutOfMemory => "out_of_memory",
        BackendErrorKind::WrongType => "wrong_type",
        BackendErrorKind::Cluster => "cluster",
        BackendErrorKind::NoQuorum => "no_quorum",
        BackendErrorKind::Unsupported => "unsupported",
        BackendErrorKind::Config => "config",
        BackendErrorKind::UnexpectedReply => "protocol",
        BackendErrorKind::Server => "server",
    }
}

pub(super) const fn loss(reason: LossReason) -> &'static str {
    match reason {
        LossReason::Expired => "expired",
        LossReason::HeldByOther => "taken",
        LossReason::KeyMissing => "vanished",
        LossReason::Unreachable => "unreachable",
        LossReason::MaxHold => "max_hold",
        LossReason::LoginRejected => "login_rejected",
        LossReason::Closed => "closed",
    }
}

/// Returns the label of a release's outcome; `None` is a release that the server rejected.
pub(super) const fn release(release: Option<ReleaseOutcome>) -> &'static str {
    match release {
        Some(ReleaseOutcome::Released) => RELEASED,
        Some(ReleaseOutcome::Retained { .. }) => "retained",
        Some(ReleaseOutcome::Expired) => "expired",
        Some(ReleaseOutcome::HeldByOther) => "taken",
        Some(ReleaseOutcome::StillHeld) => "kept",
        Some(ReleaseOutcome::Unknown) => "unknown",
        None => REFUSED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BackendError, Key, LockKind};

    #[test]
    fn rare_refusals_have_labels_of_their_own() {
        let key = || Key::new("k").unwrap();
        let error = BackendError::new(BackendErrorKind::NoQuorum, "1 of 3");
        let (wanted, found) = (LockKind::Exclusive, LockKind::ReadWrite);
        let errors = [
            Error::NoQuorum { key: key(), error },
            Error::OtherKind { key: key(), wanted, found },
            Error::NoDefaultClient,
            Error::NotReplicated {
                key: key(),
                acked: 0,
                required: 1,
                cause: crate::Shortfall::Replicas,
            },
        ];
        assert_eq!(
            errors.each_ref().map(refusal),
            ["no_quorum", "other_kind", "no_client", "not_replicated"]
        );
    }
}
