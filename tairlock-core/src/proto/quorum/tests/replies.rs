//! A request to three members, reply by reply: late replies, broken connections and wrong answers.

use super::*;
use crate::{Key, Lease, op::Renewal};

/// A request whose replies the test chooses.
struct Round {
    request: QuorumRequest,
    now: Timestamp,
    /// The requests without a reply, each with its member and its timeout.
    open: Vec<(usize, RequestId, Op, Duration)>,
    wakeup_at: Timestamp,
    output: Option<Result<Response, BackendError>>,
}

impl Round {
    fn new(op: &Op) -> Self {
        Self::with_unacked(op, None)
    }

    /// Starts a request whose last member has not acknowledged the release of `token`.
    fn with_unacked(op: &Op, token: Option<&str>) -> Self {
        let unacked = UnackedReleases(vec![None, None, token.map(Token::from_bytes)]);
        let request = QuorumRequest::new(op, Quorum::new(3, None).unwrap(), TIMEOUT, unacked);
        Self::start(request)
    }

    /// Starts a request whose last member is `awaited` so. If that member `is_connecting`, the ID of
    /// its request is returned.
    fn beside(op: &Op, awaited: Awaited, is_connecting: bool) -> (Self, Option<RequestId>) {
        let quorum = Quorum::new(3, None).unwrap();
        let request = QuorumRequest::new(op, quorum, TIMEOUT, UnackedReleases::none(quorum));
        let mut round =
            Self::start(request.awaiting([Awaited::Always, Awaited::Always, awaited].into_iter()));
        let connecting = is_connecting.then(|| round.request.on_connecting());
        (round, connecting)
    }

    fn start(request: QuorumRequest) -> Self {
        let now = at(0);
        let mut round = Self { request, now, open: Vec::new(), wakeup_at: now, output: None };
        round.poll();
        round
    }

    fn poll(&mut self) {
        loop {
            match self.request.poll(self.now) {
                Step::Send { id, channel, op, timeout } => {
                    self.open.push((channel, id, op, timeout))
                }
                Step::Wait(until) => return self.wakeup_at = until,
                Step::Done(output) => return self.output = Some(output),
            }
        }
    }

    /// Replies to the oldest request of `member`.
    fn reply(&mut self, member: usize, reply: Result<Response, BackendError>) {
        assert_eq!(self.output, None, "the request has ended");
        let oldest = self.open.iter().position(|open| open.0 == member).expect("a request");
        self.request.handle(Event::Reply(self.open.remove(oldest).1, reply), self.now);
        self.poll();
    }

    /// Replies for each member in turn.
    fn replies(&mut self, replies: impl IntoIterator<Item = Result<Response, BackendError>>) {
        replies.into_iter().enumerate().for_each(|(member, reply)| self.reply(member, reply));
    }

    fn is_acquiring(&self, member: usize) -> bool {
        self.open.iter().any(|open| open.0 == member && matches!(open.2, Op::Acquire { .. }))
    }
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_nanos(1_000_000_000) + Duration::from_millis(millis)
}

fn broken() -> Result<Response, BackendError> {
    Err(BackendError::ambiguous(BackendErrorKind::Unreachable, "broken"))
}

fn silence() -> Result<Response, BackendError> {
    Err(BackendError::ambiguous(BackendErrorKind::Timeout, "silence"))
}

fn batch<const N: usize>(responses: [Response; N]) -> Result<Response, BackendError> {
    Ok(Response::Batch(responses.map(Ok).into()))
}

fn renewal(name: &str, lease: Option<Lease>) -> Renewal {
    let (key, token) = (Key::new(name).unwrap(), Token::from_bytes("a"));
    Renewal { key, token, ttl: crate::Ttl::DEFAULT, lease }
}

#[test]
fn broken_request_is_repeated_once_and_in_time() {
    let mut round = Round::new(&acquire("a"));
    round.reply(0, broken());
    assert!(round.is_acquiring(0));
    round.reply(0, broken());
    assert!(!round.is_acquiring(0));
    round.now = at(100);
    round.reply(1, broken());
    assert!(!round.is_acquiring(1));
}

