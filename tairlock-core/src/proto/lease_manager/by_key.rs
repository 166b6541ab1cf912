//! The leases by their keys, which tests name.

use super::LeaseManager;
use crate::{Key, lease::state::LossReason};

impl<R: Clone> LeaseManager<R> {
    /// Returns the number and the key of each lease.
    #[must_use]
    pub fn lease_keys(&self) -> Vec<(u64, Key)> {
        self.leases.iter().map(|(id, managed)| (*id, managed.lease.key().clone())).collect()
    }

    /// Ends the lease of `key` as lost for `reason`. Returns whether there is such a lease.
    pub fn lose(&mut self, key: &Key, reason: LossReason) -> bool {
        let held = self.leases.iter().find(|(_, managed)| managed.lease.key() == key);
        let Some((id, lease)) = held.map(|(id, managed)| (*id, managed.lease.clone())) else {
            return false;
        };
        self.end_lost(id, &lease, reason);
        self.notices.drop_later(lease);
        true
    }
}
