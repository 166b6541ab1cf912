//! The health of one member, reply by reply.

use super::*;
use crate::{BackendErrorKind, error::kind::Cause};

type Reply = Result<Response, BackendError>;

/// A member whose requests take 100 ms each, and what the operator is told of it.
#[derive(Default)]
struct Watched {
    health: MemberHealth,
    now: Timestamp,
    /// The time of each change in milliseconds, and whether the member has stopped.
    log: Vec<(u128, bool)>,
}

impl Watched {
    /// Repeats `requests` for `millis`.
    fn play(&mut self, millis: usize, requests: &[(Op, Reply)]) {
        for (op, reply) in requests.iter().cycle().take(millis / 100) {
            let sent = self.now;
            self.now = sent + Duration::from_millis(100);
            if let Some(change) = self.health.on_reply(op, reply, sent, self.now) {
                let at = self.now.since(Timestamp::default()).as_millis();
                self.log.push((at, change != HealthChange::Returned));
            }
        }
    }
}

fn lock(acquired: Reply, released: Reply) -> [(Op, Reply); 2] {
    [(acquire("a"), acquired), (release("a"), released)]
}

fn works() -> [(Op, Reply); 2] {
    lock(Ok(Response::Granted), Ok(Response::Released))
}

fn silence() -> Reply {
    Err(BackendError::no_reply(Duration::from_millis(100)))
}

fn restarted() -> Reply {
    let doubt = Cause::MayBeHeld { left: Duration::from_secs(600), is_watch: false };
    Err(BackendError::ambiguous(BackendErrorKind::NotReady, "empty").with_cause(Some(doubt)))
}

fn refusal(code: &str) -> Reply {
    Err(BackendError::from_server(code, "refused"))
}

#[test]
fn member_that_fails_at_the_start_is_reported_at_once() {
    let mut member = Watched::default();
    let error = BackendError::new(BackendErrorKind::Unreachable, "down");
    let change = member.health.on_start_without(&error, member.now);
    assert_eq!(change, Some(HealthChange::Stopped(error.clone())));
    assert_eq!(member.health.on_start_without(&error, member.now), None);
    member.play(200, &works());
    assert_eq!(member.log, [(100, false)]);
}

#[test]
fn lasting_fault_is_reported_once_and_so_is_its_end() {
    let missing = || Ok(Response::KeyMissing);
    let renewed = || (renew("a"), Ok(Response::Batch(vec![Ok(Response::Renewed)])));
    for (requests, awaited) in [
        (lock(silence(), silence()).to_vec(), Awaited::Never),
        (lock(refusal("READONLY"), missing()).to_vec(), Awaited::IfConnected),
        (lock(refusal("LOADING"), refusal("LOADING")).to_vec(), Awaited::Never),
        (lock(refusal("UNHEARD"), missing()).to_vec(), Awaited::IfConnected),
        (vec![(acquire("a"), refusal("OOM")), renewed()], Awaited::IfConnected),
        (lock(refusal("OOM"), Ok(Response::Released)).to_vec(), Awaited::IfConnected),
        (lock(restarted(), Ok(Response::Released)).to_vec(), Awaited::IfConnected),
        (lock(Ok(Response::Granted), refusal("NOPERM")).to_vec(), Awaited::IfConnected),
        (vec![(release("a"), refusal("NOPERM")), renewed()], Awaited::IfConnected),
        (vec![(renew("a"), Ok(Response::Batch(vec![refusal("NOPERM")])))], Awaited::IfConnected),
    ] {
        let mut member = Watched::default();
        member.play(1_900, &requests);
        assert_eq!(member.health.awaited(&acquire("a")), Awaited::Always, "{requests:?}");
        member.play(60_100, &requests);
        assert_eq!(member.health.awaited(&acquire("a")), awaited, "{requests:?}");
        member.play(60_000, &works());
        assert_eq!(member.health.awaited(&acquire("a")), Awaited::Always, "{requests:?}");
        let log = &member.log[..];
        assert!(
            matches!(log, [(..=2_200, true), (62_100..=62_200, false)]),
            "{log:?} {requests:?}"
        );
    }
}