#[test]
fn slow_majority_waits_little_for_the_rest() {
    let mut round = Round::new(&acquire("a"));
    round.now = at(50);
    round.replies([Ok(Response::Granted), Ok(Response::Granted)]);
    assert_eq!(round.wakeup_at, at(60));
}

#[test]
fn grant_beside_a_lost_reply_is_partial() {
    for silent in 0..3 {
        let mut round = Round::new(&acquire("a"));
        round
            .replies((0..3).map(|it| if it == silent { silence() } else { Ok(Response::Granted) }));
        assert_eq!(round.output, Some(Ok(Response::Granted.except_on(MemberSet::of([silent])))));
    }
}

#[test]
fn rollback_waits_only_for_members_that_voted() {
    let mut round = Round::new(&acquire("a"));
    round.now = at(100);
    round.replies([Ok(Response::Granted), Ok(Response::Busy), silence()]);
    let timeouts: Vec<_> = round.open.iter().map(|open| open.3).collect();
    assert_eq!(timeouts, [TIMEOUT / 3; 3]);
    round.replies([Ok(Response::Released), inspected("b")]);
    assert_eq!(round.output, Some(Ok(split(&["b"], 0).except_on(MemberSet::of([2])))));
}

#[test]
fn late_acknowledgement_starts_no_acquire() {
    let mut overdue = Round::with_unacked(&acquire("a"), Some("earlier"));
    overdue.now = at(100);
    let mut decided = Round::with_unacked(&acquire("a"), Some("earlier"));
    decided.replies([Ok(Response::Granted), Ok(Response::Granted)]);
    for mut round in [overdue, decided] {
        round.reply(2, Ok(Response::Released));
        assert!(!round.is_acquiring(2));
    }
}

/// Otherwise a distant member that is up would count as failed, and a busy lock as an outage while another one is down.
#[test]
fn earlier_release_takes_no_time_from_the_acquire() {
    let mut round = Round::with_unacked(&acquire("a"), Some("earlier"));
    round.now = at(90);
    round.reply(2, Ok(Response::Released));
    assert_eq!(round.open.last().map(|open| (open.0, open.3)), Some((2, TIMEOUT / 3)));
}

#[test]
fn failed_earlier_release_is_named() {
    let mut round = Round::with_unacked(&acquire("a"), Some("earlier"));
    let refused = |text: &str| Err(BackendError::new(BackendErrorKind::Unreachable, text));
    round.replies([Ok(Response::Busy), refused("b: refused"), refused("c: refused")]);
    let text = round.output.unwrap().unwrap_err().to_string();
    assert!(text.ends_with("b: refused; c: refused"), "{text}");
}

#[test]
fn member_that_got_no_acquire_is_not_busy() {
    let mut round = Round::with_unacked(&acquire("a"), Some("earlier"));
    round.now = at(100);
    round.replies([Ok(Response::Granted), silence(), Ok(Response::Released)]);
    round.reply(0, Ok(Response::Released));
    assert_eq!(round.output.unwrap().unwrap_err().kind(), BackendErrorKind::NoQuorum);
}

#[test]
fn member_that_acknowledges_late_is_asked_before_the_lock_is_busy() {
    let mut round = Round::with_unacked(&acquire("a"), Some("earlier"));
    round.replies([Ok(Response::Busy), silence(), Ok(Response::Released)]);
    round.reply(2, Ok(Response::Busy));
    round.reply(1, silence());
    assert_eq!(round.output, Some(Ok(Response::Busy.except_on(MemberSet::of([1])))));
}

#[test]
fn renewal_reports_a_lost_reply() {
    let renewed = || batch([Response::Renewed]);
    for last in
        [vec![silence()], vec![Ok(Response::Batch(vec![silence()]))], vec![broken(), renewed()]]
    {
        let mut round = Round::new(&renew("a"));
        round.replies([renewed(), renewed()]);
        last.into_iter().for_each(|reply| round.reply(2, reply));
        assert_eq!(round.output, Some(batch([Response::RenewedByMajority])));
    }
}

