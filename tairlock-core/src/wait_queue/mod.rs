//! [`WaitQueue`]: the local waiters of each key, in order of arrival.

mod detached;
mod observers;
mod subscriptions;
mod successor;
#[cfg(test)]
mod tests;
mod transfer;
mod waiter;

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use event_listener::EventListener;
use foldhash::HashMap;

use self::{
    detached::Detached, observers::Observers, subscriptions::Subscriptions, waiter::Waiter,
};
pub use self::{
    observers::KeyObserver,
    subscriptions::QueueSupport,
    successor::Successor,
    transfer::{LeaseTerms, LeaseTransfer, QueuePlace, Tenure, Transfer},
    waiter::{QueueOutcome, TicketView},
};
use crate::{
    BackendError, Key,
    key::slot::slot,
    op::{QueueEvent, QueueMessage, WaiterId},
    options::LockOptions,
    sync::{Mutex, MutexGuard, lock_ignoring_poison},
    time::Timestamp,
};

/// The longest time that a waiter leaves to those ahead of it after they should have acted.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// The largest number of waiters ahead that lengthen the interval of a waiter's checks.
const MAX_COUNTED: u32 = 8;

/// A notification of a waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notification {
    /// The key changed, or may have changed.
    KeyChanged,
    /// The waiter is the head of the queue.
    Head,
    /// An event of the server's queue concerns this waiter, which has this ID there.
    Queue(WaiterId, QueueEvent),
}

/// A FIFO queue of local waiters per key. Only the head of a queue sends requests to the server.
///
/// A waiter that does not act when it should is passed: its future is not polled, or it holds the lock for long. Then
/// the next waiter is a head too. So no caller depends on another caller's future, and a key that other clients have
/// deleted is noticed.
#[derive(Debug, Default)]
pub struct WaitQueue {
    queues: Mutex<HashMap<Key, KeyQueue>>,
    next: AtomicU64,
    is_closed: AtomicBool,
    subscriptions: Subscriptions,
    observers: Observers,
    detached: Detached,
}

/// The waiters of one key, and the last outcome of their requests.
#[derive(Debug, Default)]
struct KeyQueue {
    waiters: BTreeMap<u64, Arc<Waiter>>,
    /// The number of responses that the server has given to these waiters.
    responses: u64,
    /// The error of the last request; `None` after a response.
    error: Option<BackendError>,
}

impl KeyQueue {
    /// Returns the waiters that may send requests: the first that was not passed, and those before it.
    fn heads(&self) -> impl Iterator<Item = (u64, &Arc<Waiter>)> {
        let mut is_behind = false;
        let waiters = self.waiters.iter().map(|(&sequence, waiter)| (sequence, waiter));
        waiters.take_while(move |(_, waiter)| {
            let was_behind = is_behind;
            is_behind |= !waiter.is_passed();
            !was_behind
        })
    }

    fn is_head(&self, sequence: u64) -> bool {
        self.heads().any(|(head, _)| head == sequence)
    }

    fn notify_heads(&self) {
        self.heads().for_each(|(_, waiter)| waiter.notify());
    }
}

impl WaitQueue {
    /// Joins the queue of the lock at its end; `None` if the caller does not wait.
    ///
    /// No caller waits for one ahead that wants permits, or that only polls: each of them sends its own requests.
    #[must_use]
    pub fn join_lock(self: &Arc<Self>, options: &LockOptions) -> Option<Ticket> {
        let is_independent = options.permits.is_some() || options.poll_interval.is_some();
        (!options.wait.is_zero()).then(|| self.join_as(&options.key, is_independent))
    }

    /// Joins the queue of `key` at its end.
    pub fn join(self: &Arc<Self>, key: &Key) -> Ticket {
        self.join_as(key, false)
    }

    fn join_as(self: &Arc<Self>, key: &Key, is_independent: bool) -> Ticket {
        let mut queues = self.lock();
        // Under the lock, so that no waiter comes to stand ahead of a head.
        let sequence = self.next.fetch_add(1, Ordering::Relaxed);
        let queue = queues.entry(key.clone()).or_default();
        let waiter = Arc::new(Waiter::new(queue.responses, is_independent));
        queue.waiters.insert(sequence, Arc::clone(&waiter));
        if queue.is_head(sequence) {
            waiter.become_head();
        }
        drop(queues);
        Ticket(TicketView { queue: Arc::clone(self), key: key.clone(), sequence, waiter })
    }

    /// Returns the length of the queue of `key`, including the holder.
    #[must_use]
    pub fn len(&self, key: &Key) -> usize {
        self.lock().get(key).map_or(0, |queue| queue.waiters.len())
    }

