//! The place of an acquisition in the client's local queue: its turn, and what it tells the waiters behind it.

use super::{Acquire, AcquireOutcome, LastReply, State, wait_strategy::MAX_PUSH_WAIT};
use crate::{
    BackendError,
    proto::{Channel, Step},
    time::Timestamp,
    wait_queue::{QueueOutcome, TicketView},
};

impl Acquire {
    /// Sets the place in the local queue. Nothing is sent before the ticket is a head of its queue.
    #[must_use]
    pub fn with_ticket(mut self, ticket: Option<TicketView>) -> Self {
        self.ticket = ticket;
        self
    }

    /// Returns whether another local caller goes first. A caller that only polls stands behind nobody.
    pub(super) fn waits_for_turn(&self) -> bool {
        self.poll_interval.is_none() && self.ticket.as_ref().is_some_and(|ticket| !ticket.is_head())
    }

    /// Ends a wait behind other local waiters, which have learned whether the server responds. If they have not, this
    /// waiter asks by itself, because neither "busy" nor an error would be known to be true.
    pub(super) fn out_of_turn(&mut self, now: Timestamp) {
        if self.take_transfer(now) {
            return;
        }
        match self.ticket.as_ref().map(TicketView::outcome) {
            Some(QueueOutcome::Failed(error)) => self.last = LastReply::Error(error),
            Some(QueueOutcome::Silent) => {
                self.state = State::ReadyAt(now);
                return;
            }
            Some(QueueOutcome::Responded) | None => self.last = LastReply::Busy,
        }
        self.out_of_time(now);
    }

    /// Ends the acquisition if the client was closed. A request in flight may still be granted.
    pub(super) fn check_closed(&mut self) {
        let is_closed = self.ticket.as_ref().is_some_and(TicketView::is_closed);
        if !is_closed || matches!(self.state, State::Finished(_)) {
            return;
        }
        if let State::InFlight { sent, .. } = self.state {
            self.ambiguous_since.get_or_insert(sent);
        }
        self.abandoned_tokens.extend(self.decline_transfer());
        self.finish(AcquireOutcome::Closed);
    }

    /// Tells the local queue when this machine acts again, so that others need not wait for it if it does not.
    pub(super) fn record_due(&self, step: &Step<AcquireOutcome, Channel>, now: Timestamp) {
        let Some(ticket) = &self.ticket else { return };
        match step {
            Step::Send { timeout, .. } => ticket.set_due(now + *timeout),
            // The machine waits for a reply, whose timeout is recorded.
            Step::Wait(Timestamp::NEVER) => {}
            Step::Wait(_) if self.waits_for_ttl() => {}
            Step::Wait(until) => {
                ticket.set_due((*until).min(now + self.timeout.max(MAX_PUSH_WAIT)))
            }
            Step::Done(_) => ticket.set_done(now),
        }
    }

    fn waits_for_ttl(&self) -> bool {
        matches!(self.state, State::Waiting) && self.waiting.is_querying()
    }

    pub(super) fn record_outcome(&self, error: Option<&BackendError>) {
        if let Some(ticket) = &self.ticket {
            ticket.record_outcome(error);
        }
    }
}
