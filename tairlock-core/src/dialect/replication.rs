//! The replicas of a primary, as `INFO replication` and `CLUSTER NODES` list them.

/// Returns whether a replica that its primary lists with `offset` receives or loads its copy.
///
/// Its state is `online` as soon as the copy is sent. A primary that has never been written to
/// lists all replicas like that, so the answer holds only after a write.
fn is_loading(offset: &[u8]) -> bool {
    offset == b"0"
}

/// A replica's line of `INFO replication`.
pub(super) struct ListedReplica {
    pub(super) address: String,
    pub(super) is_online: bool,
    pub(super) offset: u64,
    /// See [`is_loading`].
    pub(super) is_loading: bool,
    /// The seconds since its last sign of life.
    pub(super) lag: Option<u64>,
    /// Whether this is the connection that carries the copy in Valkey's dual-channel replication.
    is_rdb_channel: bool,
}

impl ListedReplica {
    /// Returns whether it only fetches a copy, as `redis-cli --rdb` does. Nobody can promote it without a port. A tool that
    /// acknowledges writes is no backup, because `WAIT` counts it in place of a replica.
    pub(super) fn is_backup(&self) -> bool {
        self.address.ends_with(":0") && self.is_loading
    }

    /// Returns whether this is the second line of a replica, whose main channel is among `all`.
    pub(super) fn is_second_channel(&self, all: &[Self]) -> bool {
        self.is_rdb_channel && all.iter().any(|it| !it.is_rdb_channel && it.address == self.address)
    }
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
            offset: part("offset=").and_then(|it| it.parse().ok()).unwrap_or_default(),
            is_loading: part("offset=").is_some_and(|it| is_loading(it.as_bytes())),
            lag: part("lag=").and_then(|lag| lag.parse().ok()),
            is_rdb_channel: part("type=") == Some("rdb-channel"),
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

/// Returns the number of replicas below which the shard of `primary` is degraded. A single copy always is.
///
/// It is for warnings only. After a failover, the dead primary belongs to no shard, and its own would
/// look complete. So such a node counts as missing from every shard.
pub(super) fn expected_replicas(nodes: &[Node<'_>], primary: &Node<'_>) -> u32 {
    let has_shard = |node: &Node<'_>| {
        node.has_slots || nodes.iter().any(|it| it.id == node.primary && it.has_slots)
    };
    let counts = |it: &&Node<'_>| it.primary == primary.id || it.has_flag("fail") && !has_shard(it);
    u32::try_from(nodes.iter().filter(counts).count()).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_has_no_port_and_acknowledges_nothing() {
        for (port, offset, is_backup) in [(0, 0, true), (0, 7, false), (6380, 0, false)] {
            let info = format!("slave0:ip=h,port={port},state=online,offset={offset},lag=0");
            assert_eq!(listed_replicas(&info).next().unwrap().is_backup(), is_backup, "{info}");
        }
    }

    #[test]
    fn shard_expects_its_own_replicas_and_dead_nodes_without_a_shard() {
        for (others, expected) in [
            (&[][..], 1),
            (&["slave a", "slave b", "slave,fail b", "master -"], 1),
            (&["slave a", "slave,fail a"], 2),
            (&["slave a", "master,fail -"], 2),
            (&["slave a", "slave,fail former"], 2),
        ] {
            let primaries = [
                "a h:1 myself,master - 0 0 1 connected 0",
                "b h:2 master,fail - 0 0 2 connected 1",
            ];
            let lines: Vec<_> =
                others.iter().map(|it| format!("c h:3 {it} 0 0 1 connected")).collect();
            let lines = primaries.into_iter().chain(lines.iter().map(String::as_str));
            let nodes: Vec<_> = lines.filter_map(Node::parse).collect();
            assert_eq!(expected_replicas(&nodes, &nodes[0]), expected, "{others:?}");
        }
    }
}