    /// Notifies the head of the queue of `key`, and the key's observers, that the key changed.
    pub fn notify_head(&self, key: &Key) {
        self.observers.notify(key);
        if let Some(queue) = self.lock().get(key) {
            queue.notify_heads();
        }
    }

    /// Delivers a message of the server's queue to its waiter. Returns `false` if this client neither waits nor holds the lock
    /// with that token: then the lock must be declined.
    #[must_use]
    pub fn deliver(&self, message: &QueueMessage) -> bool {
        let queues = self.lock();
        let mut waiters =
            queues.get(&message.key).into_iter().flat_map(|queue| queue.waiters.values());
        waiters.any(|waiter| waiter.deliver(message.waiter, message.event))
            || self.detached.contains(message.waiter)
    }

    /// Withdraws a hand-over that was delivered, but not taken: the waiter's future is not polled. Returns whether there was
    /// one. Then the lock must be declined.
    #[must_use]
    pub fn withdraw_hand_over(&self, key: &Key, waiter: WaiterId) -> bool {
        let queues = self.lock();
        let mut waiters = queues.get(key).into_iter().flat_map(|queue| queue.waiters.values());
        waiters.any(|of_key| of_key.withdraw_hand_over(waiter))
    }

    /// Records whether the deployment has queues.
    pub fn set_support(&self, support: QueueSupport) {
        self.subscriptions.set_support(support);
    }

    /// Records whether the client receives the messages of the server's queues. Without them, waiters cannot join those.
    pub fn set_subscribed(&self, is_subscribed: bool) {
        self.subscriptions.set_all(is_subscribed);
    }

    /// Records whether the client receives the messages about the locks in `slot` of a cluster, and notifies the heads of
    /// their queues.
    pub fn set_slot_subscribed(&self, at: u16, is_subscribed: bool) {
        self.subscriptions.set_slot(at, is_subscribed);
        self.notify_heads_where(|key| slot(key.as_bytes()) == at);
    }

    /// Notifies the head of every queue, and every observer, because any key may have changed.
    pub fn notify_all(&self) {
        self.observers.notify_all();
        self.notify_heads_where(|_| true);
    }

    fn notify_heads_where(&self, is_concerned: impl Fn(&Key) -> bool) {
        let queues = self.lock();
        let mut in_order: Vec<_> = queues.iter().filter(|(key, _)| is_concerned(key)).collect();
        // In a fixed order, because a run must replay.
        in_order.sort_unstable_by_key(|(key, _)| key.as_bytes());
        in_order.into_iter().for_each(|(_, queue)| queue.notify_heads());
    }

    /// Closes the queue: every waiter and observer is woken, and its machine ends.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.observers.notify_all();
        let queues = self.lock();
        queues.values().flat_map(|queue| queue.waiters.values()).for_each(|waiter| waiter.notify());
    }

    /// Returns how long a waiter with this time limit leaves to those ahead of it.
    #[must_use]
    pub fn max_delay(limit: Duration) -> Duration {
        (limit / 4).clamp(Duration::from_millis(1), MAX_DELAY)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, KeyQueue>> {
        lock_ignoring_poison(&self.queues)
    }
}

/// A place in the queue of one key. Dropping it leaves the queue and notifies the next head.
pub struct Ticket(TicketView);

impl Ticket {
    /// Returns a view of the ticket for its state machine.
    #[must_use]
    pub fn view(&self) -> TicketView {
        self.0.clone()
    }

    /// Returns whether the ticket is a head of its queue.
    #[must_use]
    pub fn is_head(&self) -> bool {
        self.0.is_head_of_queue()
    }

    /// Returns a listener for the ticket's notifications. The first one also reports those since the ticket was made. The caller
    /// must listen again before it calls [`Ticket::take_event`].
    #[must_use]
    pub fn listen(&self) -> EventListener {
        self.0.waiter.listen()
    }

    /// Takes the notification since the last call.
    #[must_use]
    pub fn take_event(&self) -> Option<Notification> {
        if let Some((waiter, event)) = self.0.waiter.take_queue_event() {
            return Some(Notification::Queue(waiter, event));
        }
        let is_notified = self.0.waiter.take_notification();
        if !self.is_head() {
            return None;
        }
        let is_new = self.0.waiter.become_head();
        Some(if is_notified && !is_new { Notification::KeyChanged } else { Notification::Head })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let TicketView { queue, key, sequence, waiter } = &self.0;
        let mut queues = queue.lock();
        let Some(of_key) = queues.get_mut(key) else { return };
        let was_head = of_key.is_head(*sequence);
        of_key.waiters.remove(sequence);
        if of_key.waiters.is_empty() {
            queues.remove(key);
        } else if waiter.is_independent() {
            // Nobody waits for it. The server hands permits over, and tells whoever gets them.
        } else if was_head {
            of_key.notify_heads();
        } else if let Some((_, next)) = of_key.waiters.range(sequence..).next() {
            // Its next check was set for a longer line.
            next.notify();
        }
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TicketView { key, sequence, .. } = &self.0;
        f.debug_struct("Ticket").field("key", key).field("ticket", sequence).finish()
    }
}

