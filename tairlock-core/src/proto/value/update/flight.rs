//! [`Flight`]: a request under way, and the updates that wait for its outcome.

use std::time::Duration;

use super::{
    claims::{ClaimOutcome, ClaimUse, Slice},
    group::Group,
};
use crate::{
    BackendError,
    key::slot::claim_key,
    op::{Claim, Op, Response},
    proto::{
        Event, RequestId, StateMachine, Step,
        value::access::{ValueAccess, ValueOutcome},
    },
    time::Timestamp,
    token::random::SplitMix64,
};

/// The longest sleep of a write that waits for its slice. Nothing wakes it if the client is closed, or an update is dropped.
const MAX_SLEEP: Duration = Duration::from_millis(20);

/// A request under way.
#[derive(Debug)]
pub(super) struct Flight {
    /// The updates that wait for the outcome; none if the value is read so that they can start.
    pub(super) group: Group,
    pub(super) access: ValueAccess,
    /// The updates below this place in the order had begun before the request.
    pub(super) began_before: u64,
    /// The result of the request about claims, if there was one.
    pub(super) claimed: Option<ClaimOutcome>,
    state: State,
    /// The end of the wait for a slice. The update keeps at least half of its time.
    claim_until: Timestamp,
}

#[derive(Clone, Copy, Debug)]
enum State {
    ClaimDue(ClaimUse),
    ClaimInFlight(ClaimUse),
    /// The access begins at this time.
    AccessAt(Timestamp),
    Access,
}

impl Flight {
    pub(super) fn new(
        group: Group,
        access: ValueAccess,
        began_before: u64,
        claim: Option<ClaimUse>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let claim_until = now + (deadline.since(now) / 2).min(Claim::MAX_AHEAD);
        let state = claim.map_or(State::Access, State::ClaimDue);
        Self { group, access, began_before, claimed: None, state, claim_until }
    }

    /// Gives up the reply under way as lost, because whoever sent the request has gone.
    pub(super) fn lose_reply(&mut self, now: Timestamp) {
        self.state = State::Access;
        self.access.lose_reply(now);
    }

    /// Takes the reply to a request about claims, whose error concerns no caller.
    fn on_claim_reply(
        &mut self,
        request: ClaimUse,
        reply: &Result<Response, BackendError>,
        now: Timestamp,
    ) -> State {
        let claimed_until = match reply {
            // A key with a longer TTL is no claim.
            Ok(Response::Ttl(Some(left))) if *left <= Claim::MAX_AHEAD => Some(now + *left),
            _ => None,
        };
        let (outcome, at) = match (request, reply) {
            (ClaimUse::Look, _) => (ClaimOutcome::Seen(claimed_until), now),
            (ClaimUse::Check(claim), _) if claimed_until.is_some() => {
                let (limit, pause) = (Timestamp::NEVER, Duration::ZERO);
                return State::ClaimDue(ClaimUse::Claim { claim, limit, pause });
            }
            (ClaimUse::Claim { claim, limit, .. }, &Ok(Response::SliceIn(wait)))
                if !wait.is_zero() =>
            {
                let time = now + wait..now + wait + claim.rounded().length;
                let slice = Slice { time, wait };
                let at = slice.write_time(limit);
                (ClaimOutcome::Slice(slice), at)
            }
            (ClaimUse::Claim { pause, .. }, _) => (ClaimOutcome::NoSlice, now + pause),
            _ => (ClaimOutcome::NoSlice, now),
        };
        let is_denied = reply.as_ref().is_err_and(BackendError::is_denied);
        self.claimed = Some(if is_denied { ClaimOutcome::Refused } else { outcome });
        State::AccessAt(at.min(self.claim_until))
    }
}

impl StateMachine for Flight {
    type Output = ValueOutcome;
    type Channel = ();

    fn poll(&mut self, now: Timestamp) -> Step<ValueOutcome, ()> {
        match self.state {
            State::ClaimDue(request) if now < self.claim_until => {
                let key = || claim_key(&self.access.op().key);
                let op = match request {
                    ClaimUse::Look | ClaimUse::Check(_) => Op::QueryTtl { key: key() },
                    ClaimUse::Claim { claim, .. } => Op::Claim(key(), claim),
                    ClaimUse::Wait(until) => {
                        self.state = State::AccessAt(until.min(self.claim_until));
                        return self.poll(now);
                    }
                };
                self.state = State::ClaimInFlight(request);
                let timeout = self.claim_until.since(now).max(Claim::MIN_TIMEOUT);
                let timeout = timeout.min(self.access.timeout());
                Step::Send { id: RequestId(0), channel: (), op, timeout }
            }
            State::ClaimInFlight(_) => Step::Wait(Timestamp::NEVER),
            State::AccessAt(at) if now < at => Step::Wait(at.min(now + MAX_SLEEP)),
            State::ClaimDue(_) | State::AccessAt(_) | State::Access => {
                self.state = State::Access;
                self.access.poll(now)
            }
        }
    }

    fn handle(&mut self, event: Event, now: Timestamp) {
        match (self.state, &event) {
            (State::Access, _) => self.access.handle(event, now),
            (State::ClaimInFlight(request), Event::Reply(_, reply)) => {
                self.state = self.on_claim_reply(request, reply, now);
            }
            _ => {}
        }
    }
}

/// The properties of a committer that its requests need.
#[derive(Debug)]
pub(super) struct Sender {
    /// The timeout of a reply.
    pub(super) timeout: Duration,
    pub(super) random: SplitMix64,
}
