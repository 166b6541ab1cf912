//! Tests of the order of waiters, of their notifications, of waiters that do not act, and of the close.

use event_listener::Listener;

use super::*;
use crate::{Permits, Token, Ttl};

fn at(ms: u64) -> Timestamp {
    Timestamp::from_nanos(1 << 40) + Duration::from_millis(ms)
}

const MAX_DELAY: Duration = Duration::from_millis(100);

fn queue() -> (Arc<WaitQueue>, Key) {
    (Arc::default(), Key::new("k").unwrap())
}

const HANDED_OVER: QueueEvent = QueueEvent::HandedOver { fence: None };

fn id(name: &str) -> WaiterId {
    WaiterId::new(&Token::from_bytes(name))
}

fn message(key: &Key, name: &str, event: QueueEvent) -> QueueMessage {
    QueueMessage { key: key.clone(), waiter: id(name), event }
}

fn is_woken(listener: EventListener) -> bool {
    listener.wait_timeout(Duration::ZERO).is_some()
}

#[test]
fn queue_is_fifo_and_leaves_no_entry() {
    let (queue, key) = queue();
    let other = Key::new("o").unwrap();
    let (a, b, c) = (queue.join(&key), queue.join(&key), queue.join(&key));
    assert!(queue.join(&other).is_head());
    assert!(a.is_head() && !b.is_head() && !c.is_head());

    let notification = c.listen();
    drop(b);
    assert!(!c.is_head(), "leaving from the middle moves nobody to the front");
    drop(a);
    assert!(c.is_head());
    notification.wait_timeout(Duration::from_secs(10)).expect("rung when its turn came");
    drop(c);
    assert!(queue.lock().is_empty(), "nothing is kept for keys that nobody waits for");
}

#[test]
fn unpolled_head_is_passed() {
    let (queue, key) = queue();
    let (a, b, c) = (queue.join(&key), queue.join(&key), queue.join(&key));
    a.view().set_due(at(1_000));
    b.view().set_due(at(1_000));
    assert_eq!(b.view().check_heads(MAX_DELAY, at(0)), at(100));
    assert_eq!(c.view().check_heads(MAX_DELAY, at(0)), at(200), "the third looks less often");
    assert!(!b.is_head(), "the head has nothing to do yet");

    queue.notify_head(&key);
    _ = b.view().check_heads(MAX_DELAY, at(100));
    assert!(!b.is_head(), "the head was just notified");
    _ = b.view().check_heads(MAX_DELAY, at(200));
    assert!(b.is_head() && !c.is_head());
    assert_eq!(b.take_event(), Some(Notification::Head), "its turn has come");

    // The next head is not polled either.
    _ = c.view().check_heads(MAX_DELAY, at(2_000));
    assert_eq!(c.take_event(), Some(Notification::Head));
    queue.notify_head(&key);
    for ticket in [&a, &b, &c] {
        assert_eq!(ticket.take_event(), Some(Notification::KeyChanged), "{ticket:?}");
    }
}

#[test]
fn long_holder_is_passed_but_no_active_waiter() {
    let (queue, key) = queue();
    let (holder, b, c) = (queue.join(&key), queue.join(&key), queue.join(&key));
    holder.view().set_done(at(0));
    _ = b.view().check_heads(MAX_DELAY, at(0));
    _ = b.view().check_heads(MAX_DELAY, at(99));
    assert!(!b.is_head());
    _ = b.view().check_heads(MAX_DELAY, at(100));
    assert!(b.is_head(), "it sees by itself whether the key is still there");
    for now in (100..10_000).step_by(50) {
        b.view().set_due(at(now + 60));
        _ = c.view().check_heads(MAX_DELAY, at(now));
    }
    assert!(!c.is_head(), "one waiter at a time");
    assert!(b.take_event().is_some());
    drop(holder);
    assert_eq!(b.take_event(), Some(Notification::KeyChanged), "the local release is told");
}

#[test]
fn outcome_is_that_of_the_last_request() {
    let (queue, key) = queue();
    let error = BackendError::new(crate::BackendErrorKind::Unreachable, "gone");
    let (a, b) = (queue.join(&key), queue.join(&key));
    a.view().record_outcome(Some(&error));
    assert!(matches!(b.view().outcome(), QueueOutcome::Failed(_)));
    a.view().record_outcome(None);
    assert!(matches!(b.view().outcome(), QueueOutcome::Responded));
    let c = queue.join(&key);
    assert!(matches!(c.view().outcome(), QueueOutcome::Silent), "nothing was said since it came");
    assert!(c.is_head(), "it asks by itself");
    a.view().set_done(at(0));
    let d = queue.join(&key);
    assert!(matches!(d.view().outcome(), QueueOutcome::Responded), "the lock is held");
}

