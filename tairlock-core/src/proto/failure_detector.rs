//! [`FailureDetector`]: who can tell that a missing replica has not been promoted, and how many
//! acknowledgements a write then needs.

use crate::{Confirm, error::shortfall::Shortfall};

/// The source of the evidence on which a write counts without all replicas.
///
/// Without evidence: the only replica is promoted, the old primary has none left, and it confirms
/// payments on its own that the new primary executes again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureDetector {
    /// The sentinels, which [vouch](super::Vouching) for the primary.
    Sentinels,
    /// The other primaries of a cluster. A majority of them flags a node as failed, so a primary
    /// that is cut off cannot do that to the replica which is about to replace it.
    Cluster,
    /// Only time, which the timers of the remembered number measure.
    Period,
    /// There is none for this reason, and all replicas must acknowledge.
    Absent(Shortfall),
}

/// The answer of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterView {
    /// It has this number of replicas that are neither failed nor loading.
    Alive(u32),
    /// There is no answer, for this reason.
    Unknown(Shortfall),
}

impl FailureDetector {
    /// Chooses the failure detector of a server without sentinels. `is_node` is `None` if the server does
    /// not say whether it is part of a cluster.
    ///
    /// A stated grace period never applies to a cluster, where a primary that is cut off stays reachable
    /// for as long as the node timeout says. Behind a proxy, the record could be another shard's.
    #[must_use]
    pub const fn without_sentinels(
        confirm: Confirm,
        is_proxy: bool,
        is_node: Option<bool>,
    ) -> Self {
        match is_node {
            _ if !confirm.degrades() => Self::Absent(Shortfall::NoSentinels),
            _ if is_proxy => Self::Absent(Shortfall::Proxy),
            None => Self::Absent(Shortfall::HiddenReplication),
            Some(true) => Self::Cluster,
            Some(false) if confirm.grace().is_some() => Self::Period,
            Some(false) => Self::Absent(Shortfall::NoGracePeriod),
        }
    }

    /// Returns the acknowledgements that a write needs, and the reason for one that has fewer.
    /// `all` is the stated or the remembered number of replicas.
    ///
    /// `connected` and `cluster_view` must be from after the write, which `acked` replicas have. Returns
    /// `None` if it takes the cluster view to tell. With fewer than all, sentinels must also vouch.
    ///
    /// Each connected replica must acknowledge. Otherwise one that has just arrived would stand in
    /// for a silent one, which may have been promoted.
    #[must_use]
    pub fn demand(
        &self,
        confirm: Confirm,
        all: u32,
        acked: u32,
        connected: Option<u32>,
        cluster_view: Option<&ClusterView>,
    ) -> Option<(u32, Shortfall)> {
        let connected = match (self, connected) {
            (Self::Absent(reason), _) => return Some((all, reason.clone())),
            // A list would not shorten the period.
            (Self::Period, None) => return Some((all, Shortfall::Replicas)),
            (_, None) => return Some((all, Shortfall::HiddenReplicas)),
            (_, Some(connected)) => connected,
        };
        let most = all.max(connected);
        Some(match self {
            // A stated number promises a second copy.
            Self::Sentinels => {
                (connected.max(confirm.stated().is_some().into()), Shortfall::Replicas)
            }
            Self::Cluster if acked < most => match cluster_view? {
                ClusterView::Unknown(reason) => (most, reason.clone()),
                // The cluster still lists a replica that the default has given up.
                ClusterView::Alive(alive) if confirm.is_automatic() => {
                    (most.min(*alive), Shortfall::UnflaggedReplica)
                }
                ClusterView::Alive(alive) => (*alive, Shortfall::UnflaggedReplica),
            },
            _ => (most, Shortfall::Replicas),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Shortfall::*, *};

    const CONFIRM: Confirm = Confirm::degrading_after(2, Duration::from_secs(8));

    #[test]
    fn grace_period_applies_only_to_a_direct_server_outside_a_cluster() {
        for (confirm, is_proxy, is_node, failure_detector) in [
            (CONFIRM, false, Some(false), FailureDetector::Period),
            (CONFIRM, false, Some(true), FailureDetector::Cluster),
            (CONFIRM, true, Some(false), FailureDetector::Absent(Proxy)),
            (CONFIRM, false, None, FailureDetector::Absent(HiddenReplication)),
            (Confirm::degrading(2), false, Some(false), FailureDetector::Absent(NoGracePeriod)),
            (Confirm::connected_of(2), false, Some(true), FailureDetector::Absent(NoSentinels)),
        ] {
            assert_eq!(
                FailureDetector::without_sentinels(confirm, is_proxy, is_node),
                failure_detector
            );
        }
    }

    #[test]
    fn fewer_than_all_replicas_need_evidence() {
        let automatic = Confirm::AUTOMATIC;
        for (failure_detector, confirm, acked, connected, cluster_view, demand) in [
            (FailureDetector::Sentinels, CONFIRM, 2, Some(3), None, Some((3, Replicas))),
            (FailureDetector::Sentinels, CONFIRM, 1, Some(1), None, Some((1, Replicas))),
            (FailureDetector::Sentinels, CONFIRM, 0, Some(0), None, Some((1, Replicas))),
            (FailureDetector::Sentinels, automatic, 0, Some(0), None, Some((0, Replicas))),
            (FailureDetector::Sentinels, CONFIRM, 1, None, None, Some((2, HiddenReplicas))),
            (FailureDetector::Cluster, CONFIRM, 2, Some(2), None, Some((2, Replicas))),
            (FailureDetector::Cluster, CONFIRM, 2, Some(3), None, None),
            (FailureDetector::Cluster, CONFIRM, 1, Some(1), None, None),
            (
                FailureDetector::Cluster,
                CONFIRM,
                0,
                Some(0),
                Some(ClusterView::Alive(1)),
                Some((1, UnflaggedReplica)),
            ),
            (
                FailureDetector::Cluster,
                CONFIRM,
                1,
                Some(1),
                Some(ClusterView::Alive(3)),
                Some((3, UnflaggedReplica)),
            ),
            (
                FailureDetector::Cluster,
                automatic,
                1,
                Some(1),
                Some(ClusterView::Alive(3)),
                Some((2, UnflaggedReplica)),
            ),
            (
                FailureDetector::Cluster,
                CONFIRM,
                0,
                Some(0),
                Some(ClusterView::Unknown(Proxy)),
                Some((2, Proxy)),
            ),
            (FailureDetector::Period, automatic, 1, Some(1), None, Some((2, Replicas))),
            (FailureDetector::Period, automatic, 2, Some(3), None, Some((3, Replicas))),
            (FailureDetector::Period, CONFIRM, 0, None, None, Some((2, Replicas))),
        ] {
            let found =
                failure_detector.demand(confirm, 2, acked, connected, cluster_view.as_ref());
            assert_eq!(found, demand, "{failure_detector:?}");
        }
    }
}
