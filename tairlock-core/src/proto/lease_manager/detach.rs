//! The end of a lease at this client without a release: another client goes on with it.

use super::{InFlight, LeaseManager};
use crate::{
    Error, LeaseState, ReleaseOutcome,
    lease::{Lease, detached::DetachedLease},
    proto::LeaseHandle,
    time::Timestamp,
};

impl<R: Clone> LeaseManager<R> {
    /// Stops the renewals of a guard's lease, and returns the lease as a value. The key keeps the token.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost, [`Error::Closed`] if the manager has released it.
    pub fn detach(
        &mut self,
        lease: &Lease,
        handle: LeaseHandle,
        now: Timestamp,
    ) -> Result<DetachedLease, Error> {
        if let LeaseState::Lost(reason) = lease.update(now, &mut self.notices) {
            return Err(lease.loss_error(reason));
        }
        let managed = self.remove(handle.id).ok_or(Error::Closed)?;
        for in_flight in self.in_flight.values_mut() {
            if let InFlight::Renewals { of, .. } = in_flight {
                of.iter_mut().for_each(|renewal| renewal.detach(handle.id));
            }
        }
        lease.mark_released(&mut self.notices);
        lease.record_release(Some(ReleaseOutcome::StillHeld), &mut self.notices);
        // The next local waiter finds the lock busy, and waits in the server's queue.
        lease.release_ticket(&mut self.notices);
        let min =
            managed.plan.retain_until.map(|until| until.since(now)).filter(|min| !min.is_zero());
        Ok(lease.to_detached(managed.key_ttl(), managed.renew, managed.confirm, min, now))
    }
}
