//! The identity of a server, by which a quorum detects one that was given twice, and a client one that was replaced.

use super::{Batch, Command, Reply};
use crate::{BackendError, BackendErrorKind};

/// Parses the `run_id`, which does not change until the server restarts; `None` if the reply has none.
///
/// # Errors
/// [`BackendErrorKind::Config`] if the server is a node of a cluster, because a quorum needs independent servers.
pub fn parse_run_id(reply: Option<&Reply>) -> Result<Option<Box<str>>, BackendError> {
    let Ok(Some(id)) = ServerId::parse(reply) else { return Ok(None) };
    if id.is_node {
        let text = "it is a node of a cluster";
        let hint = "a quorum is of servers that know nothing of each other";
        return Err(BackendError::new(BackendErrorKind::Config, text).with_hint(hint));
    }
    Ok(id.run)
}

/// Returns the value of `name` in a reply to `INFO`.
pub(super) fn field_of<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Returns whether `info` is that of a primary which tells nothing of its replication, as on
/// Alibaba Cloud and Azure.
fn hides_replication(info: &str) -> bool {
    let tells = |name| field_of(info, name).is_some();
    field_of(info, "role") == Some("master")
        && !["connected_slaves", "slave0", "master_replid"].into_iter().any(tells)
}

/// The number of replies from which a connection tells a server from a proxy that asks any of its shards. With two shards and a
/// random choice, one connection in 128 is mistaken, until its first false alarm closes it.
const SAMPLES: usize = 8;

/// A server's process and its place in the history of replication, as far as one reply to `INFO` shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerId {
    run: Option<Box<str>>,
    /// Its replication ID, which also changes when its first replica arrives.
    term: Option<Box<str>>,
    /// That of the primary which it has followed, if it is a promoted primary.
    former_term: Option<Box<str>>,
    is_primary: bool,
    is_node: bool,
    hides_replication: bool,
}

impl ServerId {
    /// Returns the command whose reply serves [`is_other_than`](Self::is_other_than).
    #[must_use]
    pub fn query_process() -> Batch {
        vec![Command::new("INFO").arg("server")]
    }

    /// Returns the command whose reply serves [`has_replaced`](Self::has_replaced).
    #[must_use]
    pub fn query_term() -> Batch {
        vec![Command::new("INFO").arg("replication")]
    }

    /// Returns the commands that ask for the whole identity, and then several times for the process.
    #[must_use]
    pub fn query_repeatedly() -> Batch {
        let again = (1..SAMPLES).flat_map(|_| Self::query_process());
        std::iter::once(Command::new("INFO")).chain(again).collect()
    }

    /// Parses the reply to a query; `None` if the server lacks the command, or the user may not run it.
    ///
    /// # Errors
    /// Any other error reply, which says nothing about the server.
    pub fn parse(reply: Option<&Reply>) -> Result<Option<Self>, BackendError> {
        let info = match reply {
            Some(Reply::Bytes(info)) => String::from_utf8_lossy(info),
            Some(Reply::Error(error)) if error.is_denied() => return Ok(None),
            Some(Reply::Error(error)) => return Err(error.clone()),
            _ => return Ok(Some(Self::default())),
        };
        let field = |name| field_of(&info, name);
        let is_primary = field("role") == Some("master");
        let is_promotion = |id: &&str| is_primary && id.bytes().any(|digit| digit != b'0');
        Ok(Some(Self {
            run: field("run_id").map(Box::from),
            term: field("master_replid").map(Box::from),
            former_term: field("master_replid2").filter(is_promotion).map(Box::from),
            is_primary,
            is_node: [field("redis_mode"), field("server_mode")].contains(&Some("cluster")),
            hides_replication: hides_replication(&info),
        }))
    }

    /// Returns whether it names a process, and a replication ID if it tells of replicas. A reply
    /// that a proxy has composed lacks one of them.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.run.is_some() && (self.term.is_some() || self.hides_replication)
    }

    /// Returns whether it tells its replication ID.
    #[must_use]
    pub const fn has_term(&self) -> bool {
        self.term.is_some()
    }

    /// Returns whether it is a node of a cluster.
    #[must_use]
    pub const fn is_node(&self) -> bool {
        self.is_node
    }

    /// Returns whether it is a primary that tells its replication ID.
    #[must_use]
    pub const fn is_primary(&self) -> bool {
        self.is_primary && self.term.is_some()
    }

    /// Returns whether it is a primary that names a predecessor.
    #[must_use]
    pub const fn is_promoted(&self) -> bool {
        self.former_term.is_some()
    }

    /// Returns whether both have the same replication ID.
    #[must_use]
    pub fn has_term_of(&self, other: &Self) -> bool {
        self.term == other.term
    }

    /// Returns whether this is another process than `own`. That voids a confirmation, but moves no client.
    #[must_use]
    pub fn is_other_than(&self, own: &Self) -> bool {
        self.run != own.run
    }

    /// Returns whether this was a replica of `own` until its promotion. Only that moves a client.
    ///
    /// If any other primary counted, an endpoint that alternates would move a client back to the
    /// replaced one, or to a server that has restarted empty.
    #[must_use]
    pub fn has_replaced(&self, own: &Self) -> bool {
        self.is_promoted() && self.former_term == own.term
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_promoted_replica_has_replaced_a_server() {
        let id = |info: &str| {
            ServerId::parse(Some(&Reply::Bytes(info.replace(' ', "\r\n").into()))).unwrap().unwrap()
        };
        let own = id("run_id:a role:master master_replid:1 master_replid2:00");
        for (info, is_other, has_replaced) in [
            ("run_id:a role:master master_replid:2 master_replid2:00", false, false),
            ("run_id:b role:master master_replid:2 master_replid2:1", true, true),
            ("run_id:b role:slave master_replid:2 master_replid2:1", true, false),
            ("run_id:b role:master master_replid:2 master_replid2:00", true, false),
        ] {
            let found = (id(info).is_other_than(&own), id(info).has_replaced(&own));
            assert_eq!(found, (is_other, has_replaced), "{info}");
        }
        assert!(!own.has_replaced(&id("role:master")));
    }

    #[test]
    fn run_id_is_read_from_info() {
        let says = |text: &str| parse_run_id(Some(&Reply::Bytes(text.into())));
        let id = says("# Server\r\nredis_mode:standalone\r\nrun_id:4e\r\n").unwrap();
        assert_eq!(id.as_deref(), Some("4e"));
        assert_eq!(says("# Server\r\n").unwrap(), None);
        assert_eq!(says("redis_mode:cluster\r\n").unwrap_err().kind(), BackendErrorKind::Config);
        assert_eq!(parse_run_id(None).unwrap(), None);
    }
}
