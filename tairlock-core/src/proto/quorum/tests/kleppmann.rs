//! The scenarios of Martin Kleppmann's critique of Redlock, each with its guarantee and with the harm that only a fence
//! prevents: <https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html>.

use super::*;
use crate::{options::LockOptions, proto};

/// Returns servers of which the first holder has a bare majority. The two others were down, and are up again.
fn held_by_a_bare_majority() -> Servers {
    let mut servers = Servers::new(5);
    (servers.links[3], servers.links[4]) = (Link::Down, Link::Down);
    assert_eq!(servers.request(&acquire("a")).unwrap(), Response::Granted);
    servers.links = vec![Link::Up; 5];
    servers.unacked = UnackedReleases::none(servers.quorum);
    servers
}

/// Requires one more than a bare majority: one server that loses its data then grants the lock to no other client.
fn one_more_is_needed(servers: &mut Servers) {
    servers.quorum = Quorum::new(5, Some(4)).unwrap();
}

#[test]
fn k1_clock_jump_allows_second_vote_and_is_detected() {
    let mut servers = held_by_a_bare_majority();
    servers.ahead[2] = Duration::from_secs(60);
    // Only a fence prevents this: the first holder does not know before its next renewal.
    assert_eq!(servers.request(&acquire("b")).unwrap(), Response::Granted);
    // The guarantee: the renewal reports the loss, and re-acquires no member.
    assert_eq!(each(servers.request(&renew("a"))).unwrap(), Response::HeldByOther);
    assert_eq!((servers.holders("a"), servers.holders("b")), (2, 3));
}

#[test]
fn k2_empty_restart_votes_twice_in_bare_majority() {
    let mut servers = held_by_a_bare_majority();
    servers.stores[2] = Store::new();
    assert_eq!(servers.request(&acquire("b")).unwrap(), Response::Granted);
    assert_eq!(each(servers.request(&renew("a"))).unwrap(), Response::HeldByOther);
    // With four of five, no other client acquires the lock, and the holder keeps it.
    let mut servers = Servers::new(5);
    one_more_is_needed(&mut servers);
    servers.links[4] = Link::Down;
    assert_eq!(servers.request(&acquire("a")).unwrap(), Response::Granted);
    servers.links[4] = Link::Up;
    servers.stores[2] = Store::new();
    servers.unacked = UnackedReleases::none(servers.quorum);
    assert_eq!(servers.request(&acquire("b")).unwrap(), split(&["a"; 3], 1));
    assert_eq!((servers.holders("a"), servers.holders("b")), (3, 0));
}

#[test]
fn k3_pause_during_request_grants_and_leaves_nothing() {
    let mut servers = Servers::new(5);
    let request = LockOptions { wait: Duration::ZERO, ..LockOptions::new(key()) };
    let token = Token::from_bytes("a");
    let mut sent_ops =
        proto::Acquire::new(&std::sync::Arc::default(), &request, token, TIMEOUT, 7, servers.now);
    let Step::Send { id, op, .. } = sent_ops.poll(servers.now) else { panic!("to be asked") };
    let reply = servers.request(&op);
    assert_eq!(reply.as_ref().unwrap(), &Response::Granted);
    // The client pauses for a TTL before it takes the reply.
    servers.now = servers.now + request.ttl.validity();
    sent_ops.handle(Event::Reply(id, reply), servers.now);
    // The caller's time is over, so that the lease manager takes the grant back.
    let Step::Done(proto::AcquireOutcome::Failed(error)) = sent_ops.poll(servers.now) else {
        panic!("to have failed")
    };
    assert!(error.to_string().contains("the ttl is too short"), "{error}");
    for token in sent_ops.orphaned_tokens() {
        servers.request(&Op::Release { key: key(), token }).unwrap();
    }
    assert_eq!(servers.holders("a"), 0);
}

/// K4: every lock allows a pause after the check. `paused_holder.rs` shows that on a real server,
/// and that the data store must refuse the late write by its fence. A quorum issues no fence.
#[test]
fn k5_quorum_issues_no_fence() {
    let mut servers = Servers::new(5);
    let Op::Acquire { key, token, ttl } = acquire("a") else { unreachable!() };
    let error = servers
        .request(&Op::AcquireFenced { key, token, ttl, retention: crate::FenceRetention::DEFAULT })
        .unwrap_err();
    assert_eq!(error.kind(), BackendErrorKind::Unsupported);
    assert!(servers.sent.is_empty());
}

#[test]
fn k6_split_vote_retries_are_desynchronized() {
    let servers = Servers::new(4);
    let request = LockOptions { wait: Duration::from_secs(60), ..LockOptions::new(key()) };
    let mut again = Vec::new();
    for seed in 0..8 {
        let token = Token::from_bytes(seed.to_string());
        let mut sent_ops = proto::Acquire::new(
            &std::sync::Arc::default(),
            &request,
            token,
            TIMEOUT,
            seed,
            servers.now,
        );
        let Step::Send { id, .. } = sent_ops.poll(servers.now) else { panic!("to be asked") };
        sent_ops.handle(Event::Reply(id, Ok(Response::Busy)), servers.now);
        // A quorum has no listener.
        let Step::Send { id, .. } = sent_ops.poll(servers.now) else { panic!("to listen") };
        let unsupported = BackendError::new(BackendErrorKind::Unsupported, "nobody");
        sent_ops.handle(Event::Reply(id, Err(unsupported)), servers.now);
        let Step::Wait(until) = sent_ops.poll(servers.now) else { panic!("to pause") };
        again.push(until);
    }
    again.sort_unstable();
    again.dedup();
    assert!(again.len() > 6, "{again:?}");
}
