//! [`Peer`]: what answers on a confirming connection, and whether a confirmation comes from the server that has the writes.

use crate::{
    BackendError, BackendErrorKind,
    dialect::{Reply, ServerId},
};

/// What `INFO` has shown on a connection, before its writes began to wait for replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Peer {
    /// Nobody has asked, or the reply was an error that may pass.
    #[default]
    Unknown,
    /// One server. Only a proxy can exchange it for another.
    Server(ServerId),
    /// A proxy that composes its own reply, or a server that names no process or replication ID, as
    /// Kvrocks does. A switch to another server would go unnoticed.
    Unnamed,
    /// A proxy that passes on the reply of any shard, or closes the connection.
    Proxy,
    /// The server lacks the command, or the user may not run it.
    Hidden,
}

impl Peer {
    /// Judges the replies to [`ServerId::query_repeatedly`].
    pub(super) fn of(replies: &[Reply]) -> Self {
        let mut others = replies.iter().skip(1).filter_map(|it| ServerId::parse(Some(it)).ok()?);
        match ServerId::parse(replies.first()) {
            Ok(Some(id)) if others.any(|it| it.is_other_than(&id)) => Self::Proxy,
            Ok(Some(id)) if id.is_complete() => Self::Server(id),
            Ok(Some(_)) => Self::Unnamed,
            Ok(None) => Self::Hidden,
            Err(_) => Self::Unknown,
        }
    }

    /// Returns whether it is a node of a cluster, if it has told.
    pub(super) const fn is_node(&self) -> Option<bool> {
        if let Self::Server(id) = self { Some(id.is_node()) } else { None }
    }

    /// Returns whether both are known to be the same process.
    pub(super) fn is_same_server(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Server(one), Self::Server(other)) if !one.is_other_than(other))
    }

    /// Checks that this is still the peer. `reply` is that to a [`ServerId::query_process`] behind a confirmation.
    pub(super) fn check(&self, reply: Option<&Reply>) -> Result<(), BackendError> {
        let cause = match (self, ServerId::parse(reply)) {
            (Self::Hidden, _) | (Self::Server(_), Ok(None)) => return Ok(()),
            (Self::Server(first), Ok(Some(id))) if !id.is_other_than(first) => return Ok(()),
            (Self::Server(_), Ok(Some(_))) => {
                "a proxy has led the connection to another server".to_owned()
            }
            (Self::Server(_), Err(error)) => format!("the server did not identify itself: {error}"),
            (Self::Unknown | Self::Unnamed | Self::Proxy, _) => {
                "the server did not identify itself".to_owned()
            }
        };
        let text = format!("the replicas that have acknowledged may lack the write: {cause}");
        Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(run: &str, term: &str) -> Reply {
        Reply::Bytes(format!("run_id:{run}\r\nmaster_replid:{term}\r\n").into())
    }

    fn error(code: &str, text: &str) -> Reply {
        Reply::Error(BackendError::from_server(code, text))
    }

    #[test]
    fn only_a_denial_hides_the_server() {
        for (reply, peer) in [
            (error("NOPERM", "no permissions"), Peer::Hidden),
            (error("ERR", "unknown command 'INFO'"), Peer::Hidden),
            (error("BUSY", "a script runs"), Peer::Unknown),
            (error("ERR", "purple teapot"), Peer::Unknown),
        ] {
            let checked = Peer::of(&[info("a", "1")]).check(Some(&reply));
            assert_eq!(checked.is_ok(), peer == Peer::Hidden, "{reply:?}");
            assert_eq!(peer.check(None).is_ok(), peer == Peer::Hidden);
            assert_eq!(Peer::of(&[reply]), peer);
        }
    }

    #[test]
    fn composed_or_varying_identity_names_no_server() {
        assert_eq!(Peer::of(&[Reply::Bytes("run_id:a\r\n".into())]), Peer::Unnamed);
        assert_eq!(Peer::of(&[Reply::Array(Vec::new())]), Peer::Unnamed);
        assert_eq!(Peer::of(&[info("a", "1"), info("a", "1"), info("b", "2")]), Peer::Proxy);
        assert!(Peer::Proxy.check(None).is_err() && Peer::Unnamed.check(None).is_err());
    }

    #[test]
    fn only_another_process_voids_a_confirmation() {
        let peer = Peer::of(&[info("a", "1"), error("BUSY", "a script runs"), info("a", "1")]);
        assert_eq!(peer.check(Some(&info("a", "2"))), Ok(()), "its first replica has arrived");
        let void = peer.check(Some(&info("b", "1"))).unwrap_err();
        assert!(void.is_ambiguous() && void.to_string().contains("another server"), "{void}");
    }
}
