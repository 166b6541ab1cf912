//! [`Successor`]: the waiter that takes over from a caller ahead, and the calls by which both agree.

use std::sync::Arc;

use super::{
    TicketView,
    transfer::{LeaseTerms, LeaseTransfer, QueuePlace, Transfer, TransferSlot},
    waiter::Waiter,
};

/// The waiter to which a lease was transferred.
#[derive(Debug)]
pub struct Successor(Arc<Waiter>);

impl Successor {
    /// Takes the lease back, unless the waiter has it already.
    #[must_use]
    pub fn withdraw(&self) -> Option<LeaseTransfer> {
        match self.0.close_transfers() {
            Some(Transfer::Lease(lease)) => Some(lease),
            Some(Transfer::Place(_)) | None => None,
        }
    }
}

impl TicketView {
    /// Accepts the lease of the caller ahead, or its place in the server's queue, if its terms are `terms`.
    pub fn accept_transfer(&self, terms: LeaseTerms) {
        self.waiter.set_transfer(TransferSlot::Open(terms));
    }

    /// Accepts no transfer any more, and returns what was transferred to this waiter.
    #[must_use]
    pub fn close_transfers(&self) -> Option<Transfer> {
        self.waiter.close_transfers()
    }

    /// Transfers the lease of this ticket's holder to the next waiter, if that one accepts it. The waiter learns of it as soon
    /// as this ticket leaves the queue.
    #[must_use]
    pub fn transfer_lease(&self, terms: LeaseTerms, lease: LeaseTransfer) -> Option<Successor> {
        self.transfer(terms, Transfer::Lease(lease))
    }

    /// Transfers the place of this waiter, which leaves, to the next one, if that one accepts it. Returns whether it does.
    #[must_use]
    pub fn transfer_place(&self, terms: LeaseTerms, place: QueuePlace) -> bool {
        self.transfer(terms, Transfer::Place(place)).is_some()
    }

    fn transfer(&self, terms: LeaseTerms, transfer: Transfer) -> Option<Successor> {
        if self.waiter.is_independent() {
            // The next one waits for another caller.
            return None;
        }
        // No message is delivered meanwhile.
        let queues = self.queue.lock();
        let (_, next) = queues.get(&self.key)?.waiters.range(self.sequence + 1..).next()?;
        next.receive_transfer(&self.waiter, terms, transfer).then(|| Successor(Arc::clone(next)))
    }
}
