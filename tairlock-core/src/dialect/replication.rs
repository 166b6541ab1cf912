//! The replicas of a primary, as `INFO replication` and `CLUSTER NODES` list them.

/// Returns whether a replica that its primary lists with `offset` receives or loads its copy.
///
/// Its state is `online` as soon as the copy is sent. A primary that has never been written to
/// lists all replicas like that, so the answer holds only after a write.
pub(super) fn is_loading(offset: &[u8]) -> bool {
    offset == b"0"
}

/// A replica's line of `INFO replication`.
pub(super) struct ListedReplica {
    pub(super) address: String,
    pub(super) is_online: bool,
    /// See [`is_loading`].
    pub(super) is_loading: bool,
    /// The seconds since its last sign of life.
    pub(super) lag: Option<u64>,
}

/// Returns the replicas in a reply to `INFO`.
pub(super) fn listed_replicas(info: &str) -> impl Iterator<Item = ListedReplica> {
    info.lines().filter_map(|line| {
        let (number, parts) = line.strip_prefix("slave")?.split_once(':')?;
        number.parse::<u32>().ok()?;
        let part = |name| parts.trim().split(',').find_map(|part| part.strip_prefix(name));
        Some(ListedReplica {
            address: format!("{}:{}", part("ip=").unwrap_or("?"), part("port=").unwrap_or("?")),
            is_online: part("state=") == Some("online"),
            is_loading: part("offset=").is_some_and(|it| is_loading(it.as_bytes())),
            lag: part("lag=").and_then(|lag| lag.parse().ok()),
        })
    })
}

/// A line of `CLUSTER NODES`.
pub(super) struct Node<'a> {
    pub(super) id: &'a str,
    pub(super) address: &'a str,
    flags: &'a str,
    /// The ID of its primary.
    pub(super) primary: &'a str,
    pub(super) has_slots: bool,
}

impl<'a> Node<'a> {
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [id, address, flags, primary, _, _, _, _, ref slots @ ..] = fields[..] else {
            return None;
        };
        // A slot in brackets is only on its way.
        let has_slots = primary == "-" && slots.iter().any(|it| !it.starts_with('['));
        Some(Self { id, address: address.split('@').next()?, flags, primary, has_slots })
    }

    pub(super) fn has_flag(&self, flag: &str) -> bool {
        self.flags.split(',').any(|it| it == flag)
    }
}
