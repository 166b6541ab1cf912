//! The server's queue in a cluster, with its channels and moving slots, and for a user without the permission.

use super::*;
use crate::{
    key::slot::slot,
    keys::Notification,
    op::{PubSubChannel, QueueEntry},
};

fn moving() -> BackendError {
    BackendError::from_server("TRYAGAIN", "Multiple keys request during rehashing of slot")
}

fn queued() -> Response {
    Response::Queued { position: 2, holder_ttl: None }
}

fn waiter(queue: &Arc<WaitQueue>) -> (Ticket, Acquire) {
    let ticket = queue.join(&key());
    let machine = acquire(&request(30_000, 600_000), at(0))
        .with_ticket(Some(ticket.view()))
        .with_server_queue(Some(PubSubChannel::generate()));
    (ticket, machine)
}

fn notify(ticket: &Ticket, machine: &mut Acquire, now: Timestamp) {
    let event = ticket.take_event();
    assert_eq!(event, Some(Notification::KeyChanged));
    machine.handle(event.unwrap().into(), now);
}

#[test]
fn waiter_joins_once_its_slot_has_a_channel() {
    let queue = Arc::<WaitQueue>::default();
    let (ticket, mut machine) = waiter(&queue);
    let until = run(&mut machine, at(0), |op| {
        assert!(matches!(op, Op::Acquire { .. }), "{op:?}");
        Ok(Response::Busy)
    });
    assert!(until.is_err());
    let own = slot(key().as_bytes());
    queue.set_slot_subscribed(own + 1, true);
    assert_ne!(ticket.take_event(), Some(Notification::KeyChanged));
    queue.set_slot_subscribed(own, true);
    notify(&ticket, &mut machine, at(1));
    let mut channels = Vec::new();
    let mut enter = |op: &Op| {
        let Op::Enter(QueueEntry { channel, .. }) = op else { panic!("{op:?}") };
        channels.push(channel.clone());
        Ok(queued())
    };
    assert_eq!(run(&mut machine, at(1), &mut enter).unwrap_err(), at(1_001));

    // The node no longer serves the slot. A query on the tracking connection requests the channel at the next one.
    queue.set_slot_subscribed(own, false);
    notify(&ticket, &mut machine, at(2));
    let Step::Send { id, op, .. } = machine.poll(at(2)) else { panic!() };
    machine.handle(Event::Reply(id, enter(&op)), at(2));
    let Step::Send { op: Op::QueryTtl { .. }, .. } = machine.poll(at(2)) else { panic!() };
    queue.set_slot_subscribed(own, true);
    notify(&ticket, &mut machine, at(3));
    assert_eq!(run(&mut machine, at(3), &mut enter).unwrap_err(), at(1_003));
    assert_eq!(channels.len(), 3);
    for channel in channels {
        assert!(channel.is_sharded && slot(&channel.name) == own);
    }
}

/// Scripts on several keys fail with `TRYAGAIN`. The waiter keeps its token, and so its place.
#[test]
fn waiter_polls_while_its_slot_moves() {
    let queue = Arc::<WaitQueue>::default();
    queue.set_slot_subscribed(slot(key().as_bytes()), true);
    let (_ticket, mut machine) = waiter(&queue);
    let mut replies = vec![Ok(queued()), Ok(Response::Busy)];
    assert!(run(&mut machine, at(0), |_| replies.pop().unwrap()).is_err());
    let (mut now, mut polls) = (at(1_000), 0);
    while polls < 20 {
        let until = run(&mut machine, now, |op| match op {
            Op::Enter(QueueEntry { is_refresh, token: of, .. }) => {
                assert!(*is_refresh && *of == token("me"));
                Err(moving())
            }
            Op::Acquire { .. } => {
                polls += 1;
                Ok(Response::Busy)
            }
            op => panic!("{op:?}"),
        });
        now = until.unwrap_err().max(now + ms(1));
    }
    assert!(now > at(1_300), "{now:?}: a hot loop");
    // The lock was handed over just before the slot moved, and the message was lost.
    let out = loop {
        let step = run(&mut machine, now, |op| match op {
            Op::Enter(_) => Err(moving()),
            _ => Ok(Response::AlreadyHeld),
        });
        match step {
            Ok(out) => break out,
            Err(until) => now = until,
        }
    };
    assert!(matches!(out, AcquireOutcome::Granted(GrantFacts { sent, .. }) if sent == at(0)));
}

/// A user without the permission pays for it once a minute, not with each lock.
#[test]
fn refused_queue_is_not_tried_for_each_lock() {
    let queue = Arc::<WaitQueue>::default();
    queue.set_subscribed(true);
    for (now, enters) in [(at(0), 1), (at(59_000), 0), (at(60_000), 1)] {
        let (_ticket, mut machine) = waiter(&queue);
        let mut sent = 0;
        let until = run(&mut machine, now, |op| match op {
            Op::Enter(_) => {
                sent += 1;
                Err(BackendError::new(BackendErrorKind::Permission, "NOPERM"))
            }
            _ => Ok(Response::Busy),
        });
        assert!(until.is_err() && sent == enters, "{sent} at {now:?}");
    }
}
