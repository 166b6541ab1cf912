//! [`Deployment`]: the replicas and the cluster slots that a test gives its server.

use super::TestServer;
use crate::{
    BackendError, Confirm,
    memory::Store,
    op::{Op, Response},
    proto::replicas::{ConnectionFacts, Listing, ReplicaWait, Replicas},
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
    /// What all clients know about those replicas.
    machine: Replicas,
    /// The data of the replicas; `None` if the server has never had any. They lag as far behind as `WAIT` allows.
    replica: Option<Store>,
    failovers: u64,
}

impl Deployment {
    /// Judges a write with `confirm` at `now`, as the deployment would for which that form is meant.
    fn judge(&mut self, confirm: Confirm, now: Timestamp) -> Response {
        let connection = ConnectionFacts {
            has_sentinels: !confirm.degrades(),
            is_node: Some(confirm.grace().is_none()),
            ..ConnectionFacts::default()
        };
        let listing = Listing::simulated(self.online, self.syncs);
        let wait = ReplicaWait::new(&self.machine, confirm, connection, Some(now), now);
        wait.simulate(&mut self.machine, &listing, self.online, now)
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
            deployment.machine.end_pause();
        }
        deployment.online = count;
        if count > 0 {
            deployment.judge(Confirm::AUTOMATIC, now);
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
        self.lock().deployment.machine.is_paused()
    }

    /// Lets the replicas catch up, and returns the response to a wait for `confirm`.
    pub(crate) fn acknowledge(&self, confirm: Confirm) -> Response {
        let online = self.lock().deployment.online;
        if confirm.replica_count() > 0 {
            self.set_replicas(online);
        }
        let now = self.clock.now();
        self.lock().deployment.judge(confirm, now)
    }

    /// Returns the error with which the client of a cluster refuses `op`, if slots are checked.
    pub(crate) fn cross_slot_error(&self, op: &Op) -> Option<BackendError> {
        let Op::Transaction(transaction) = op else { return None };
        transaction.cross_slot_error().filter(|_| self.lock().deployment.checks_slots)
    }
}
