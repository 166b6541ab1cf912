//! The outcome of a renewal and of a release, for every state of up to five servers.

use super::*;

/// The time for which a member may be silent, and for which a decided vote waits for it.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(100);
const LINGER: Duration = Duration::from_millis(10);

/// The numbers of members that hold the token, hold no key, hold another token, and are silent.
#[derive(Clone, Copy, Debug)]
struct Members {
    own: usize,
    empty: usize,
    taken: usize,
    silent: usize,
}

impl Members {
    fn all() -> impl Iterator<Item = Self> {
        let counts =
            |n: usize| Self { own: n % 6, empty: n / 6 % 6, taken: n / 36 % 6, silent: n / 216 };
        (1..6 * 216).map(counts).filter(|members| members.nodes() <= 5)
    }

    fn nodes(self) -> usize {
        self.own + self.empty + self.taken + self.silent
    }

    fn is_majority(self, count: usize) -> bool {
        2 * count > self.nodes()
    }

    /// Returns the response if no majority holds the token, whatever the silent members hold.
    fn loss(self) -> Option<Response> {
        let is_taken = self.is_majority(self.taken);
        let loss = if is_taken { Response::HeldByOther } else { Response::KeyMissing };
        (!self.is_majority(self.own + self.silent)).then_some(loss)
    }

    fn start(self) -> Servers {
        let mut servers = Servers::new(self.nodes());
        for node in 0..self.own + self.taken {
            let token = if node < self.own { "own" } else { "other" };
            servers.stores[node].apply(&acquire(token), servers.now).unwrap();
        }
        servers.links[self.nodes() - self.silent..].fill(Link::Deaf);
        servers
    }
}

/// Returns the response; `None` for a vote without an outcome.
fn decided(reply: Result<Response, BackendError>) -> Option<Response> {
    let check = |error: &BackendError| {
        assert_eq!((error.kind(), error.is_ambiguous()), (BackendErrorKind::NoQuorum, true));
    };
    reply.inspect_err(check).ok()
}

#[test]
fn renewal_restores_only_a_lease_that_it_can_renew() {
    for members in Members::all() {
        let Members { own, empty, taken, .. } = members;
        let (expected, holders) = match members.loss() {
            None if members.is_majority(own + empty) => {
                let renewed = if members.silent > 0 {
                    Response::RenewedByMajority
                } else {
                    Response::Renewed
                };
                let first_asked = if members.is_majority(own) { own + taken } else { own };
                (
                    Some(renewed.except_on(MemberSet::of(first_asked..own + taken + empty))),
                    own + empty,
                )
            }
            None if members.is_majority(own + empty + taken) => (None, own + empty),
            loss => (loss, own),
        };
        let mut servers = members.start();
        assert_eq!(decided(each(servers.request(&renew("own")))), expected, "{members:?}");
        assert_eq!(
            (servers.holders("own"), servers.holders("other")),
            (holders, taken),
            "{members:?}"
        );
    }
}

#[test]
fn release_waits_only_for_votes_that_matter() {
    for members in Members::all() {
        let outcome =
            members.is_majority(members.own).then_some(Response::Released).or(members.loss());
        let time = match (members.silent, &outcome) {
            (0, _) => Duration::ZERO,
            (_, Some(_)) => LINGER,
            (_, None) => MEMBER_TIMEOUT,
        };
        let silent = MemberSet::of(members.nodes() - members.silent..members.nodes());
        let expected = outcome.map(|outcome| outcome.except_on(silent));
        for op in [release("own"), Op::ReleaseBatch(vec![release("own")])] {
            let mut servers = members.start();
            let began = servers.now;
            let reply = servers.request(&op);
            let reply = if matches!(op, Op::ReleaseBatch(_)) { each(reply) } else { reply };
            assert_eq!(decided(reply), expected, "{members:?}");
            assert_eq!(servers.now.since(began), time, "{members:?}");
            assert_eq!((servers.holders("own"), servers.holders("other")), (0, members.taken));
        }
    }
}

#[test]
fn resumption_needs_a_majority() {
    for members in Members::all() {
        let ttl = crate::Ttl::DEFAULT;
        let [detached, token] = ["own", "next"].map(Token::from_bytes);
        let reply = members.start().request(&Op::Resume { key: key(), detached, token, ttl });
        // Afterwards, only the silent members can still have the old token.
        let after = Members { own: 0, empty: members.empty + members.own, ..members };
        let expected =
            members.is_majority(members.own).then_some(Response::Renewed).or(after.loss());
        assert_eq!(decided(Response::split(reply).0), expected, "{members:?}");
    }
}
