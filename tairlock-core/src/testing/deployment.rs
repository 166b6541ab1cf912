//! [`Deployment`]: the replicas and the cluster slots that a test gives its server.

use super::TestServer;
use crate::{
    BackendError, Confirm,
    memory::Store,
    op::Op,
    proto::{Census, Witness},
    time::Timestamp,
};

/// The ways in which the server of a test is more than a single server.
#[derive(Debug, Default)]
pub(super) struct Deployment {
    checks_slots: bool,
    /// The number of replicas that acknowledge.
    online: u32,
    /// The time at which that number has last fallen.
    left_at: Timestamp,
    /// The data of the replicas; `None` if the server has never had any. They lag as far behind as `WAIT` allows.
    replica: Option<Store>,
    failovers: u64,
}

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
        if count < deployment.online || deployment.replica.is_none() {
            deployment.left_at = now;
        }
        deployment.online = count;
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

    /// Lets the replicas catch up, and returns the acknowledgements that count for `confirm`.
    pub(crate) fn acknowledge(&self, confirm: Confirm) -> u32 {
        let online = self.lock().deployment.online;
        if confirm.replica_count() > 0 {
            self.set_replicas(online);
        }
        // The store behaves as the deployment for which the form is meant.
        let (witness, census) = if confirm.grace().is_some() {
            let unchanged_for = self.clock.now().since(self.lock().deployment.left_at);
            (Witness::History, Some(Census::History { in_sync: online, unchanged_for }))
        } else if confirm.degrades() {
            (Witness::Cluster, Some(Census::Cluster(online)))
        } else {
            (Witness::Sentinels, None)
        };
        let demand = witness.demand(confirm, online, Some(online), census);
        if confirm.accepts_connected() && demand.is_some_and(|(required, _)| online >= required) {
            return confirm.required();
        }
        online.min(confirm.replica_count()).saturating_add(u32::from(confirm.is_aof()))
    }

    /// Returns the error with which the client of a cluster refuses `op`, if slots are checked.
    pub(crate) fn cross_slot_error(&self, op: &Op) -> Option<BackendError> {
        let Op::Transaction(transaction) = op else { return None };
        transaction.cross_slot_error().filter(|_| self.lock().deployment.checks_slots)
    }
}
