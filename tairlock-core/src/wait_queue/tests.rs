//! Tests of the order of waiters, of waiters that do not act, and of the close.

use event_listener::Listener;

use super::*;
use crate::Token;

fn at(ms: u64) -> Timestamp {
    Timestamp::from_nanos(1 << 40) + Duration::from_millis(ms)
}

const MAX_DELAY: Duration = Duration::from_millis(100);

fn queue() -> (Arc<WaitQueue>, Key) {
    (Arc::default(), Key::new("k").unwrap())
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
    let id = |name: &str| WaiterId::new(&Token::from_bytes(name));
    let deliver =
        |name, event| queue.deliver(&QueueMessage { key: key.clone(), waiter: id(name), event });
    let handed_over = QueueEvent::HandedOver { fence: None };
    assert!(!deliver("a", handed_over), "a waiter that this client does not know");

    waiter.view().set_waiter_id(id("a"));
    let notification = waiter.listen();
    assert!(deliver("a", handed_over) && deliver("a", QueueEvent::EnterAgain));
    notification.wait();
    assert_eq!(waiter.take_event(), Some(Notification::Queue(id("a"), handed_over)));
    assert_eq!(waiter.take_event(), None);

    waiter.view().set_waiter_id(id("b"));
    assert!(!deliver("a", handed_over), "an earlier token");
}
