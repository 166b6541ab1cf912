//! [`Claims`]: decides when a client claims a slice of time for a value, and when it waits for one.
//!
//! A client that writes without a break never sees the conflicts that it causes. An update that
//! keeps losing therefore *claims* a slice of time, in a key beside the value. Slices follow each
//! other in the order of their claims. Frequent writers look for the key now and then, and claim
//! slices too for as long as others do. A claim is a hint: only the version decides whether a write
//! is executed.

use std::{ops::Range, time::Duration};

use super::group::Attempts;
use crate::{
    op::Claim,
    proto::value::pause::{ATTEMPTS_BEFORE_CLAIM, ATTEMPTS_BEFORE_PAUSE},
    time::Timestamp,
    value::DEFAULT_TIMEOUT,
};

/// The time after the last known slice for which a client still pauses. Updates that pause also
/// claim, so a longer time would keep a fleet pausing after its burst has ended.
const AFTER_SLICE: Duration = Duration::from_millis(150);
/// The number of attempts after which an update saves its remaining ones for its slice.
const ATTEMPTS_BEFORE_WAIT: u32 = 32;
/// The attempts that count as a slice in vain. An update loses attempts behind older ones too, and
/// may have too few left to begin with the shortest claim. Its first pause comes before this.
const ATTEMPTS_PER_CLAIM: u32 = ATTEMPTS_BEFORE_PAUSE + 2;
/// The number of updates without a break after which a client writes in its slices only.
///
/// It then claims its next slice at the end of the last one, until no other client claims. Without
/// this rule, the shares are less even, and updates are exhausted among dozens of clients.
const NONSTOP_UPDATES: u32 = 4;
/// The slice of a frequent writer. Timers are too coarse for a shorter one.
const SLICE: Duration = Duration::from_millis(4);
/// The wait for a slice from which slices are as short as possible, so that more clients get one.
const LONG_WAIT: Duration = Duration::from_millis(500);
/// The longest slice. It leaves room for those of other clients.
const MAX_SLICE: Duration = Duration::from_millis(900);
/// The first and the longest time that frequent writers get to notice a claim.
const FIRST_NOTICE: Duration = Duration::from_millis(20);
const MAX_NOTICE: Duration = Duration::from_millis(500);
/// The longest notice, in lengths of its slice. Writers that have seen the claim stand still for
/// the rest of the notice.
const NOTICE_IN_SLICES: u32 = 8;
/// The pause after conflicts in the client's own slice: the last one may end a little late.
const OVERLAP: Duration = Duration::from_micros(500);
/// The least writes and the least time between two checks for a claim.
const WRITES_BEFORE_CHECK: u32 = 32;
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The skipped pauses after which a client looks for claims. Each takes a gap from slower clients.
const SKIPS_BEFORE_LOOK: u32 = 6;

/// What a client knows about the slices of one value, and about its own need of them.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// Whether the server refuses requests about claims, for example by the user's ACL.
    is_refused: bool,
    /// The client's last slice, if other clients had slices too.
    slice: Option<Slice>,
    /// The time of the last commit.
    committed_at: Timestamp,
    /// The number of updates in a row that followed a commit at once.
    prompt_updates: u32,
    /// The number of writes since the last check, and the time of the first.
    streak: Option<(u32, Timestamp)>,
    /// The number of pauses that were skipped since the last request about claims.
    skipped_pauses: u32,
    /// The end of all slices, according to that request.
    claimed_until: Option<Timestamp>,
}

/// A time in which other clients leave the value alone.
#[derive(Clone, Debug)]
pub(super) struct Slice {
    pub(super) time: Range<Timestamp>,
    /// The time from the claim to the slice.
    pub(super) wait: Duration,
}

impl Slice {
    /// Returns the time of a write that is wanted `at` some time. It waits for the slice if its
    /// attempts could last into that.
    pub(super) fn write_time(&self, at: Timestamp) -> Timestamp {
        let Range { start, end } = self.time;
        if at + end.since(start) * 2 < start { at } else { start }
    }
}

