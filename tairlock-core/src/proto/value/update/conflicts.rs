//! [`Conflicts`]: a client's record of won and lost writes of one value, which decides on pauses and claims.
//!
//! The reply to a conflict has the current value, so an update retries at once while conflicts are
//! few. In a crowd that would use up its attempts, and it pauses after every second conflict.
//!
//! A client that writes without a break never sees the conflicts that it causes. An update that keeps losing therefore *claims* a
//! slice of time, in a key beside the value. Slices follow each other in the order of their claims. Frequent writers look for
//! the key now and then, and claim slices too for as long as others do. A claim is a hint: only the version decides whether a
//! write is executed.

use std::{ops::Range, time::Duration};

use super::group::Attempts;
use crate::{
    op::Claim,
    proto::value::pause::{ATTEMPTS_BEFORE_CLAIM, ConflictPauses},
    time::Timestamp,
    token::random::SplitMix64,
    value::{DEFAULT_ATTEMPTS, DEFAULT_TIMEOUT},
};

/// The attempts, and the time since its first conflict, after which an update begins to pause.
/// Ordinary races end earlier.
const ATTEMPTS_BEFORE_PAUSE: u32 = 24;
const TIME_BEFORE_PAUSE: Duration = Duration::from_millis(50);
/// The time after the last known slice for which a client still pauses. Updates that pause also
/// claim, so a longer time would keep a fleet pausing after its burst has ended.
const AFTER_SLICE: Duration = Duration::from_millis(150);
/// The number of attempts after which an update saves its remaining ones for its slice.
const ATTEMPTS_BEFORE_WAIT: u32 = 32;
/// The attempts that count as a slice in vain. An update loses attempts behind older ones too, and
/// may have too few left to begin with the shortest claim. Its first pause comes before this.
const ATTEMPTS_PER_CLAIM: u32 = ATTEMPTS_BEFORE_PAUSE + 2;
/// The number of updates without a break after which a client writes in its slices only.
const NONSTOP_UPDATES: u32 = 4;
/// The slice of a frequent writer. Timers are too coarse for a shorter one.
const SLICE: Duration = Duration::from_millis(4);
/// The wait for a slice from which slices are as short as they can be, so that more clients get one.
const LONG_WAIT: Duration = Duration::from_millis(500);
/// The longest slice. It leaves room for those of other clients.
const MAX_SLICE: Duration = Duration::from_millis(900);
/// The first and the longest time that frequent writers get to notice a claim.
const FIRST_NOTICE: Duration = Duration::from_millis(20);
const MAX_NOTICE: Duration = Duration::from_millis(500);
/// The longest notice, in lengths of its slice. Writers that have seen the claim stand still for the
/// rest of the notice.
const NOTICE_IN_SLICES: u32 = 8;
/// The pause after conflicts in the client's own slice: the last one may end a little late.
const OVERLAP: Duration = Duration::from_micros(500);
/// The time for which a conflict makes the next one likely.
const RECENT: Duration = Duration::from_millis(500);
/// The least writes and the least time between two checks for a claim.
const WRITES_BEFORE_CHECK: u32 = 32;
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The skipped pauses after which a client looks for claims. Each takes a gap from slower clients.
const SKIPS_BEFORE_LOOK: u32 = 6;

/// The record of a client's writes of one value.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// The pauses since the last commit.
    pauses: Option<ConflictPauses>,
    /// The time until which the last conflict counts as recent.
    contended_until: Timestamp,
    /// The time of the last conflict, if the next write follows it at once. A request ahead of that would make it stale.
    fresh_since: Option<Timestamp>,
    /// The time that the last such attempt took, and the part of it that was computation.
    attempt_time: Duration,
    compute_time: Duration,
    /// Whether the server refuses requests about claims, for example by the user's ACL.
    is_claim_refused: bool,
    loser: Option<Loser>,
    /// The pause ahead of the next write, if a slice may take its place.
    deferred_pause: Option<Duration>,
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
    /// Returns the time of a write that is wanted `at` some time. It waits for the slice if its attempts could last into that.
    pub(super) fn write_time(&self, at: Timestamp) -> Timestamp {
        let Range { start, end } = self.time;
        if at + end.since(start) * 2 < start { at } else { start }
    }
}

