//! [`Repetition`]: one release that a primary has acknowledged, and that a failover may lose.

use std::time::Duration;

use crate::{
    Key, Token,
    op::Op,
    proto::lease_manager::{disruptions::Epoch, grant::ReleasePlan},
    time::Timestamp,
};

/// The longest time for which a release is remembered, however long its TTL is.
const MAX_AGE: Duration = Duration::from_secs(300);

/// An acknowledged release that may be sent again.
#[derive(Debug)]
pub(in crate::proto::lease_manager) struct Repetition {
    pub(super) key: Key,
    token: Token,
    /// The plan of the first release, so that `min_hold` ends at the same time.
    pub(super) plan: ReleasePlan,
    pub(super) expires_at: Timestamp,
    /// The time of the last acknowledgement.
    pub(super) acknowledged_at: Timestamp,
    /// The epoch of the grant, or of the last repetition.
    pub(super) epoch: Epoch,
    pub(super) stage: Stage,
}

/// What has happened to a release since its first acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// A confirmed grant in the same epoch shows that the replicas have it.
    Acknowledged,
    /// It was repeated before any confirmed grant, and so perhaps to the old primary.
    InDoubt,
    /// Grants are confirmed again. It is repeated now, and once more later.
    Resumed,
    /// It is forgotten after its next acknowledgement.
    Last,
}

impl Repetition {
    /// Takes a release that was acknowledged `now`. Returns `None` if its `plan` allows no repetition.
    pub(in crate::proto::lease_manager) fn new(
        key: &Key,
        token: &Token,
        plan: ReleasePlan,
        expires_at: Timestamp,
        now: Timestamp,
    ) -> Option<Self> {
        plan.epoch.map(|epoch| Self {
            key: key.clone(),
            token: token.clone(),
            plan,
            expires_at: expires_at.min(now + MAX_AGE),
            acknowledged_at: now,
            epoch,
            stage: Stage::Acknowledged,
        })
    }

    pub(super) fn op(&self, has_queues: bool, now: Timestamp) -> Op {
        self.plan.op(&self.key, &self.token, has_queues, now)
    }
}
