//! [`ReplacementCheck`]: finds out whether an endpoint has left the primary of a connection.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{
    connection::{RedisConnection, dial},
    endpoint::Endpoint,
};
use crate::{
    BackendError,
    dialect::PrimaryId,
    driver::{
        attempt::{AttemptOutcome, SharedAttempt},
        backend::Connection,
        io::{finished, timeout},
        lock,
    },
    proto::GracePeriod,
    telemetry::log_endpoint_moved,
    time::Timestamp,
};

/// The time between two probes during a grace period.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The probes of one endpoint, whose primary lacks a replica.
///
/// Without them: the replica is promoted, the endpoint leads new connections to it, and old ones
/// stay open. The client waits out the grace period on those, and then confirms payments that the
/// new primary executes again.
#[derive(Default)]
pub(super) struct ReplacementCheck {
    last: Mutex<Option<Arc<Probe>>>,
}

/// A question on a new connection.
struct Probe {
    began: Timestamp,
    /// The primary that has answered, if any.
    reached: AttemptOutcome<Option<PrimaryId>>,
}

impl ReplacementCheck {
    /// Returns whether the writes of `connection` may go on waiting, or count after the `period`.
    /// If the endpoint leads to another primary, all connections are outdated.
    ///
    /// A probe that reaches no primary proves nothing, so a dead replica costs no connection.
    pub(super) async fn allows(
        &self,
        connection: &RedisConnection,
        period: GracePeriod,
        deadline: Timestamp,
    ) -> Result<bool, BackendError> {
        let endpoint = connection.endpoint();
        // A write counts only after a probe from beyond the period's end, because the endpoint may
        // have moved since the last one, or while the client was idle.
        let (max_age, limit) = match period {
            GracePeriod::Running => (PROBE_INTERVAL, Duration::ZERO),
            GracePeriod::Over(since) => (since, deadline.since(endpoint.now())),
        };
        let probe = self.probe(endpoint, max_age);
        // A connection that was opened later knows better where the endpoint leads.
        if connection.opened_at() <= probe.began {
            let Some(reached) = timeout(endpoint.io(), limit, finished(&probe.reached)).await
            else {
                return Ok(period == GracePeriod::Running);
            };
            if let Ok(Some(reached)) = reached
                && connection
                    .primary_id(deadline)
                    .await?
                    .is_some_and(|own| reached.may_replace(own))
                && connection.generation().outdate()
            {
                log_endpoint_moved(&endpoint.address());
            }
        }
        Ok(!connection.is_broken())
    }

    /// Returns the last probe, or starts one in the background if that is older than `max_age`.
    fn probe(&self, endpoint: &Arc<Endpoint>, max_age: Duration) -> Arc<Probe> {
        let (mut last, began) = (lock(&self.last), endpoint.now());
        if let Some(probe) = last.as_ref().filter(|it| began.since(it.began) <= max_age) {
            return Arc::clone(probe);
        }
        let (reached, lead) = Arc::<SharedAttempt<_>>::default().join();
        let probe = Arc::clone(last.insert(Arc::new(Probe { began, reached })));
        drop(last);
        let asked = Arc::clone(endpoint);
        endpoint.io().spawn_background(Box::pin(async move {
            let reached = timeout(asked.io(), asked.timeouts().connect, identify(&asked)).await;
            if let Some(lead) = lead {
                lead.finish(Ok(reached.flatten()));
            }
        }));
        probe
    }
}

/// Returns the primary that a new connection reaches. A failure does not count for the backoff of other connections.
async fn identify(endpoint: &Endpoint) -> Option<PrimaryId> {
    let deadline = endpoint.now() + endpoint.timeouts().connect;
    let located = endpoint.locate(deadline).await.ok()?;
    let wire = dial(endpoint, &located, true, deadline).await.ok()?;
    PrimaryId::parse(&wire.send(PrimaryId::query(), deadline.since(endpoint.now())).await.ok()?)
}