/// The oldest update of the last write that met a conflict.
#[derive(Debug)]
struct Loser {
    sequence: u64,
    /// The time of its first conflict.
    since: Timestamp,
    attempts: Attempts,
    /// The number of slices that it has claimed.
    claims: u32,
    skipped_pauses: u32,
}

/// The step that precedes a write.
#[derive(Clone, Copy, Debug)]
pub(super) enum ClaimUse {
    /// The client learns whether others have claimed slices, and does not wait for those.
    Look,
    /// The write claims a slice and waits for it, if other clients have claimed some.
    Check(Claim),
    /// The write claims a slice, and waits for it until `limit`. It waits for `pause` if it gets none.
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

impl Conflicts {
    pub(super) fn on_claimed(&mut self, outcome: ClaimOutcome) {
        self.skipped_pauses = 0;
        if let ClaimOutcome::Seen(end) = outcome {
            self.claimed_until = end;
            return;
        }
        self.streak = None;
        self.is_claim_refused = matches!(outcome, ClaimOutcome::Refused);
        self.slice = if let ClaimOutcome::Slice(slice) = outcome { Some(slice) } else { None };
        self.claimed_until = self.slice.as_ref().map(|slice| slice.time.end);
    }

    pub(super) const fn is_claim_refused(&self) -> bool {
        self.is_claim_refused
    }

    pub(super) fn on_committed(&mut self, now: Timestamp) {
        self.end_attempt(now);
        (self.pauses, self.loser, self.committed_at) = (None, None, now);
        let (writes, _) = self.streak.get_or_insert((0, now));
        *writes = writes.saturating_add(1);
    }

    /// Records a conflict of a write whose oldest update is `sequence`, and returns the pause before the next write.
    ///
    /// If the pause [is deferred](Self::is_pause_deferred), the updates compute at once, and their write waits.
    pub(super) fn on_conflict(
        &mut self,
        sequence: u64,
        attempts: Attempts,
        random: &mut SplitMix64,
        now: Timestamp,
    ) -> Duration {
        self.end_attempt(now);
        self.contended_until = now + RECENT;
        let must_give_way = self.must_give_way(now);
        let needs_slice =
            attempts.used >= ATTEMPTS_BEFORE_CLAIM || self.is_nonstop() && self.slice.is_some();
        let first = Loser { sequence, since: now, attempts, claims: 0, skipped_pauses: 0 };
        let loser = self.loser.get_or_insert(first);
        loser.attempts = attempts;
        // Of clients that begin together, one wins each round until pauses spread them out, so an
        // update with few attempts can spare none. Nearly all of a short timeout is needed for a slice.
        let is_ordinary_race = attempts.used < ATTEMPTS_BEFORE_PAUSE
            && attempts.max >= DEFAULT_ATTEMPTS
            && now.since(loser.since) < TIME_BEFORE_PAUSE.min(attempts.timeout / 50);
        let new = || ConflictPauses::new(random.next());
        let mut pause = self.pauses.get_or_insert_with(new).after_conflict();
        if !pause.is_zero() && is_ordinary_race && !must_give_way {
            pause = Duration::ZERO;
            self.skipped_pauses += 1;
            loser.skipped_pauses += 1;
        }
        if pause.is_zero() {
            self.fresh_since = Some(now);
        } else if needs_slice && !self.is_claim_refused {
            self.deferred_pause = Some(pause);
        }
        pause
    }

    /// Returns whether retries without a pause would starve another client.
    fn must_give_way(&self, now: Timestamp) -> bool {
        // A client that pauses loses to all that do not, so whoever has met a claim pauses too.
        let has_met_claim = self.claimed_until.is_some_and(|end| now < end + AFTER_SLICE);
        // Without claims, a distant client can win only during the pauses of the near ones.
        has_met_claim || self.is_claim_refused
    }

    /// Returns whether a write has met a conflict since the last commit, or a moment ago, so that the next one may well do so.
    pub(super) fn is_contended(&self, now: Timestamp) -> bool {
        self.pauses.is_some() || now < self.contended_until
    }

    pub(super) const fn is_pause_deferred(&self) -> bool {
        self.deferred_pause.is_some()
    }

    const fn is_nonstop(&self) -> bool {
        self.prompt_updates >= NONSTOP_UPDATES
    }

    fn end_attempt(&mut self, now: Timestamp) {
        if let Some(since) = self.fresh_since.take() {
            self.attempt_time = now.since(since);
        }
    }

