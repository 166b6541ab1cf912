//! [`TicketView`]: what a waiter's state machine tells the queue, and learns from it.

use std::{fmt, sync::Arc, time::Duration};

use event_listener::{Event, EventListener};

use super::{
    WaitQueue,
    transfer::{LeaseTerms, Transfer, TransferSlot},
};
use crate::{
    BackendError, Key,
    op::{QueueEvent, WaiterId},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
        lock_ignoring_poison,
    },
    time::Timestamp,
};

/// The place of a waiter in the server's queue.
#[derive(Debug, Default)]
struct ServerPlace {
    id: Option<WaiterId>,
    /// The last event, which the waiter has yet to take.
    pending: Option<QueueEvent>,
    /// Whether the waiter has the lock: a late message says nothing new, and withdraws nothing.
    is_claimed: bool,
    /// Whether the client has declined the lock, because the waiter did not take it.
    is_withdrawn: bool,
}

/// A waiter of one key.
#[derive(Debug)]
pub(super) struct Waiter {
    event: Event,
    /// Whether the waiter has listened. Most never wait, and need no listener.
    has_listened: AtomicBool,
    /// Whether the waiter was ever woken.
    was_woken: AtomicBool,
    /// Whether the waiter was notified since the last call of [`Waiter::take_notification`].
    is_notified: AtomicBool,
    /// The time by which the waiter acts, in nanoseconds of the lease clock.
    due: AtomicU64,
    /// The time of its first check of those ahead, in nanoseconds of the lease clock; `u64::MAX` before that.
    waits_since: AtomicU64,
    /// Whether its machine is done: it holds the lock, or computes.
    is_done: AtomicBool,
    /// Whether it knows that it is a head of its queue.
    is_head: AtomicBool,
    /// Whether others no longer wait for it.
    is_passed: AtomicBool,
    /// Whether no other ever waits for it: it wants permits, which others can hold beside it, or it only polls.
    is_independent: bool,
    responses_at_join: u64,
    server_queue: Mutex<ServerPlace>,
    transfer: Mutex<TransferSlot>,
}

impl Waiter {
    pub(super) fn new(responses_at_join: u64, is_independent: bool) -> Self {
        Self {
            event: Event::new(),
            has_listened: AtomicBool::new(false),
            was_woken: AtomicBool::new(false),
            is_notified: AtomicBool::new(false),
            due: AtomicU64::new(u64::MAX),
            waits_since: AtomicU64::new(u64::MAX),
            is_done: AtomicBool::new(false),
            is_head: AtomicBool::new(false),
            is_passed: AtomicBool::new(is_independent),
            is_independent,
            responses_at_join,
            server_queue: Mutex::default(),
            transfer: Mutex::default(),
        }
    }

    pub(super) fn listen(&self) -> EventListener {
        let listener = self.event.listen();
        if !self.has_listened.swap(true, Ordering::SeqCst) && self.was_woken.load(Ordering::SeqCst)
        {
            self.event.notify(1);
        }
        listener
    }

    fn wake(&self) {
        self.was_woken.store(true, Ordering::SeqCst);
        self.event.notify(1);
    }

    pub(super) fn notify(&self) {
        self.is_notified.store(true, Ordering::Release);
        self.wake();
    }

    pub(super) fn take_notification(&self) -> bool {
        self.is_notified.swap(false, Ordering::Acquire)
    }

    /// Takes an event of the server's queue if it concerns this waiter, and returns whether it does.
    pub(super) fn deliver(&self, waiter: WaiterId, event: QueueEvent) -> bool {
        let mut place = lock_ignoring_poison(&self.server_queue);
        if place.id != Some(waiter) {
            return false;
        }
        if place.is_claimed {
            return true;
        }
        // After a hand-over, nothing else matters.
        if !matches!(place.pending, Some(QueueEvent::HandedOver { .. })) {
            place.pending = Some(event);
        }
        drop(place);
        self.wake();
        true
    }

    pub(super) fn take_queue_event(&self) -> Option<(WaiterId, QueueEvent)> {
        let event = {
            let mut place = lock_ignoring_poison(&self.server_queue);
            place.id.zip(place.pending.take())
        };
        if event.is_some() && self.is_notified.load(Ordering::Acquire) {
            // The caller takes one notification per wake-up.
            self.wake();
        }
        event
    }

    /// Withdraws a hand-over that the waiter has not taken. Returns whether there was one: then the lock must be declined.
    pub(super) fn withdraw_hand_over(&self, waiter: WaiterId) -> bool {
        let mut place = lock_ignoring_poison(&self.server_queue);
        let is_untaken = place.id == Some(waiter)
            && !place.is_claimed
            && matches!(place.pending, Some(QueueEvent::HandedOver { .. }));
        if is_untaken {
            *place = ServerPlace { is_withdrawn: true, ..ServerPlace::default() };
        }
        is_untaken
    }

    pub(super) fn set_transfer(&self, slot: TransferSlot) {
        *lock_ignoring_poison(&self.transfer) = slot;
    }

    pub(super) fn close_transfers(&self) -> Option<Transfer> {
        match std::mem::take(&mut *lock_ignoring_poison(&self.transfer)) {
            TransferSlot::Filled(transfer) => Some(transfer),
            TransferSlot::Open(_) | TransferSlot::Closed => None,
        }
    }

