//! The questions to a cluster about the replicas of a primary, and the parsing of its replies.

use super::{
    Batch, Command, Reply,
    replication::{Node, expected_replicas, listed_replicas},
    server_id::field_of,
};
use crate::{error::shortfall::Shortfall, proto::ClusterView};

/// Returns the commands that ask for the cluster view.
#[must_use]
pub fn query_cluster_view() -> Batch {
    vec![Command::new("INFO").arg("replication"), Command::new("CLUSTER").arg("NODES")]
}

/// Parses the replies to [`query_cluster_view`].
#[must_use]
pub fn parse_cluster_view(replies: &[Reply]) -> ClusterView {
    of_cluster(replies).unwrap_or(ClusterView::Unknown(Shortfall::HiddenCluster))
}

/// Parses the replies to [`query_cluster_view`]. Returns the number of replicas below which the
/// shard is reported as degraded. No write waits by that number.
#[must_use]
pub fn parse_expected_replicas(replies: &[Reply]) -> Option<u32> {
    let [_, nodes] = replies else { return None };
    let nodes: Vec<_> = text(nodes)?.lines().filter_map(Node::parse).collect();
    Some(expected_replicas(&nodes, nodes.iter().find(|it| it.has_flag("myself"))?))
}

fn of_cluster(replies: &[Reply]) -> Option<ClusterView> {
    let [replication, nodes] = replies else { return None };
    let nodes = text(nodes)?.lines().map(Node::parse).collect::<Option<Vec<_>>>()?;
    // A primary that has just been replaced has no replicas, and so would need no acknowledgement.
    let myself = nodes.iter().find(|it| it.has_flag("myself") && it.has_slots)?;
    // A lone primary is its own majority, and flags the replica that a provider then promotes.
    if nodes.iter().filter(|it| it.has_slots).count() < 2 {
        return Some(ClusterView::Unknown(Shortfall::SingleShard));
    }
    // Otherwise: a provider lists only its primaries, no write needs an acknowledgement, and a
    // failover promotes a replica that lacks them.
    let info = text(replication)?;
    let may_have_replicas = field_of(info, "master_replid").is_none()
        || listed_replicas(info).any(|it| !it.is_backup());
    if may_have_replicas && nodes.iter().all(|it| it.primary == "-") {
        return Some(ClusterView::Unknown(Shortfall::HiddenReplication));
    }
    // One that has fallen silent may have finished behind a partition, and be promoted there.
    let loading: Vec<_> = listed_replicas(info)
        .filter(|it| it.is_loading && matches!(it.lag, Some(0..=2)))
        .map(|it| it.address)
        .collect();
    let replicas = nodes.iter().filter(|it| it.primary == myself.id && !it.has_flag("fail"));
    let alive = replicas.filter(|it| !loading.iter().any(|address| address == it.address));
    Some(ClusterView::Alive(alive.count().try_into().ok()?))
}

fn text(reply: &Reply) -> Option<&str> {
    let Reply::Bytes(bytes) = reply else { return None };
    str::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MYSELF: &str = "a h:1@11 myself,master - 0 0 1 connected 0-99";
    const OTHER: &str = "b h:2@12 master - 0 0 2 connected 100\nd h:4@14 slave b 0 0 2 connected";

    fn cluster_view(replication: &str, nodes: &[&str]) -> ClusterView {
        let replies = [replication, &nodes.join("\n")].map(|it| Reply::Bytes(it.into()));
        parse_cluster_view(&replies)
    }

    #[test]
    fn replica_counts_unless_it_has_failed_or_loads() {
        for (flags, replication, alive) in [
            ("slave", "", 1),
            ("slave,fail?", "", 1),
            ("slave,nofailover", "", 1),
            ("slave,fail", "", 0),
            ("slave", "slave0:ip=h,port=3,state=online,offset=7,lag=0\r\n", 1),
            ("slave", "slave0:ip=h,port=3,state=online,offset=0,lag=1\r\n", 0),
            ("slave", "slave0:ip=h,port=3,state=online,offset=0,lag=3\r\n", 1),
            ("slave", "slave0:ip=backup,port=3,state=send_bulk,offset=0,lag=0\r\n", 1),
        ] {
            let replica = format!("c h:3@13,name {flags} a 0 0 1 connected");
            assert_eq!(
                cluster_view(replication, &[MYSELF, OTHER, &replica]),
                ClusterView::Alive(alive)
            );
        }
    }

    #[test]
    fn cluster_that_lists_no_replica_is_a_failure_detector_only_if_it_has_none() {
        let hidden = ClusterView::Unknown(Shortfall::HiddenReplication);
        for (replication, expected) in [
            ("", hidden.clone()),
            ("role:master", hidden.clone()),
            ("master_replid:1\nslave0:ip=h,port=3,state=online,offset=7,lag=0", hidden.clone()),
            (
                "master_replid:1\nslave0:ip=h,port=0,state=online,offset=0,lag=0",
                ClusterView::Alive(0),
            ),
            ("master_replid:1", ClusterView::Alive(0)),
        ] {
            let primaries = [MYSELF, OTHER.lines().next().unwrap()];
            assert_eq!(cluster_view(replication, &primaries), expected, "{replication}");
        }
    }

    #[test]
    fn replaced_or_lone_primary_has_no_cluster_view() {
        for myself in [
            "a h:1@11 myself,slave b 0 0 1 connected",
            "a h:1@11 myself,master - 0 0 1 connected",
            "a h:1@11 myself,master",
        ] {
            assert_eq!(
                cluster_view("", &[myself, OTHER]),
                ClusterView::Unknown(Shortfall::HiddenCluster)
            );
        }
        assert_eq!(cluster_view("", &[MYSELF]), ClusterView::Unknown(Shortfall::SingleShard));
    }
}
