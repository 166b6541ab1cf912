//! [`Witness`]: who can tell that a missing replica has not been promoted, and how many
//! acknowledgements a write then needs.

use std::time::Duration;

use crate::{Confirm, error::shortfall::Shortfall};

/// The source of the evidence on which a write counts without all replicas.
///
/// Without evidence: the only replica is promoted, the old primary has none left, and it confirms
/// payments on its own that the new primary executes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// The sentinels, which [vouch](super::Vouching) for the primary.
    Sentinels,
    /// The other primaries of a cluster. A majority of them flags a node as failed, so a primary
    /// that is cut off cannot do that to the replica which is about to replace it.
    Cluster,
    /// The primary's own record of the time since a replica has last left it.
    History,
    /// There is none for this reason, and all replicas must acknowledge.
    Absent(Shortfall),
}

/// The answer of a [`Witness`] other than the sentinels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Census {
    /// The cluster has this number of replicas that are neither failed nor loading.
    Cluster(u32),
    /// The primary's record.
    History {
        /// The number of replicas that follow it.
        in_sync: u32,
        /// The time for which no replica has left or fallen silent.
        unchanged_for: Duration,
    },
    /// There is no answer, for this reason.
    Unknown(Shortfall),
}

/// The state of the grace period while a replica is missing behind one endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GracePeriod {
    /// All replicas must still acknowledge.
    Running,
    /// It has ended this long ago.
    Over(Duration),
}

impl Witness {
    /// Chooses the witness of a server without sentinels. `is_node` is `None` if the server does
    /// not say whether it is part of a cluster.
    ///
    /// A grace period never applies to a cluster, where a primary that is cut off stays reachable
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
            None => Self::Absent(Shortfall::HiddenHistory),
            Some(true) => Self::Cluster,
            Some(false) if confirm.grace().is_some() => Self::History,
            Some(false) => Self::Absent(Shortfall::NoGracePeriod),
        }
    }

    /// Returns the acknowledgements that a write needs, and the reason for one that has fewer.
    ///
    /// `connected` and `census` must be from after the write, which `acked` replicas have. Returns
    /// `None` if it takes a census to tell. With fewer than all, sentinels must also vouch.
    #[must_use]
    pub fn demand(
        self,
        confirm: Confirm,
        acked: u32,
        connected: Option<u32>,
        census: Option<Census>,
    ) -> Option<(u32, Shortfall)> {
        let all = confirm.required();
        Some(match (self, connected) {
            (Self::Absent(reason), _) => (all, reason),
            (_, None) => (all, Shortfall::HiddenReplicas),
            (Self::Sentinels, Some(connected)) => (connected.max(1), Shortfall::Replicas),
            (_, Some(connected)) if acked >= all.max(connected) => (acked, Shortfall::Replicas),
            (_, Some(_)) => census?.demand(confirm),
        })
    }
}

impl Census {
    /// Returns the state of the grace period, if the primary's record lacks a replica.
    #[must_use]
    pub fn grace_period(self, confirm: Confirm) -> Option<GracePeriod> {
        let Self::History { in_sync, unchanged_for } = self else { return None };
        let over_for = confirm.grace().and_then(|grace| unchanged_for.checked_sub(grace));
        (in_sync < confirm.required())
            .then(|| over_for.map_or(GracePeriod::Running, GracePeriod::Over))
    }

    /// As [`Witness::demand`].
    pub(crate) fn demand(self, confirm: Confirm) -> (u32, Shortfall) {
        let all = confirm.required();
        match self {
            Self::Unknown(reason) => (all, reason),
            Self::Cluster(alive) => (alive, Shortfall::UnflaggedReplica),
            Self::History { in_sync, .. } => match self.grace_period(confirm) {
                Some(GracePeriod::Running) => (all, Shortfall::GracePeriod),
                Some(GracePeriod::Over(_)) | None => (in_sync, Shortfall::Replicas),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Shortfall::*, *};

    const CONFIRM: Confirm = Confirm::degrading_after(2, Duration::from_secs(8));

    #[test]
    fn grace_period_applies_only_to_a_direct_server_outside_a_cluster() {
        for (confirm, is_proxy, is_node, witness) in [
            (CONFIRM, false, Some(false), Witness::History),
            (CONFIRM, false, Some(true), Witness::Cluster),
            (CONFIRM, true, Some(false), Witness::Absent(Proxy)),
            (CONFIRM, false, None, Witness::Absent(HiddenHistory)),
            (Confirm::degrading(2), false, Some(false), Witness::Absent(NoGracePeriod)),
            (Confirm::connected_of(2), false, Some(true), Witness::Absent(NoSentinels)),
        ] {
            assert_eq!(Witness::without_sentinels(confirm, is_proxy, is_node), witness);
        }
    }

    #[test]
    fn fewer_than_all_replicas_need_evidence() {
        let history = |in_sync, millis| {
            Some(Census::History { in_sync, unchanged_for: Duration::from_millis(millis) })
        };
        for (witness, acked, connected, census, demand) in [
            (Witness::Sentinels, 2, Some(3), None, Some((3, Replicas))),
            (Witness::Sentinels, 1, Some(1), None, Some((1, Replicas))),
            (Witness::Sentinels, 0, Some(0), None, Some((1, Replicas))),
            (Witness::Sentinels, 1, None, None, Some((2, HiddenReplicas))),
            (Witness::Cluster, 2, Some(2), None, Some((2, Replicas))),
            (Witness::Cluster, 2, Some(3), None, None),
            (Witness::Cluster, 1, Some(1), None, None),
            (Witness::Cluster, 0, Some(0), Some(Census::Cluster(1)), Some((1, UnflaggedReplica))),
            (Witness::Cluster, 0, Some(0), Some(Census::Unknown(Proxy)), Some((2, Proxy))),
            (Witness::History, 1, Some(1), history(1, 7_999), Some((2, GracePeriod))),
            (Witness::History, 0, Some(1), history(1, 8_000), Some((1, Replicas))),
            (Witness::History, 0, Some(1), history(0, 8_000), Some((0, Replicas))),
            (Witness::History, 0, None, history(0, 8_000), Some((2, HiddenReplicas))),
        ] {
            assert_eq!(witness.demand(CONFIRM, acked, connected, census), demand, "{witness:?}");
        }
    }
}
