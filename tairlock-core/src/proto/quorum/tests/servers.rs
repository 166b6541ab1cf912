//! [`Servers`]: several embedded servers behind links that can fail.

use super::super::*;
use crate::{Key, Token, Ttl, memory::Store, op::Renewal};

pub(super) const TIMEOUT: Duration = Duration::from_millis(300);

pub(super) fn key() -> Key {
    Key::new("k").unwrap()
}

pub(super) fn acquire(token: &str) -> Op {
    let (token, ttl) = (Token::from_bytes(token), Ttl::new(Duration::from_secs(9)).unwrap());
    Op::Acquire { key: key(), token, ttl }
}

pub(super) fn release(token: &str) -> Op {
    Op::Release { key: key(), token: Token::from_bytes(token) }
}

pub(super) fn renew(token: &str) -> Op {
    let (token, ttl) = (Token::from_bytes(token), Ttl::new(Duration::from_secs(9)).unwrap());
    Op::RenewBatch(vec![Renewal { key: key(), token, ttl, lease: None }])
}

/// The fate of a request to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Up,
    /// Refuses connections.
    Down,
    /// Executes requests, but its replies are lost.
    Mute,
    /// Neither executes requests nor replies.
    Deaf,
}

pub(super) struct Servers {
    pub(super) stores: Vec<Store>,
    pub(super) links: Vec<Link>,
    pub(super) quorum: Quorum,
    pub(super) unacked: UnackedReleases,
    pub(super) now: Timestamp,
    /// The time by which each server's clock is ahead.
    pub(super) ahead: Vec<Duration>,
    pub(super) sent: Vec<(usize, Op)>,
}

impl Servers {
    pub(super) fn new(nodes: usize) -> Self {
        let quorum = Quorum::new(nodes, None).unwrap();
        Self {
            stores: (0..nodes).map(|_| Store::new()).collect(),
            links: vec![Link::Up; nodes],
            quorum,
            unacked: UnackedReleases::none(quorum),
            now: Timestamp::from_nanos(1_000_000_000),
            ahead: vec![Duration::ZERO; nodes],
            sent: Vec::new(),
        }
    }

    /// Sends `op` until the result. A silent server stays silent until the deadline.
    pub(super) fn request(&mut self, op: &Op) -> Result<Response, BackendError> {
        let mut round = QuorumRequest::new(op, self.quorum, TIMEOUT, self.unacked.clone());
        let (mut ready, mut silent) = (Vec::new(), Vec::new());
        loop {
            match round.poll(self.now) {
                Step::Send { id, channel: node, op, timeout } => {
                    self.sent.push((node, op.clone()));
                    let silence = BackendError::ambiguous(BackendErrorKind::Timeout, "silence");
                    let then = self.now + self.ahead[node];
                    match self.links[node] {
                        Link::Up => ready.push((id, self.stores[node].apply(&op, then))),
                        Link::Down => {
                            ready.push((
                                id,
                                Err(BackendError::new(BackendErrorKind::Unreachable, "down")),
                            ));
                        }
                        Link::Mute => {
                            _ = self.stores[node].apply(&op, then);
                            silent.push((self.now + timeout, id, silence));
                        }
                        Link::Deaf => silent.push((self.now + timeout, id, silence)),
                    }
                }
                Step::Wait(until) => {
                    if let Some((id, reply)) = ready.pop() {
                        round.handle(Event::Reply(id, reply), self.now);
                        continue;
                    }
                    let next = silent.iter().map(|(at, ..)| *at).min();
                    self.now = next.map_or(until, |next| next.min(until));
                    assert_ne!(self.now, Timestamp::NEVER, "something is waited for");
                    silent.retain(|(at, id, error)| {
                        let still = *at > self.now;
                        if !still {
                            round.handle(Event::Reply(*id, Err(error.clone())), self.now);
                        }
                        still
                    });
                }
                Step::Done(output) => {
                    self.unacked = round.unacked();
                    return output;
                }
            }
        }
    }

    pub(super) fn holders(&mut self, token: &str) -> usize {
        let now = self.now;
        self.stores
            .iter_mut()
            .filter_map(|store| store.apply(&Op::Inspect(key()), now).ok())
            .filter(|seen| matches!(seen, Response::Holder(seen) if seen.token == Token::from_bytes(token)))
            .count()
    }
}

pub(super) fn each(response: Result<Response, BackendError>) -> Result<Response, BackendError> {
    let Ok(Response::Batch(mut each)) = response else { panic!("{response:?}") };
    each.remove(0)
}