#[test]
fn lasting_error_of_a_minority_is_transient() {
    let mut round = Round::new(&release("a"));
    let denied = BackendError::new(BackendErrorKind::Permission, "NOPERM");
    round.replies([Err(denied), silence(), Ok(Response::Released)]);
    assert_eq!(round.output.unwrap().unwrap_err().kind(), BackendErrorKind::NoQuorum);
}

#[test]
fn batch_of_a_wrong_length_is_no_vote() {
    let mut round = Round::new(&renew("a"));
    let twice = batch([Response::Renewed, Response::Renewed]);
    round.replies([batch([]), twice, batch([Response::Renewed])]);
    assert_eq!(each(round.output.unwrap()).unwrap_err().kind(), BackendErrorKind::UnexpectedReply);
}

#[test]
fn unexpected_reply_to_an_acquire_is_no_vote_and_may_have_stored_the_token() {
    let mut round = Round::new(&acquire("a"));
    round.replies([Ok(Response::Renewed), Ok(Response::Granted), Ok(Response::Granted)]);
    assert_eq!(round.output, Some(Ok(Response::Granted.except_on(MemberSet::of([0])))));
}

#[test]
fn rejoined_member_votes_only_for_its_key() {
    let mut round = Round::new(&Op::RenewBatch(vec![renewal("j", None), renewal("k", None)]));
    let lost = batch([Response::HeldByOther, Response::KeyMissing]);
    round.replies([batch([Response::Renewed, Response::Renewed]), lost, silence()]);
    round.reply(1, silence());
    round.reply(1, Ok(Response::Granted));
    let Some(Ok(Response::Batch(leases))) = round.output else { panic!("no batch") };
    assert!(matches!(leases[..], [Err(_), Ok(Response::Partial(..))]), "{leases:?}");
}

#[test]
fn expired_lease_rejoins_no_member() {
    for (now, rejoins) in [(at(49), true), (at(51), false)] {
        let lease = Lease::new(
            key(),
            Token::from_bytes("a"),
            None,
            at(50),
            Timestamp::NEVER,
            Default::default(),
            (),
        );
        let mut round = Round::new(&Op::RenewBatch(vec![renewal("k", Some(lease))]));
        round.now = now;
        let replies = [Response::Renewed, Response::Renewed, Response::KeyMissing];
        round.replies(replies.map(|response| batch([response])));
        assert_eq!(round.is_acquiring(2), rejoins);
    }
}

/// A late acquire on one member could undercut the TTL that `extend` promised, and the lock could have two
/// holders.
#[test]
fn late_acquire_is_no_vote_for_a_renewal() {
    let mut round = Round::new(&renew("a"));
    round.replies([batch([Response::Renewed]), batch([Response::KeyMissing]), silence()]);
    round.reply(1, Ok(Response::AlreadyHeld));
    assert!(each(round.output.unwrap()).is_err());
}

/// If the token were used again while its release can still arrive, that release would delete the later grant,
/// and the lock could have two holders.
#[test]
fn repeated_release_is_partial() {
    let mut round = Round::new(&release("a"));
    round.reply(0, broken());
    round.replies([Ok(Response::Released), Ok(Response::Released), Ok(Response::Released)]);
    assert_eq!(round.output, Some(Ok(Response::Released.except_on(MemberSet::of([0])))));
}

#[test]
fn refused_retry_leaves_the_first_acquire_ambiguous() {
    let mut round = Round::new(&acquire("a"));
    round.reply(0, broken());
    let refused = Err(BackendError::new(BackendErrorKind::Unreachable, "refused"));
    round.replies([refused, Ok(Response::Granted), Ok(Response::Granted)]);
    assert_eq!(round.output, Some(Ok(Response::Granted.except_on(MemberSet::of([0])))));
}

#[test]
fn repeated_release_goes_only_to_the_members_that_are_named() {
    let (quorum, asked) = (Quorum::new(3, None).unwrap(), MemberSet::of([1]));
    for (reply, left) in [(Ok(Response::KeyMissing), MemberSet::NONE), (silence(), asked)] {
        let unacked = UnackedReleases::none(quorum);
        let mut request = QuorumRequest::to_members(&release("a"), quorum, asked, TIMEOUT, unacked);
        let Step::Send { id, channel: 1, .. } = request.poll(at(0)) else { panic!("member 1") };
        request.handle(Event::Reply(id, reply), at(0));
        let Step::Done(output) = request.poll(at(0)) else { panic!("no other member") };
        assert_eq!(output, Ok(Response::Released.except_on(left)));
    }
}

