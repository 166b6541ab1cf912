//! The identity of a server, by which a quorum detects one that was given twice, and a client one that was replaced.

use super::{Batch, Command, Reply};
use crate::{BackendError, BackendErrorKind};

/// Returns the command that queries the server's identity.
#[must_use]
pub fn server_info() -> Batch {
    vec![Command::new("INFO").arg("server")]
}

/// Parses the `run_id`, which does not change until the server restarts; `None` if the reply has none.
///
/// # Errors
/// [`BackendErrorKind::Config`] if the server is a node of a cluster, because a quorum needs independent servers.
pub fn parse_run_id(reply: Option<&Reply>) -> Result<Option<Box<str>>, BackendError> {
    let Some(Reply::Bytes(text)) = reply else { return Ok(None) };
    let text = String::from_utf8_lossy(text);
    let field = |name| field_of(&text, name);
    if field("redis_mode") == Some("cluster") || field("server_mode") == Some("cluster") {
        let text =
            "it is a node of a cluster; a quorum is of servers that know nothing of each other";
        return Err(BackendError::new(BackendErrorKind::Config, text));
    }
    Ok(field("run_id").map(Into::into))
}

/// Returns the value of `name` in a reply to `INFO`.
pub(super) fn field_of<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// The place of a primary in the history of replication.
#[derive(Clone, Debug)]
pub struct PrimaryId {
    /// Its replication ID, and that of the primary which it followed before its promotion.
    term: Box<str>,
    former_term: Box<str>,
}

impl PrimaryId {
    /// Returns the command that asks for it.
    #[must_use]
    pub fn query() -> Batch {
        vec![Command::new("INFO").arg("replication")]
    }

    /// Parses the replies to [`query`](Self::query); `None` unless the server is a primary.
    #[must_use]
    pub fn parse(replies: &[Reply]) -> Option<Self> {
        let [Reply::Bytes(info)] = replies else { return None };
        let info = String::from_utf8_lossy(info);
        field_of(&info, "role").filter(|&role| role == "master")?;
        let id = |name| field_of(&info, name).map(Box::from);
        Some(Self { term: id("master_replid")?, former_term: id("master_replid2")? })
    }

    /// Returns whether this was a replica of `own` until its promotion.
    ///
    /// If any other primary counted, an endpoint that alternates would move a client back to the
    /// replaced one, or to a server that has restarted empty.
    #[must_use]
    pub fn has_replaced(&self, own: &Self) -> bool {
        self.former_term == own.term
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