/// The time that the last attempt on a fresh copy took.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AttemptTime {
    pub(super) total: Duration,
    pub(super) computation: Duration,
}

impl AttemptTime {
    /// Returns the time for a stale write and an attempt, and a quarter more.
    fn shortest_slice(self) -> Duration {
        let needed = (self.total * 2).saturating_sub(self.computation);
        (needed * 5 / 4).min(MAX_SLICE)
    }
}

/// The oldest update of the last write that met a conflict.
#[derive(Debug)]
pub(super) struct Loser {
    pub(super) sequence: u64,
    /// The time of its first conflict.
    pub(super) since: Timestamp,
    pub(super) attempts: Attempts,
    /// The number of slices that it has claimed.
    claims: u32,
    skipped_pauses: u32,
}

impl Loser {
    pub(super) const fn new(sequence: u64, attempts: Attempts, now: Timestamp) -> Self {
        Self { sequence, since: now, attempts, claims: 0, skipped_pauses: 0 }
    }
}

/// The step that precedes a write, or the read that follows a pause.
#[derive(Clone, Copy, Debug)]
pub(super) enum ClaimUse {
    /// The client learns whether others have claimed slices, and does not wait for those.
    Look,
    /// The write claims a slice and waits for it, if other clients have claimed some.
    Check(Claim),
    /// The write claims a slice, and waits for it until `limit`. It waits for `pause` if it gets
    /// none.
    Claim { claim: Claim, limit: Timestamp, pause: Duration },
    /// The write waits until this time.
    Wait(Timestamp),
}

/// The result of the request that preceded a write.
#[derive(Clone, Debug)]
pub(super) enum ClaimOutcome {
    Slice(Slice),
    /// The client needs no slice, or got none.
    NoSlice,
    /// A look has found slices that end at this time, or none.
    Seen(Option<Timestamp>),
    /// The user may not claim.
    Refused,
}

impl Claims {
    pub(super) fn on_outcome(&mut self, outcome: ClaimOutcome) {
        self.skipped_pauses = 0;
        if let ClaimOutcome::Seen(end) = outcome {
            self.claimed_until = end;
            return;
        }
        self.streak = None;
        self.is_refused = matches!(outcome, ClaimOutcome::Refused);
        self.slice = if let ClaimOutcome::Slice(slice) = outcome { Some(slice) } else { None };
        self.claimed_until = self.slice.as_ref().map(|slice| slice.time.end);
    }

    pub(super) const fn is_refused(&self) -> bool {
        self.is_refused
    }

    pub(super) fn on_committed(&mut self, now: Timestamp) {
        self.committed_at = now;
        let (writes, _) = self.streak.get_or_insert((0, now));
        *writes = writes.saturating_add(1);
    }

    /// Records that an update which has met no conflict is about to write.
    pub(super) fn on_first_write(&mut self, attempt: AttemptTime, now: Timestamp) {
        let is_prompt = now.since(self.committed_at) <= attempt.total;
        self.prompt_updates = if is_prompt { self.prompt_updates.saturating_add(1) } else { 0 };
    }

    pub(super) const fn on_pause_skipped(&mut self, loser: &mut Loser) {
        self.skipped_pauses += 1;
        loser.skipped_pauses += 1;
    }

    /// Returns whether retries without a pause would starve another client.
    pub(super) fn must_give_way(&self, now: Timestamp) -> bool {
        // A client that pauses loses to all that do not, so whoever has met a claim pauses too.
        let has_met_claim = self.claimed_until.is_some_and(|end| now < end + AFTER_SLICE);
        // Without claims, a distant client can win only during the pauses of the near ones.
        has_met_claim || self.is_refused
    }

    /// Returns whether a slice may take the place of an update's pause.
    pub(super) const fn may_replace_pause(&self, attempts: Attempts) -> bool {
        let needs_slice =
            attempts.used >= ATTEMPTS_BEFORE_CLAIM || self.is_nonstop() && self.slice.is_some();
        needs_slice && !self.is_refused
    }