/// Returns a renewal that needs the member 1, which has another token. Its lease ends at `end`.
fn contested(end: Timestamp) -> Round {
    let lease = Lease::new(
        key(),
        Token::from_bytes("a"),
        None,
        end,
        Timestamp::NEVER,
        Default::default(),
        (),
    );
    let mut round = Round::new(&Op::RenewBatch(vec![renewal("k", Some(lease))]));
    round.replies([batch([Response::Renewed]), batch([Response::HeldByOther]), silence()]);
    round
}

#[test]
fn renewal_takes_a_member_that_a_waiter_gives_up() {
    let mut round = contested(Timestamp::NEVER);
    round.reply(1, Ok(Response::Busy));
    assert_eq!((round.is_acquiring(1), round.wakeup_at), (false, at(2)));
    round.now = at(2);
    round.poll();
    round.reply(1, Ok(Response::Granted));
    let renewed = Response::RenewedByMajority.except_on(MemberSet::of(1..2));
    assert_eq!(each(round.output.unwrap()), Ok(renewed));
}

#[test]
fn contest_for_a_member_ends_with_its_step_or_its_lease() {
    let step = Quorum::member_timeout(TIMEOUT);
    for (lease_end, end) in [(Timestamp::NEVER, at(0) + step), (at(9), at(9))] {
        let (mut round, mut last_sent) = (contested(lease_end), at(0));
        while round.output.is_none() {
            last_sent = round.now;
            assert!(last_sent < end && round.open[0].3 == step);
            round.reply(1, Ok(Response::Busy));
            round.now = round.now + REJOIN_PAUSE;
            round.poll();
        }
        assert!(end.since(last_sent) <= REJOIN_PAUSE && each(round.output.unwrap()).is_err());
    }
}

#[test]
fn renewal_with_enough_votes_contests_no_member() {
    let mut round = Round::new(&renew("a"));
    round.replies(
        [Response::Renewed, Response::KeyMissing, Response::Renewed].map(|it| batch([it])),
    );
    round.reply(1, Ok(Response::Busy));
    assert!(each(round.output.unwrap()).is_ok());
}

#[test]
fn decided_vote_waits_only_for_a_member_that_can_reply() {
    let last = MemberSet::of([2]);
    for (awaited, is_connecting, waits) in [
        (Awaited::Always, false, true),
        (Awaited::Always, true, true),
        (Awaited::IfConnected, false, true),
        (Awaited::IfConnected, true, false),
        (Awaited::Never, false, false),
        (Awaited::Never, true, false),
    ] {
        // A request without a connection is withdrawn, so it neither stores nor shortens a key.
        let busy = Response::Busy.except_on(if is_connecting { MemberSet::NONE } else { last });
        let renewed = if is_connecting { Response::Renewed } else { Response::RenewedByMajority };
        for (op, reply, output) in [
            (acquire("a"), Ok(Response::Granted), Ok(Response::Granted.except_on(last))),
            (acquire("a"), Ok(Response::Busy), Ok(busy)),
            (release("a"), Ok(Response::Released), Ok(Response::Released.except_on(last))),
            (renew("a"), batch([Response::Renewed]), batch([renewed])),
        ] {
            let (mut round, _) = Round::beside(&op, awaited, is_connecting);
            round.replies([reply.clone(), reply]);
            assert_eq!(round.output, (!waits).then_some(output), "{op:?}, {awaited:?}");
        }
    }
}

#[test]
fn failing_member_is_counted_when_its_vote_is_needed() {
    for (op, reply) in [
        (acquire("a"), Ok(Response::Granted)),
        (release("a"), Ok(Response::Released)),
        (renew("a"), batch([Response::Renewed])),
    ] {
        let (mut round, id) = Round::beside(&op, Awaited::Never, true);
        round.replies([reply.clone(), Err(BackendError::new(BackendErrorKind::Unreachable, "no"))]);
        assert!(round.request.on_connected(id.unwrap()));
        round.reply(2, reply.clone());
        assert_eq!(Response::split(round.output.unwrap()).0, reply);
    }
}