impl TicketView {
    /// Returns whether the ticket is a head of its queue. The machine then starts, and needs no notification for that.
    #[must_use]
    pub fn is_head(&self) -> bool {
        let is_head = self.is_head_of_queue();
        if is_head {
            self.waiter.become_head();
        }
        is_head
    }

    fn is_head_of_queue(&self) -> bool {
        // A head stays one.
        self.waiter.is_head()
            || self.queue.lock().get(&self.key).is_some_and(|queue| queue.is_head(self.sequence))
    }

    /// Returns whether the client can use the server's queue for this key: it receives the messages, and was not refused.
    #[must_use]
    pub fn can_use_queue(&self, now: Timestamp) -> bool {
        self.queue.subscriptions.has(&self.key, now)
    }

    /// Returns whether the waiters of other clients stand in the server's queue, where a release finds them.
    #[must_use]
    pub fn has_queued_contenders(&self, now: Timestamp) -> bool {
        self.queue.subscriptions.is_supported(now)
    }

    /// Returns whether the server has refused its queues to this user a moment ago.
    #[must_use]
    pub fn is_queue_refused(&self, now: Timestamp) -> bool {
        self.queue.subscriptions.is_refused(now)
    }

    /// Records that the server refuses its queues to this user. No waiter of the client joins one before `until`.
    pub fn refuse_queue(&self, until: Timestamp) {
        self.queue.subscriptions.refuse(until);
    }

    /// Returns whether the client has a channel per slot, as in a cluster.
    #[must_use]
    pub fn is_sharded(&self) -> bool {
        self.queue.subscriptions.is_sharded()
    }

    /// Returns whether the client was closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.queue.is_closed.load(Ordering::SeqCst)
    }

    /// Passes the waiters ahead that have not acted for `max_delay` after they should have, and notifies the next head,
    /// which may be this waiter. Returns the time of the next check.
    ///
    /// The waiter passes nobody before it has waited for `max_delay`: the release of a lock that was held for long may be
    /// under way.
    #[must_use]
    pub fn check_heads(&self, max_delay: Duration, now: Timestamp) -> Timestamp {
        let queues = self.queue.lock();
        let Some(queue) = queues.get(&self.key) else { return now + max_delay };
        let ahead = || queue.waiters.range(..self.sequence).map(|(_, waiter)| waiter);
        let may_pass = self.waiter.waits_since(now) + max_delay <= now;
        let mut overdue_at = Timestamp::NEVER;
        for waiter in ahead().filter(|waiter| !waiter.is_passed()) {
            let at = waiter.overdue_at(max_delay, now);
            if at > now || !may_pass {
                overdue_at = at;
                break;
            }
            waiter.pass();
            queue.notify_heads();
        }
        let is_next = queue.is_head(self.sequence);
        if is_next {
            self.waiter.notify();
        }
        let count = ahead().filter(|waiter| !waiter.is_passed()).take(MAX_COUNTED as usize).count();
        let next = now + max_delay * u32::try_from(count).unwrap_or(MAX_COUNTED).max(1);
        // The next in line passes a late waiter in time.
        if count == 1 && overdue_at > now { next.min(overdue_at) } else { next }
    }

    /// Records the outcome of a request, for the waiters behind.
    pub fn record_outcome(&self, error: Option<&BackendError>) {
        if let Some(queue) = self.queue.lock().get_mut(&self.key) {
            queue.responses += u64::from(error.is_none());
            queue.error = error.cloned();
        }
    }

    /// Returns what the waiters ahead have learned of the server since this one joined. If they have learned nothing, it
    /// passes them, because the caller now asks by itself.
    #[must_use]
    pub fn outcome(&self) -> QueueOutcome {
        let queues = self.queue.lock();
        let Some(queue) = queues.get(&self.key) else { return QueueOutcome::Silent };
        let is_held = || queue.waiters.values().any(|waiter| waiter.is_done());
        match &queue.error {
            Some(error) => QueueOutcome::Failed(error.clone()),
            None if queue.responses > self.waiter.responses_at_join() || is_held() => {
                QueueOutcome::Responded
            }
            None => {
                queue.waiters.range(..self.sequence).for_each(|(_, waiter)| waiter.pass());
                QueueOutcome::Silent
            }
        }
    }
}