#[test]
fn harmless_replies_are_not_reported() {
    for requests in [
        lock(Ok(Response::Busy), Ok(Response::HeldByOther)),
        lock(refusal("WRONGTYPE"), refusal("WRONGTYPE")),
        lock(silence(), Ok(Response::KeyMissing)),
    ] {
        let mut member = Watched::default();
        member.play(60_000, &requests);
        assert_eq!(member.log, [], "{requests:?}");
    }
}

#[test]
fn requests_that_time_out_together_are_one_failure() {
    let mut health = MemberHealth::default();
    let at = |seconds| Timestamp::default() + Duration::from_secs(seconds);
    for sent in 0..20 {
        assert_eq!(health.on_reply(&acquire("a"), &silence(), at(sent), at(sent + 20)), None);
    }
    assert!(health.on_reply(&acquire("a"), &silence(), at(20), at(40)).is_some());
}

#[test]
fn member_that_flaps_is_awaited_at_once_but_reported_rarely() {
    let mut member = Watched::default();
    for _ in 0..300 {
        member.play(3_000, &lock(silence(), silence()));
        assert_eq!(member.health.awaited(&acquire("a")), Awaited::Never);
        member.play(9_000, &works());
        assert_eq!(member.health.awaited(&acquire("a")), Awaited::Always);
    }
    let stops: Vec<bool> = member.log.iter().map(|(_, has_stopped)| *has_stopped).collect();
    assert_eq!(stops, [true, false, true, false, true]);
    member.play(10_000, &works());
    assert!(!member.health.has_stopped());
    // After a calm time, the next return is noted at once.
    member.play(300_000, &works());
    member.play(3_000, &lock(silence(), silence()));
    member.play(100, &works());
    assert_eq!(member.log.len(), 8);
}

#[test]
fn distant_member_delays_a_release_only_while_it_is_behind() {
    let mut health = MemberHealth::default();
    let awaited = |health: &MemberHealth| {
        [release("a"), acquire("a"), renew("a")].map(|it| health.awaited(&it))
    };
    for _ in 0..3 {
        assert_eq!(awaited(&health), [Awaited::Always; 3]);
        health.on_won(true);
    }
    assert_eq!(awaited(&health), [Awaited::Never, Awaited::Always, Awaited::Always]);
    health.on_missed_releases(200);
    assert_eq!(awaited(&health), [Awaited::UntilReply, Awaited::Always, Awaited::Always]);
    health.on_missed_releases(1);
    assert_eq!(awaited(&health)[0], Awaited::Never);
    health.on_missed_releases(200);
    health.on_won(false);
    assert_eq!(awaited(&health), [Awaited::Always; 3]);
}

#[test]
fn new_connection_ends_only_a_fault_of_idle_connections() {
    let closed = || Err(BackendError::ambiguous(BackendErrorKind::Unreachable, "closed"));
    for (reply, idle_seconds, warnings) in
        [(closed(), 60, 0), (closed(), 0, 1), (silence(), 60, 1), (refusal("LOADING"), 60, 1)]
    {
        let mut member = Watched::default();
        for _ in 0..100 {
            member.play(100, &[(acquire("a"), reply.clone())]);
            member.health.on_connection(member.now);
            member.now = member.now + Duration::from_secs(idle_seconds);
        }
        assert_eq!(member.log.len(), warnings, "{reply:?} after {idle_seconds} s");
    }
}

#[test]
fn old_brief_fault_does_not_hide_a_return() {
    let mut member = Watched::default();
    member.play(100, &[(acquire("a"), refusal("OOM"))]);
    member.play(3_000, &[(renew("a"), silence())]);
    member.play(100, &[(renew("a"), Ok(Response::Batch(vec![Ok(Response::Renewed)])))]);
    assert_eq!(member.log, [(2_100, true), (3_200, false)]);
}
