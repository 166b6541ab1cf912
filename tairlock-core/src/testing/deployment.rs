//! [`Deployment`]: the replicas and the cluster slots that a test gives its server.

use super::TestServer;
use crate::{
    BackendError, Confirm,
    error::shortfall::Shortfall,
    memory::Store,
    op::{Op, Response},
    proto::{
        Address, Census, Witness,
        replica_set::{Counters, Link, Listing, Look, ReplicaSet},
    },
    time::Timestamp,
};

/// The ways in which the server of a test is more than a single server.
#[derive(Debug, Default)]
pub(super) struct Deployment {
    checks_slots: bool,
    /// The number of replicas that acknowledge.
    online: u32,
    /// The number of replicas that have ever come.
    syncs: u64,
    /// The remembered number of each confirmation with a grace period.
    sets: Vec<(Confirm, ReplicaSet)>,
    /// Whether the last wait has had too few acknowledgements.
    has_missed: bool,
    /// The data of the replicas; `None` if the server has never had any. They lag as far behind as `WAIT` allows.
    replica: Option<Store>,
    failovers: u64,
}

impl Deployment {
    /// Returns what the server would tell about its replicas.
    fn listing(&self) -> Listing {
        let link = |number| Link {
            address: Address::new(format!("replica-{number}"), 6379),
            is_online: true,
            offset: 1,
        };
        let departures = self.syncs - u64::from(self.online);
        let counters = Counters {
            syncs: self.syncs,
            departures,
            has_had_replica: true,
            ..Counters::default()
        };
        let links = (1..=self.online).map(link).collect();
        Listing { has_backlog: true, links, counters: Some(counters), ..Listing::default() }
    }

    /// Lets the record of `confirm` learn from a wait at `now`, and returns it.
    fn observe(&mut self, confirm: Confirm, now: Timestamp) -> &ReplicaSet {
        let look = Look {
            at: now,
            listing: Some(self.listing()),
            acked: Some(self.online),
            ..Look::default()
        };
        let confirm = confirm.without_timeout();
        let at = self.sets.iter().position(|(it, _)| *it == confirm).unwrap_or_else(|| {
            self.sets.push((confirm, ReplicaSet::new(confirm)));
            self.sets.len() - 1
        });
        let set = &mut self.sets[at].1;
        if let Some(proposal) = set.propose(&look) {
            set.adopt(look, proposal.fallen.unwrap_or(proposal.record), Ok(()));
        }
        set
    }
}

#[doc(hidden)]
impl TestServer {
    /// Refuses operations from now on whose keys are in different slots of a cluster.
    pub fn check_slots(&self) {
        self.lock().deployment.checks_slots = true;
    }

    /// Sets the number of replicas that acknowledge. They begin with the present data.
    pub fn set_replicas(&self, count: u32) {
        self.clock.wait_for_background();
        let now = self.clock.now();
        let deployment = &mut self.lock().deployment;
        // A server that begins without a replica has lost one.
        let arrivals = if deployment.replica.is_none() {
            count.max(1)
        } else {
            count.saturating_sub(deployment.online)
        };
        deployment.syncs += u64::from(arrivals);
        if count > deployment.online {
            deployment.has_missed = false;
        }
        deployment.online = count;
        if count > 0 {
            deployment.observe(Confirm::AUTOMATIC, now);
        }
        if count > 0 || deployment.replica.is_none() {
            deployment.replica = Some(self.store.with_store(|store| store.clone()));
        }
    }

    /// Lets the replicas catch up. If none is online, one is added.
    pub fn replicate(&self) {
        let online = self.lock().deployment.online;
        self.set_replicas(online.max(1));
    }

    /// Loses every write that the replicas have not acknowledged.
    ///
    /// # Panics
    /// If the server has never had replicas.
    #[track_caller]
    pub fn fail_over(&self) {
        self.clock.wait_for_background();
        let replica = self.lock().deployment.replica.clone();
        let replica = replica.expect("the store has no replica to promote; call `replicate` first");
        self.lock().deployment.failovers += 1;
        self.store.with_store(|store| store.restore(replica));
        self.clock.wait_for_background();
    }

    /// Returns the number of failovers so far.
    pub(crate) fn failovers(&self) -> u64 {
        self.lock().deployment.failovers
    }

    /// Returns whether the server knows `WAIT`.
    pub(crate) fn is_replicated(&self) -> bool {
        self.lock().deployment.replica.is_some()
    }

    /// Returns whether the last wait has had too few acknowledgements.
    pub(crate) fn has_missed(&self) -> bool {
        self.lock().deployment.has_missed
    }

    /// Lets the replicas catch up, and returns the response to a wait for `confirm`.
    pub(crate) fn acknowledge(&self, confirm: Confirm) -> Response {
        let online = self.lock().deployment.online;
        if confirm.replica_count() > 0 {
            self.set_replicas(online);
        }
        let now = self.clock.now();
        let deployment = &mut self.lock().deployment;
        // The store behaves as the deployment for which the form is meant.
        let set = confirm.grace().map(|_| deployment.observe(confirm, now));
        let witness = match set {
            Some(_) => Witness::Period,
            None if confirm.degrades() => Witness::Cluster,
            None if confirm.accepts_connected() => Witness::Sentinels,
            None => Witness::Absent(Shortfall::Replicas),
        };
        let all = set.map_or(confirm.required(), ReplicaSet::needed);
        let demand =
            witness.demand(confirm, all, online, Some(online), Some(&Census::Alive(online)));
        let acked = online.saturating_add(u32::from(confirm.is_aof()));
        let response = match demand {
            Some((required, _)) if acked >= required => Response::Replicated,
            _ => {
                let cause =
                    set.map_or(Shortfall::Replicas, |it| it.explain(Shortfall::Replicas, now));
                Response::NotReplicated { acked, required: all, may_remain: false, cause }
            }
        };
        deployment.has_missed = response != Response::Replicated;
        response
    }

    /// Returns the error with which the client of a cluster refuses `op`, if slots are checked.
    pub(crate) fn cross_slot_error(&self, op: &Op) -> Option<BackendError> {
        let Op::Transaction(transaction) = op else { return None };
        transaction.cross_slot_error().filter(|_| self.lock().deployment.checks_slots)
    }
}
