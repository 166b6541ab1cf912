//! The interpretation of replies to probes.

use super::{Command, Reply, Support};
use crate::BackendErrorKind;

/// Interprets an integer as support, and any other reply as [`unsupported_only`] does.
pub(super) fn int_means_supported(reply: &Reply) -> Support {
    match reply {
        Reply::Int(_) => Support::Yes,
        other => unsupported_only(other),
    }
}

/// Interprets an error as lack of support only if the server does not know the command or its options.
pub(super) fn unsupported_only(reply: &Reply) -> Support {
    match reply {
        Reply::Error(error) if error.kind() == BackendErrorKind::Unsupported => Support::No,
        _ => Support::Unknown,
    }
}

/// Returns the command that tells a server from a proxy, which has no ID for a connection.
#[must_use]
pub fn query_client_id() -> Command {
    Command::new("CLIENT").arg("ID")
}

/// Returns whether `reply` is an error that may pass: a server in a switchover sends it, and so may a proxy.
pub(super) const fn is_inconclusive(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(error) if !error.is_denied())
}