    /// Returns the step that precedes a write whose oldest update is `sequence`, if there is one.
    pub(super) fn claim_use(&mut self, sequence: u64, now: Timestamp) -> Option<ClaimUse> {
        if self.loser.take_if(|loser| loser.sequence != sequence).is_some() {
            // The loser has ended without a commit.
            (self.fresh_since, self.deferred_pause) = (None, None);
        }
        if let Some(since) = self.fresh_since {
            self.compute_time = now.since(since);
            return None;
        }
        let deferred_pause = self.deferred_pause.take();
        if self.is_claim_refused {
            // A multi-key update may have met the refusal since the pause was deferred.
            return deferred_pause.map(|pause| ClaimUse::Wait(now + pause));
        }
        if let Some(pause) = deferred_pause {
            return self.instead_of(pause, now);
        }
        if self.loser.is_none() {
            let is_prompt = now.since(self.committed_at) <= self.attempt_time;
            self.prompt_updates = if is_prompt { self.prompt_updates.saturating_add(1) } else { 0 };
        }
        match &self.slice {
            Some(Slice { time, .. }) if time.contains(&now) => None,
            Some(Slice { time, .. }) if self.is_nonstop() => Some(match now < time.start {
                true => ClaimUse::Wait(time.start),
                false => ClaimUse::Claim {
                    claim: self.claim_of_frequent_writer(),
                    limit: Timestamp::NEVER,
                    pause: Duration::ZERO,
                },
            }),
            _ => match self.is_check_due(now) {
                true => Some(ClaimUse::Check(self.claim_of_frequent_writer())),
                false => (self.skipped_pauses >= SKIPS_BEFORE_LOOK).then_some(ClaimUse::Look),
            },
        }
    }

    /// Returns the step of an update that keeps losing. Other clients may need no slices, so it still tries after `pause`.
    fn instead_of(&mut self, pause: Duration, now: Timestamp) -> Option<ClaimUse> {
        let (is_nonstop, shortest) = (self.is_nonstop(), self.shortest_slice());
        let loser = self.loser.as_mut()?;
        let Attempts { used, max, timeout } = loser.attempts;
        let is_nearly_exhausted = used >= ATTEMPTS_BEFORE_PAUSE && loser.attempts.left() <= max / 5;
        // A burst ends long before the last of its slices, so skipped pauses postpone the wait.
        let waits = is_nonstop || used >= ATTEMPTS_BEFORE_WAIT + loser.skipped_pauses;
        let limit = if waits { Timestamp::NEVER } else { now + pause };
        Some(match &self.slice {
            Some(slice) if now < slice.time.start => ClaimUse::Wait(slice.write_time(limit)),
            // The winner ignores claims, as another program does. The last attempts may outlast it.
            Some(slice) if now < slice.time.end && is_nearly_exhausted => {
                ClaimUse::Wait(now + timeout / 10)
            }
            Some(slice) if now + OVERLAP < slice.time.end => ClaimUse::Wait(now + OVERLAP),
            _ => {
                // The last slices were too short, or a writer that rarely looks for claims has missed them.
                let growth = 1 << loser.claims.max(used / ATTEMPTS_PER_CLAIM).min(3);
                loser.claims += 1;
                let length = (shortest * growth).min(MAX_SLICE);
                let room = Claim::MAX_AHEAD - length - FIRST_NOTICE;
                let longest = (length * NOTICE_IN_SLICES).clamp(FIRST_NOTICE, MAX_NOTICE);
                let notice = (FIRST_NOTICE * growth * growth).min(longest).min(room);
                ClaimUse::Claim { claim: Claim { notice, length }, limit, pause }
            }
        })
    }

    fn claim_of_frequent_writer(&self) -> Claim {
        let is_crowded = self.slice.as_ref().is_some_and(|slice| slice.wait >= LONG_WAIT);
        let least = if is_crowded { Duration::ZERO } else { SLICE };
        Claim { notice: Duration::ZERO, length: self.shortest_slice().max(least) }
    }

    /// Returns the time for a stale write and an attempt, and a quarter more.
    fn shortest_slice(&self) -> Duration {
        let needed = (self.attempt_time * 2).saturating_sub(self.compute_time);
        (needed * 5 / 4).min(MAX_SLICE)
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