#[test]
fn close_wakes_every_waiter() {
    let (queue, key) = queue();
    let tickets = [queue.join(&key), queue.join(&key), queue.join(&key)];
    let notified = tickets.each_ref().map(Ticket::listen);
    queue.close();
    for (ticket, notified) in tickets.iter().zip(notified) {
        notified.wait_timeout(Duration::from_secs(10)).expect("woken");
        assert!(ticket.view().is_closed());
    }
    assert!(queue.join(&key).view().is_closed(), "whoever comes late is told as well");
}

#[test]
fn new_waiter_leaves_time_for_a_release_under_way() {
    let (queue, key) = queue();
    let (holder, b) = (queue.join(&key), queue.join(&key));
    holder.view().set_done(at(0));
    _ = b.view().check_heads(MAX_DELAY, at(5_000));
    assert!(!b.is_head(), "the holder was there for long, and may be releasing the lock");
    _ = b.view().check_heads(MAX_DELAY, at(5_100));
    assert!(b.is_head());
}

#[test]
fn server_event_reaches_the_waiter_that_it_names() {
    let (queue, key) = queue();
    let (_holder, waiter) = (queue.join(&key), queue.join(&key));
    let deliver = |name, event| queue.deliver(&message(&key, name, event));
    assert!(!deliver("a", HANDED_OVER), "a waiter that this client does not know");

    waiter.view().set_waiter_id(id("a"));
    let notification = waiter.listen();
    assert!(deliver("a", HANDED_OVER) && deliver("a", QueueEvent::EnterAgain));
    notification.wait();
    assert_eq!(waiter.take_event(), Some(Notification::Queue(id("a"), HANDED_OVER)));
    assert_eq!(waiter.take_event(), None);

    waiter.view().set_waiter_id(id("b"));
    assert!(!deliver("a", HANDED_OVER), "an earlier token");
}

#[test]
fn callers_that_wait_for_permits_are_all_heads() {
    let (queue, key) = queue();
    let permits = Some(Permits::READ);
    let options = |wait| LockOptions { wait, permits, ..LockOptions::new(key.clone()) };
    assert!(queue.join_lock(&options(Duration::ZERO)).is_none());
    let [a, b] = [(); 2].map(|()| queue.join_lock(&options(MAX_DELAY)).unwrap());
    assert_eq!((queue.len(&key), b.is_head()), (2, true));
    drop(a);
    assert!(!is_woken(b.listen()), "the server notifies whoever gets the permit");
}

#[test]
fn max_delay_is_a_quarter_of_the_limit_within_bounds() {
    for (limit, delay) in [(0, 1), (400, 100), (60_000, 500)] {
        let [limit, delay] = [limit, delay].map(Duration::from_millis);
        assert_eq!(WaitQueue::max_delay(limit), delay);
    }
}

#[test]
fn only_the_next_waiter_checks_when_a_head_is_late() {
    for (place, now, next_check) in [(1, 30, 100), (2, 30, 230), (1, 100, 200)] {
        let (queue, key) = queue();
        let tickets = [(); 3].map(|()| queue.join(&key));
        tickets[0].view().set_due(at(0));
        assert_eq!(tickets[place].view().check_heads(MAX_DELAY, at(now)), at(next_check));
    }
}

#[test]
fn view_of_a_dropped_ticket_checks_after_the_delay() {
    let (queue, key) = queue();
    let view = queue.join(&key).view();
    assert_eq!(view.check_heads(MAX_DELAY, at(0)), at(100));
}

#[test]
fn only_the_first_listener_reports_earlier_wakeups() {
    let (queue, key) = queue();
    let (head, behind) = (queue.join(&key), queue.join(&key));
    queue.notify_head(&key);
    assert!(is_woken(head.listen()) && !is_woken(head.listen()));
    assert!(!is_woken(behind.listen()));
}

#[test]
fn change_behind_a_server_event_wakes_again() {
    for has_changed in [true, false] {
        let (queue, key) = queue();
        let ticket = queue.join(&key);
        ticket.view().set_waiter_id(id("a"));
        drop(ticket.listen());
        assert!(queue.deliver(&message(&key, "a", QueueEvent::EnterAgain)));
        if has_changed {
            queue.notify_head(&key);
        }
        let listener = ticket.listen();
        assert!(matches!(ticket.take_event(), Some(Notification::Queue(..))));
        assert_eq!(is_woken(listener), has_changed);
        let listener = ticket.listen();
        let next = if has_changed { Notification::KeyChanged } else { Notification::Head };
        assert_eq!((ticket.take_event(), is_woken(listener)), (Some(next), false));
    }
}