#[test]
fn withdrawn_acquire_is_not_sent_during_the_rollback() {
    let quorum = Quorum::new(3, None).unwrap();
    let request = QuorumRequest::new(&acquire("a"), quorum, TIMEOUT, UnackedReleases::none(quorum));
    let mut round = Round::start(request.awaiting([Awaited::IfConnected; 3].into_iter()));
    let id = round.request.on_connecting();
    round.replies([Ok(Response::Granted), Ok(Response::Busy)]);
    assert!(!round.request.on_connected(id));
    round.replies([Ok(Response::Released), inspected("b")]);
    assert_eq!(round.output, Some(Ok(split(&["b"], 0))));
}

#[test]
fn release_waits_for_a_member_that_is_behind_until_it_replies() {
    let (mut round, _) = Round::beside(&release("a"), Awaited::UntilReply, false);
    round.replies([Ok(Response::Released), Ok(Response::Released)]);
    round.now = at(99);
    round.poll();
    round.reply(2, Ok(Response::Released));
    assert_eq!(round.output, Some(Ok(Response::Released)));
}

#[test]
fn split_vote_waits_only_for_a_member_that_works() {
    for (awaited, waits) in [(Awaited::Always, true), (Awaited::Never, false)] {
        let (mut round, _) = Round::beside(&acquire("a"), awaited, false);
        round.replies([Ok(Response::Granted), Ok(Response::Busy)]);
        let rolls_back = round.open.iter().any(|it| matches!(it.2, Op::Release { .. }));
        assert_eq!(rolls_back, !waits, "{awaited:?}");
    }
}

#[test]
fn lock_is_not_busy_while_a_majority_fails() {
    for awaited in [Awaited::Always, Awaited::Never] {
        let (mut round, _) = Round::beside(&acquire("a"), awaited, false);
        let down = |address| {
            Err(BackendError::new(BackendErrorKind::Unreachable, "down").at_address(address))
        };
        round.replies([Ok(Response::Busy), down("b:1")]);
        round.now = at(99);
        round.poll();
        round.reply(2, down("c:1"));
        let error = round.output.unwrap().unwrap_err();
        assert_eq!(error.kind(), BackendErrorKind::NoQuorum);
        assert!(["b:1", "c:1"].iter().all(|it| error.to_string().contains(it)), "{error}");
    }
}

#[test]
fn vote_waits_for_all_members_if_all_have_failed() {
    let quorum = Quorum::new(3, None).unwrap();
    let request = QuorumRequest::new(&acquire("a"), quorum, TIMEOUT, UnackedReleases::none(quorum));
    let mut round = Round::start(request.awaiting([Awaited::Never; 3].into_iter()));
    round.replies([Ok(Response::Busy), Ok(Response::Busy)]);
    round.reply(2, Ok(Response::Busy));
    assert_eq!(round.output, Some(Ok(Response::Busy)));
}

#[test]
fn second_copy_without_a_connection_leaves_the_first_one_in_doubt() {
    let busy = Ok(Response::Busy.except_on(MemberSet::of([2])));
    for (op, reply, output) in [
        (acquire("a"), Ok(Response::Busy), busy),
        (renew("a"), batch([Response::Renewed]), batch([Response::RenewedByMajority])),
    ] {
        let (mut round, _) = Round::beside(&op, Awaited::Never, false);
        round.reply(2, broken());
        round.request.on_connecting();
        round.replies([reply.clone(), reply]);
        assert_eq!(round.output, Some(output));
    }
}

#[test]
fn rejoin_of_a_failing_member_is_awaited() {
    let (mut round, _) = Round::beside(&renew("a"), Awaited::Never, false);
    round.reply(2, batch([Response::KeyMissing]));
    round.replies([batch([Response::Renewed]), batch([Response::Renewed])]);
    assert!(round.is_acquiring(2) && round.output.is_none());
}
