//! A release by a user who may not publish: the first waiter gets its offer, and the others keep their places.

use tairlock::{Key, Token};
use tairlock_core::{
    Permits, Ttl,
    op::{EnterMode, MIN_OFFER, Op, PubSubChannel, QueueEntry, Response},
};
use tairlock_tests::{Server, exchange::send};

#[test]
fn release_without_publish_costs_no_place() {
    for permits in [None, Some(Permits::of_semaphore(1, 1))] {
        let server = Server::redis7().start().expect("a server");
        let (mut cli, key) = (server.cli(), Key::new("k").expect("a key"));
        let token = |name| Token::from_bytes(name).for_permits(permits);
        let (began, mut subscriber) = (std::time::Instant::now(), server.cli());
        let (mut messages, channel) = (subscriber.as_pubsub(), PubSubChannel::generate());
        messages.subscribe(&*channel.name).expect("a subscription");
        for name in ["holder", "a", "b", "c"] {
            let entry = QueueEntry::without_queue(&key, &token(name), Ttl::DEFAULT, None);
            let (mode, channel) = (EnterMode::Join(None), Some(channel.clone()));
            let enter = Op::Enter(QueueEntry { mode, channel, ..entry });
            send(&mut cli, &enter).expect("a grant or a place");
        }
        let deny = redis::cmd("ACL").arg(&["SETUSER", "default", "-publish"]).exec(&mut cli);
        deny.expect("a rule");
        let leave = Op::Leave { key: key.clone(), token: token("holder"), retain: None };
        assert_eq!(send(&mut cli, &leave), Ok(Response::Released));
        let waiters = send(&mut cli, &Op::CountWaiters(key.clone()));
        let entry = QueueEntry::without_queue(&key, &token("a"), Ttl::DEFAULT, None);
        let claim = send(&mut cli, &Op::Enter(QueueEntry { mode: EnterMode::Refresh, ..entry }));
        // The offer ends by itself.
        if began.elapsed() < MIN_OFFER {
            assert_eq!((waiters, claim), (Ok(Response::Waiters(2)), Ok(Response::AlreadyHeld)));
        }
    }
}