#[test]
fn only_an_untaken_hand_over_is_withdrawn() {
    for (event, name, is_withdrawn) in
        [(HANDED_OVER, "a", true), (HANDED_OVER, "b", false), (QueueEvent::EnterAgain, "a", false)]
    {
        let (queue, key) = queue();
        let ticket = queue.join(&key);
        ticket.view().set_waiter_id(id("a"));
        assert!(queue.deliver(&message(&key, "a", event)));
        assert_eq!(queue.withdraw_hand_over(&key, id(name)), is_withdrawn);
        assert_eq!(ticket.view().claim(), !is_withdrawn);
    }
}

#[test]
fn place_is_transferred_only_before_a_hand_over() {
    for (is_handed_over, is_withdrawn) in [(false, false), (true, false), (true, true)] {
        let (queue, key) = queue();
        let (leaving, next) = (queue.join(&key), queue.join(&key));
        let terms = LeaseTerms { ttl: Ttl::DEFAULT, confirm: None };
        leaving.view().set_waiter_id(id("a"));
        next.view().accept_transfer(terms);
        assert!(!is_handed_over || queue.deliver(&message(&key, "a", HANDED_OVER)));
        assert!(!is_withdrawn || queue.withdraw_hand_over(&key, id("a")));
        let place = QueuePlace { token: Token::from_bytes("a"), lease_start: at(0) };
        assert_eq!(leaving.view().transfer_place(terms, place), !is_handed_over);
    }
}

#[test]
fn lease_that_its_successor_did_not_take_comes_back() {
    let (queue, key) = queue();
    let (holder, next) = (queue.join(&key), queue.join(&key));
    let terms = LeaseTerms { ttl: Ttl::DEFAULT, confirm: None };
    holder.view().set_waiter_id(id("a"));
    next.view().accept_transfer(terms);
    let tenure = Tenure { since: at(0), transfers: 1, last: 1 };
    let lease = LeaseTransfer { token: Token::from_bytes("a"), valid_until: at(500), tenure };
    let successor = holder.view().transfer_lease(terms, lease).unwrap();
    // A late message about the hand-over to the holder must not free the lock.
    assert!(queue.deliver(&message(&key, "a", HANDED_OVER)));
    assert!(!queue.withdraw_hand_over(&key, id("a")));
    assert!(successor.withdraw().is_some() && next.view().close_transfers().is_none());
}

#[test]
fn last_detached_waiters_are_still_known() {
    let (queue, key) = queue();
    for number in 0..=1_024 {
        let ticket = queue.join(&key);
        ticket.view().set_waiter_id(id(&number.to_string()));
        ticket.view().record_detach();
    }
    let is_known = |name| queue.deliver(&message(&key, name, HANDED_OVER));
    assert_eq!(["0", "1", "1024"].map(is_known), [false, true, true]);
}

#[test]
fn refusal_suspends_a_supported_queue() {
    for support in [QueueSupport::Full, QueueSupport::Full, QueueSupport::None] {
        let (queue, key) = queue();
        let view = queue.join(&key).view();
        queue.set_support(support);
        view.refuse_queue(at(100));
        assert!(view.is_queue_refused(at(99)) && !view.is_queue_refused(at(100)));
        assert!(!view.has_queued_contenders(at(99)));
        assert_eq!(view.has_queued_contenders(at(100)), support == QueueSupport::Full);
    }
}

#[test]
fn slot_subscription_concerns_only_its_own_keys() {
    let (queue, key) = queue();
    let (own, other) = (queue.join(&key), queue.join(&Key::new("o").unwrap()));
    assert!(!own.view().is_sharded());
    queue.set_slot_subscribed(slot(key.as_bytes()), true);
    assert!(own.view().is_sharded() && other.view().has_queued_contenders(at(0)));
    assert!(is_woken(own.listen()) && !is_woken(other.listen()));
    assert!(own.view().can_use_queue(at(0)) && !other.view().can_use_queue(at(0)));
    queue.set_subscribed(false);
    assert!(!own.view().can_use_queue(at(0)));
}

#[test]
fn observer_learns_of_changes_until_it_is_dropped() {
    let (queue, key) = queue();
    let (own, other) = (queue.observe(key.clone()), queue.observe(Key::new("o").unwrap()));
    queue.notify_head(&key);
    assert!(own.take_change() && !own.take_change() && !other.take_change());
    let listener = other.listen();
    queue.notify_all();
    assert!(is_woken(listener) && other.take_change());
    let listener = own.listen();
    drop(own);
    queue.notify_head(&key);
    assert!(!is_woken(listener));
}