    /// Receives what `from` leaves, if its terms are those that this waiter accepts. Returns whether they are.
    pub(super) fn receive_transfer(&self, from: &Self, terms: LeaseTerms, what: Transfer) -> bool {
        let mut slot = lock_ignoring_poison(&self.transfer);
        if !matches!(&*slot, TransferSlot::Open(wanted) if *wanted == terms) {
            return false;
        }
        // A message about the token must find its new owner. Otherwise, the client would decline the lock.
        let id = {
            let mut place = lock_ignoring_poison(&from.server_queue);
            if matches!(what, Transfer::Place(_)) && (place.pending.is_some() || place.is_withdrawn)
            {
                // The lock is already handed over, and must be passed on at once.
                return false;
            }
            place.id.take()
        };
        let is_claimed = matches!(what, Transfer::Lease(_));
        *lock_ignoring_poison(&self.server_queue) =
            ServerPlace { id, is_claimed, ..ServerPlace::default() };
        *slot = TransferSlot::Filled(what);
        true
    }

    /// Records that the waiter knows that it is a head of its queue. Returns whether that is new.
    pub(super) fn become_head(&self) -> bool {
        !self.is_head.swap(true, Ordering::Relaxed)
    }

    pub(super) fn is_head(&self) -> bool {
        self.is_head.load(Ordering::Relaxed)
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Relaxed)
    }

    pub(super) fn is_passed(&self) -> bool {
        self.is_passed.load(Ordering::Relaxed)
    }

    pub(super) const fn is_independent(&self) -> bool {
        self.is_independent
    }

    pub(super) fn pass(&self) {
        self.is_passed.store(true, Ordering::Relaxed);
    }

    pub(super) const fn responses_at_join(&self) -> u64 {
        self.responses_at_join
    }

    /// Returns the time at which the waiter has not acted for `max_delay` after it should have. A notification is due when it is
    /// first seen, because no clock is read when it is made.
    pub(super) fn overdue_at(&self, max_delay: Duration, now: Timestamp) -> Timestamp {
        let due = Timestamp::from_nanos(self.due.load(Ordering::Relaxed));
        if due > now && self.is_notified.load(Ordering::Acquire) {
            self.set_due(now);
            return now + max_delay;
        }
        due + max_delay
    }

    /// Returns the time of the first call: since then, the waiter waits for others.
    pub(super) fn waits_since(&self, now: Timestamp) -> Timestamp {
        let first = self.waits_since.fetch_min(nanos(now), Ordering::Relaxed);
        Timestamp::from_nanos(first).min(now)
    }

    fn set_due(&self, due: Timestamp) {
        self.due.store(nanos(due), Ordering::Relaxed);
    }
}

pub(super) fn nanos(at: Timestamp) -> u64 {
    u64::try_from(at.since(Timestamp::default()).as_nanos()).unwrap_or(u64::MAX)
}

/// A view of a ticket for its state machine.
#[derive(Clone)]
pub struct TicketView {
    pub(super) queue: Arc<WaitQueue>,
    pub(super) key: Key,
    pub(super) sequence: u64,
    pub(super) waiter: Arc<Waiter>,
}

impl TicketView {
    /// Records that the machine acts again by `due`, unless nobody polls it.
    pub fn set_due(&self, due: Timestamp) {
        self.waiter.is_done.store(false, Ordering::Relaxed);
        self.waiter.set_due(due);
    }

    /// Sets the ID under which the machine waits in the server's queue. Messages to an earlier one are no longer accepted.
    pub fn set_waiter_id(&self, waiter: WaiterId) {
        *lock_ignoring_poison(&self.waiter.server_queue) =
            ServerPlace { id: Some(waiter), ..ServerPlace::default() };
    }

    /// Records that the lock stays held after this ticket has left the queue.
    pub(crate) fn record_detach(&self) {
        let waiter = lock_ignoring_poison(&self.waiter.server_queue).id;
        if let Some(waiter) = waiter {
            self.queue.detached.insert(waiter);
        }
    }

    /// Claims the lock that the server granted. Returns `false` if the client has declined it: then the waiter needs another
    /// token.
    #[must_use]
    pub fn claim(&self) -> bool {
        let mut place = lock_ignoring_poison(&self.waiter.server_queue);
        if std::mem::take(&mut place.is_withdrawn) {
            return false;
        }
        (place.pending, place.is_claimed) = (None, true);
        true
    }

    /// Records that the machine is done for now: the caller holds the lock, or computes.
    pub fn set_done(&self, now: Timestamp) {
        self.waiter.is_done.store(true, Ordering::Relaxed);
        self.waiter.set_due(now);
    }
}

impl fmt::Debug for TicketView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TicketView")
            .field("key", &self.key)
            .field("ticket", &self.sequence)
            .finish()
    }
}

/// The result of the last requests of a key's waiters, since one of them joined.
#[derive(Clone, Debug)]
pub enum QueueOutcome {
    /// The server responded: the lock was held, or the value was in use.
    Responded,
    /// The last request failed.
    Failed(BackendError),
    /// No response has come yet.
    Silent,
}