    const fn is_nonstop(&self) -> bool {
        self.prompt_updates >= NONSTOP_UPDATES
    }

    /// Returns the step ahead of a write that has no pause to make, if there is one.
    pub(super) fn before_write(
        &mut self,
        attempt: AttemptTime,
        now: Timestamp,
    ) -> Option<ClaimUse> {
        match &self.slice {
            Some(Slice { time, .. }) if time.contains(&now) => None,
            Some(Slice { time, .. }) if self.is_nonstop() => Some(match now < time.start {
                true => ClaimUse::Wait(time.start),
                false => ClaimUse::Claim {
                    claim: self.claim_of_frequent_writer(attempt),
                    limit: Timestamp::NEVER,
                    pause: Duration::ZERO,
                },
            }),
            _ => match self.is_check_due(now) {
                true => Some(ClaimUse::Check(self.claim_of_frequent_writer(attempt))),
                false => (self.skipped_pauses >= SKIPS_BEFORE_LOOK).then_some(ClaimUse::Look),
            },
        }
    }

    /// Returns the step of an update that keeps losing. Other clients may need no slices, so it
    /// still tries after `pause`.
    pub(super) fn instead_of(
        &self,
        pause: Duration,
        loser: &mut Loser,
        attempt: AttemptTime,
        now: Timestamp,
    ) -> ClaimUse {
        if self.is_refused {
            // A multi-key update may have met the refusal since the pause was deferred.
            return ClaimUse::Wait(now + pause);
        }
        let Attempts { used, max, timeout } = loser.attempts;
        let is_nearly_exhausted = used >= ATTEMPTS_BEFORE_PAUSE && loser.attempts.left() <= max / 5;
        // A burst ends long before the last of its slices, so skipped pauses postpone the wait.
        let waits = self.is_nonstop() || used >= ATTEMPTS_BEFORE_WAIT + loser.skipped_pauses;
        let limit = if waits { Timestamp::NEVER } else { now + pause };
        match &self.slice {
            Some(slice) if now < slice.time.start => ClaimUse::Wait(slice.write_time(limit)),
            // The winner ignores claims, as another program does. The last attempts may outlast it.
            Some(slice) if now < slice.time.end && is_nearly_exhausted => {
                ClaimUse::Wait(now + timeout / 10)
            }
            Some(slice) if now + OVERLAP < slice.time.end => ClaimUse::Wait(now + OVERLAP),
            _ => {
                // The last slices were too short, or a writer that rarely looks for claims has
                // missed them.
                let growth = 1 << loser.claims.max(used / ATTEMPTS_PER_CLAIM).min(3);
                loser.claims += 1;
                let length = (attempt.shortest_slice() * growth).min(MAX_SLICE);
                let room = Claim::MAX_AHEAD - length - FIRST_NOTICE;
                let longest = (length * NOTICE_IN_SLICES).clamp(FIRST_NOTICE, MAX_NOTICE);
                let notice = (FIRST_NOTICE * growth * growth).min(longest).min(room);
                ClaimUse::Claim { claim: Claim { notice, length }, limit, pause }
            }
        }
    }

    fn claim_of_frequent_writer(&self, attempt: AttemptTime) -> Claim {
        let is_crowded = self.slice.as_ref().is_some_and(|slice| slice.wait >= LONG_WAIT);
        let least = if is_crowded { Duration::ZERO } else { SLICE };
        Claim { notice: Duration::ZERO, length: attempt.shortest_slice().max(least) }
    }

    /// Returns whether the client looks for the claims of others now.
    fn is_check_due(&mut self, now: Timestamp) -> bool {
        let ended = self.streak.take_if(|(writes, since)| {
            *writes >= WRITES_BEFORE_CHECK && now.since(*since) >= CHECK_INTERVAL
        });
        // A rarer writer would notice a claim only after its update has given up.
        ended.is_some_and(|(_, since)| now.since(since) < DEFAULT_TIMEOUT)
    }
}
