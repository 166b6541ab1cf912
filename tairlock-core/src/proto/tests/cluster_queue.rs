//! The server's queue in a cluster, with its channels and moving slots, and for a user without the permission.

use super::{
    server_queue::{Enqueued, channel, client, queued},
    *,
};
use crate::{
    key::slot::slot,
    op::{EnterMode, QueueEntry},
};

#[test]
fn waiter_has_hints_while_its_slot_has_a_channel() {
    let (keys, own) = (client(None), slot(key().as_bytes()));
    let mut machine = caller(&keys, &request(30_000, 600_000), "me", at(0));
    // Returns the channel of the next *enter*, and whether a read follows, which requests a subscription.
    let mut enter = |now| {
        let (mut channels, mut reads) = (Vec::new(), false);
        while let Step::Send { id, op, .. } = machine.poll(now) {
            let reply = match op {
                Op::Acquire { .. } => Response::Busy,
                Op::Enter(entry) => {
                    channels.push(entry.channel);
                    queued(2, None)
                }
                _ => {
                    reads = true;
                    Response::Ttl(None)
                }
            };
            machine.handle(Event::Reply(id, Ok(reply)), now);
        }
        (channels, reads)
    };
    assert_eq!(enter(at(0)), (vec![None], true));
    keys.set_slot_channel(own + 1, Some(channel()));
    assert_eq!(enter(at(0)), (vec![], false));
    keys.set_slot_channel(own, Some(channel()));
    assert_eq!(enter(at(0)), (vec![Some(channel().for_slot_of(&key()))], false));
    // The node no longer serves the slot.
    keys.set_slot_channel(own, None);
    assert_eq!(enter(at(2)), (vec![None], true));
}

/// Scripts on several keys fail with `TRYAGAIN`.
#[test]
fn waiter_polls_while_its_slot_moves_and_keeps_its_place() {
    let moving = BackendError::from_server("TRYAGAIN", "Multiple keys request during rehashing");
    let mut of = Enqueued::new(&request(30_000, 600_000));
    let (mut now, mut polls) = (at(1_000), 0);
    while polls < 20 {
        let until = run(&mut of.machine, now, |op| match op {
            Op::Enter(_) => Err(moving.clone()),
            Op::Acquire { token: sent, .. } if *sent != token("me") => {
                polls += 1;
                Ok(Response::Busy)
            }
            op => panic!("{op:?}"),
        });
        now = until.unwrap_err();
    }
    assert!(now > at(1_300), "{now:?}: a hot loop");
    assert!(of.poll(now).is_err());
    let (_, Op::Enter(QueueEntry { mode, .. })) = of.sent[0] else { panic!("{:?}", of.sent) };
    assert!(matches!(mode, EnterMode::Join(Some(_))), "{mode:?}");
}

/// A user without the permission pays for it once a minute, not with each lock.
#[test]
fn refused_queue_is_not_tried_for_each_lock() {
    let keys = client(Some(channel()));
    for (now, enters) in [(at(0), 1), (at(59_000), 0), (at(60_000), 1)] {
        let mut machine = caller(&keys, &request(30_000, 600_000), "me", now);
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
