//! `PTTL` and `CLIENT TRACKING`: a TTL query on a tracking connection also subscribes to the key's invalidation.

use std::time::Duration;

use super::{Batch, Command, Decoded, Encoding, OpParams, Reply, subscribe};
use crate::{
    BackendError, BackendErrorKind,
    op::{PubSubChannel, Response},
};

/// `PTTL k`: valid for every type of key. On a tracking connection, the server then tracks the key.
#[derive(Debug)]
pub(super) struct Pttl;

impl Encoding for Pttl {
    fn name(&self) -> &'static str {
        "PTTL"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("PTTL").arg(&params.key)
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Int(-2) => Decoded::Response(Response::KeyMissing),
            Reply::Int(-1) => Decoded::Response(Response::Ttl(None)),
            Reply::Int(ms) if ms >= 0 => {
                let left = Duration::from_millis(ms.unsigned_abs());
                Decoded::Response(Response::Ttl(Some(left)))
            }
            other => Decoded::unexpected(other),
        }
    }
}

/// Returns the command that makes a connection a tracking connection.
///
/// The server pushes an invalidation for each key that was queried on it. RESP3 pushes it on the same connection.
/// RESP2 sends it to the connection whose id is `elsewhere`. The connection also subscribes to the client's `channel`.
#[must_use]
pub fn enable_tracking(elsewhere: Option<u64>, channel: Option<&PubSubChannel>) -> Batch {
    let command = Command::new("CLIENT").arg("TRACKING").arg("ON");
    let command = match elsewhere {
        Some(id) => command.arg("REDIRECT").arg(id),
        None => command,
    };
    std::iter::once(command).chain(channel.map(subscribe)).collect()
}

/// Returns the commands that make a RESP2 connection the receiver of invalidations.
///
/// The commands query the connection's id, for [`enable_tracking`], subscribe to the invalidation channel, and then to the
/// client's `channel`. The user may lack the permission for the latter.
#[must_use]
pub fn subscribe_invalidations(channel: Option<&PubSubChannel>) -> Batch {
    let invalidations = Command::new("SUBSCRIBE").arg("__redis__:invalidate");
    [Command::new("CLIENT").arg("ID"), invalidations]
        .into_iter()
        .chain(channel.map(subscribe))
        .collect()
}

/// Returns whether the reply to [`subscribe`] confirms the subscription. The user may lack the permission for the channel.
#[must_use]
pub const fn is_subscribed(reply: Option<&Reply>) -> bool {
    matches!(reply, Some(Reply::Array(_)))
}

/// Checks the reply to a command that changes a subscription.
///
/// # Errors
/// The server's error, for example [`BackendErrorKind::Permission`].
pub fn check_subscribed(reply: Option<&Reply>) -> Result<(), BackendError> {
    match reply {
        Some(Reply::Error(error)) => Err(error.clone()),
        _ => Ok(()),
    }
}

/// Checks the reply to [`enable_tracking`].
///
/// # Errors
/// [`BackendErrorKind::Unsupported`] if the server cannot track keys. Otherwise the server's error, for example
/// [`BackendErrorKind::Permission`].
pub fn check_tracking(reply: Option<&Reply>) -> Result<(), BackendError> {
    match reply {
        Some(Reply::Ok) => Ok(()),
        Some(Reply::Error(error)) => Err(error.clone()),
        _ => {
            Err(BackendError::new(BackendErrorKind::Unsupported, "the server does not track keys"))
        }
    }
}
