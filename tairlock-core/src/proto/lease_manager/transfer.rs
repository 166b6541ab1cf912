//! The transfer of a lease to the next waiter of the same client: a release without a command.

use std::time::Duration;

use super::{LeaseManager, ManagedLease};
use crate::{
    Key, LeaseState, Token,
    proto::OrphanedToken,
    time::Timestamp,
    wait_queue::{LeaseTerms, LeaseTransfer, Successor, Tenure},
};

/// The largest number of transfers before another client gets its turn.
const MAX_TRANSFERS: u32 = 32;
/// The time after which a lease is no longer transferred, because another client may wait.
const MAX_TENURE: Duration = Duration::from_millis(10);
/// The longest time that the next waiter has to take the lease. Its future may never be polled.
const MAX_DELAY: Duration = Duration::from_millis(10);

/// A lease that the next waiter has yet to take.
#[derive(Debug)]
pub(super) struct PendingTransfer {
    key: Key,
    pub(super) token: Token,
    successor: Successor,
    due: Timestamp,
}

impl<R: Clone> LeaseManager<R> {
    /// Transfers the lease of a guard that ends now. Returns `false` if it must be released: nobody wants such a lease, or
    /// another client may wait for the lock.
    pub(super) fn transfer(&mut self, managed: &ManagedLease, now: Timestamp) -> bool {
        let ManagedLease { lease, ttl, confirm, ticket, tenure, .. } = managed;
        let Some(ticket) = ticket else { return false };
        let may_transfer = self.hands_over
            && !self.closing
            // A reply that is under way may say that the lease is lost.
            && !managed.in_flight
            // A late renewal could shorten the time of the next holder.
            && !managed.extensions.has_unanswered()
            && managed.retain_until.is_none()
            && lease.token().permits().is_none()
            && tenure.transfers < MAX_TRANSFERS
            && now.since(tenure.since) < MAX_TENURE
            && now + ttl.as_duration() / 2 < lease.valid_until()
            && lease.reserve_for_transfer();
        if !may_transfer || lease.update(now, &mut self.notices) != LeaseState::Held {
            return false;
        }
        let id = self.id();
        let terms = LeaseTerms { ttl: *ttl, confirm: confirm.map(|confirm| confirm.resolve(*ttl)) };
        let tenure = Tenure { transfers: tenure.transfers + 1, last: id, ..*tenure };
        let (token, valid_until) = (lease.token().clone(), lease.valid_until());
        let transfer = LeaseTransfer { token: token.clone(), valid_until, tenure };
        let Some(successor) = ticket.transfer_lease(terms, transfer) else { return false };
        let due = now + MAX_DELAY.min(ttl.as_duration() / 8);
        let key = lease.key().clone();
        self.transfers.insert(id, PendingTransfer { key, token, successor, due });
        self.timers.insert((due, id));
        self.recent_due = self.recent_due.min(due);
        true
    }

    /// Records that the next waiter has taken the lease.
    pub(super) fn finish_transfer(&mut self, id: u64) {
        if let Some(transfer) = self.transfers.remove(&id) {
            self.timers.remove(&(transfer.due, id));
        }
    }

    /// Takes a lease back whose key is gone, unless the next waiter has it already.
    pub(super) fn withdraw_transfer(&mut self, token: &Token) {
        let under_way = self.transfers.iter().find(|(_, transfer)| transfer.token == *token);
        let Some(id) = under_way.map(|(id, _)| *id) else { return };
        if let Some(transfer) = self.transfers.remove(&id) {
            self.timers.remove(&(transfer.due, id));
            _ = transfer.successor.withdraw();
        }
    }

    /// Releases the lock if the next waiter has not taken the lease in time. Returns whether there was such a transfer.
    pub(super) fn end_transfer(&mut self, id: u64, now: Timestamp) -> bool {
        let Some(transfer) = self.transfers.remove(&id) else { return false };
        self.timers.remove(&(transfer.due, id));
        let PendingTransfer { key, successor, .. } = transfer;
        if let Some(LeaseTransfer { token, valid_until: expires_at, .. }) = successor.withdraw() {
            let (channel, resend) = (None, false);
            self.release_orphan(OrphanedToken { key, token, expires_at, channel, resend }, now);
        }
        true
    }
}
