//! [`ReplicaVisit`]: the doctor's questions to the replicas that a failover may promote.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use redis::Client;

use super::{
    addresses::address_of,
    dial::dial,
    endpoint::{Endpoint, Settings, Source},
};
use crate::{
    BackendError, Key,
    dialect::{Batch, Reply, cluster_slots, parse_candidates, parse_visit, visit_batch},
    doctor::{Candidate, Diagnosis},
    driver::{
        attempt::{AttemptOutcome, SharedAttempt},
        backend::SharedConnection,
        io::finished,
    },
    proto::{Address, ConnectPurpose},
    time,
};

/// Reads the settings of one primary's replicas, by the addresses and the login that the client
/// would use after a failover.
pub(super) struct ReplicaVisit {
    /// The settings of the connection to any replica, whose address is replaced.
    template: Client,
    settings: Settings,
    questions: Batch,
    /// The primary's replies to the same questions.
    of_primary: Vec<Reply>,
    timeout: Duration,
}

impl ReplicaVisit {
    /// Returns each replica to which a failover may lead a client of `primary`, sorted by address.
    ///
    /// The addresses in `INFO` are never used: a client of one endpoint would not send its
    /// password there.
    pub(super) async fn run(
        primary: &Endpoint,
        connection: &SharedConnection,
        found: &Diagnosis,
        key: &Key,
        timeout: Duration,
    ) -> Result<Vec<Candidate>, BackendError> {
        let (node, template) = match &primary.source {
            _ if found.hides_replicas => return Ok(Vec::new()),
            Source::Sentinels(_, template) => (None, template),
            Source::Announced(address, template) => (Some(address.clone()), template),
            Source::Client(seed) if !primary.settings.seeds.is_empty() => (address_of(seed), seed),
            Source::Client(_) | Source::Given(_) => return Ok(Vec::new()),
        };
        let addresses: BTreeSet<_> = match node.zip(found.cluster.as_ref()) {
            Some((node, cluster)) => {
                let slots = connection.send_batch(cluster_slots(), timeout).await?;
                parse_candidates(&slots, &cluster.candidates, &node)
            }
            None => found.sentinels.iter().flat_map(|it| it.candidates().cloned()).collect(),
        };
        if addresses.is_empty() {
            return Ok(Vec::new());
        }
        let questions = visit_batch(key, &primary.last_opened().0);
        let visit = Arc::new(Self {
            of_primary: connection.send_batch(questions.clone(), timeout).await?,
            template: template.clone(),
            settings: primary.settings.clone(),
            questions,
            timeout,
        });
        let outcomes: Vec<_> = addresses.iter().map(|it| visit.spawn(it.clone())).collect();
        let mut candidates = Vec::new();
        for (address, outcome) in addresses.into_iter().zip(outcomes) {
            candidates.push(Candidate { address, diagnosis: finished(&outcome).await });
        }
        Ok(candidates)
    }

    /// Asks one replica on a task of its own. A blocking wire holds the thread that polls it, so
    /// in one task, each silent replica would cost its own timeout.
    fn spawn(self: &Arc<Self>, address: Address) -> AttemptOutcome<Diagnosis> {
        let (outcome, lead) = Arc::<SharedAttempt<_>>::default().join();
        if let Some(lead) = lead {
            let visit = Arc::clone(self);
            self.settings.io.spawn(Box::pin(async move { lead.finish(visit.ask(&address).await) }));
        }
        outcome
    }

    async fn ask(&self, address: &Address) -> Result<Diagnosis, BackendError> {
        let source = Source::announced(address, &self.template, &self.settings)?;
        let replica = &Endpoint::new(source, self.settings.clone());
        // A bare wire, because the opening of a connection writes a key.
        let open =
            |end| async move { dial(replica, &replica.locate(end).await?, false, end).await };
        let wire = replica.attempt(ConnectPurpose::Commands, open).await?;
        let sent_unix = time::unix_micros();
        let sent = replica.now();
        let replies = wire.send(self.questions.clone(), self.timeout).await?;
        parse_visit(&replies, &self.of_primary, sent_unix, replica.now().since(sent))
    }
}
