//! [`Conflicts`]: a client's record of won and lost writes of one value, which decides on pauses.
//!
//! The reply to a conflict has the current value, so an update retries at once while conflicts are
//! few. In a crowd that would use up its attempts, and it pauses after every second conflict.
//! [`Claims`] decides whether a slice of time takes the place of such a pause.

use std::time::Duration;

use super::{
    claims::{AttemptTime, ClaimOutcome, ClaimUse, Claims, Loser},
    group::Attempts,
};
use crate::{
    proto::value::pause::{ATTEMPTS_BEFORE_PAUSE, ConflictPauses},
    time::Timestamp,
    token::random::SplitMix64,
    value::DEFAULT_ATTEMPTS,
};

/// The time since its first conflict after which an update pauses. Ordinary races end earlier.
///
/// A slow or distant update cannot win without a slice, which only an update that pauses claims.
const TIME_BEFORE_PAUSE: Duration = Duration::from_millis(50);
/// The time for which a conflict makes the next one likely.
const RECENT: Duration = Duration::from_millis(500);

/// The record of a client's writes of one value.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    /// The pauses since the last commit.
    pauses: Option<ConflictPauses>,
    /// The time until which the last conflict counts as recent.
    contended_until: Timestamp,
    /// The arrival of the copy for a retry, if the write follows it at once. A request ahead of
    /// that write would make it stale.
    fresh_since: Option<Timestamp>,
    attempt_time: AttemptTime,
    loser: Option<Loser>,
    /// The pause ahead of the next write, if a slice may take its place.
    deferred_pause: Option<Duration>,
    /// The end of a pause that a read follows, until that read has its reply.
    read_at: Option<Timestamp>,
    claims: Claims,
}

impl Conflicts {
    pub(super) fn on_claimed(&mut self, outcome: ClaimOutcome) {
        self.claims.on_outcome(outcome);
    }

    pub(super) const fn is_claim_refused(&self) -> bool {
        self.claims.is_refused()
    }

    pub(super) fn on_committed(&mut self, now: Timestamp) {
        self.end_attempt(now);
        self.pauses = None;
        self.loser = None;
        self.claims.on_committed(now);
    }

    /// Records a conflict of a write whose oldest update is `sequence`, and returns the pause
    /// before the next write.
    ///
    /// If [a read follows the pause](Self::reads_after_pause), that read waits. Otherwise, if the
    /// pause [is deferred](Self::is_pause_deferred), the updates compute, and their write waits.
    pub(super) fn on_conflict(
        &mut self,
        sequence: u64,
        attempts: Attempts,
        random: &mut SplitMix64,
        now: Timestamp,
    ) -> Duration {
        self.end_attempt(now);
        self.contended_until = now + RECENT;
        let loser = self.loser.get_or_insert(Loser::new(sequence, attempts, now));
        loser.attempts = attempts;
        // Of clients that begin together, one wins each round until pauses spread them out, so an
        // update with few attempts spends no larger share of them at once than the default does.
        let at_once = ATTEMPTS_BEFORE_PAUSE * attempts.max.min(DEFAULT_ATTEMPTS) / DEFAULT_ATTEMPTS;
        // Nearly all of a short timeout is needed for a slice.
        let is_ordinary_race = attempts.used < at_once
            && now.since(loser.since) < TIME_BEFORE_PAUSE.min(attempts.timeout / 50);
        let new = || ConflictPauses::new(random.next());
        let mut pause = self.pauses.get_or_insert_with(new).after_conflict();
        if !pause.is_zero() && is_ordinary_race && !self.claims.must_give_way(now) {
            pause = Duration::ZERO;
            self.claims.on_pause_skipped(loser);
        }
        if pause.is_zero() {
            self.fresh_since = Some(now);
        } else if self.claims.may_replace_pause(attempts) {
            self.deferred_pause = Some(pause);
        }
        let reads = !pause.is_zero() && self.is_read_worthwhile(attempts);
        self.read_at = reads.then_some(now + pause);
        pause
    }

    /// A pause makes the copy stale, and an update with few attempts can spend none on that. But an
    /// update with little time could reach its deadline during a read, and its stale write may win.
    /// A long loser needs its whole slice for writes, to notice a winner that ignores claims.
    fn is_read_worthwhile(&self, attempts: Attempts) -> bool {
        attempts.max < DEFAULT_ATTEMPTS
            && attempts.used < ATTEMPTS_BEFORE_PAUSE
            && self.attempt_time.total * attempts.max < attempts.timeout / 2
    }

    /// Returns whether the updates compute only after the pause, and after a read.
    pub(super) const fn reads_after_pause(&self) -> bool {
        self.read_at.is_some()
    }

    /// Returns the step that precedes a read whose oldest update is `sequence`, if there is one.
    pub(super) fn before_read(&mut self, sequence: u64, now: Timestamp) -> Option<ClaimUse> {
        let read_at = self.read_at?;
        // An exhausted update stays in the queue until it is polled, and needs no slice.
        let goes_on = |it: &&mut Loser| it.sequence == sequence && it.attempts.left() > 0;
        let deferred_pause = self.deferred_pause.take();
        Some(match deferred_pause.zip(self.loser.as_mut().filter(goes_on)) {
            Some((pause, loser)) => self.claims.instead_of(pause, loser, self.attempt_time, now),
            None => ClaimUse::Wait(read_at),
        })
    }

    pub(super) const fn on_read(&mut self, now: Timestamp) {
        if self.read_at.take().is_some() {
            self.fresh_since = Some(now);
        }
    }

    /// Returns whether a write has met a conflict since the last commit, or a moment ago, so that the next one may well do so.
    pub(super) fn is_contended(&self, now: Timestamp) -> bool {
        self.pauses.is_some() || now < self.contended_until
    }

    pub(super) const fn is_pause_deferred(&self) -> bool {
        self.deferred_pause.is_some()
    }

    fn end_attempt(&mut self, now: Timestamp) {
        if let Some(since) = self.fresh_since.take() {
            self.attempt_time.total = now.since(since);
        }
    }

    /// Returns the step that precedes a write whose oldest update is `sequence`, if there is one.
    pub(super) fn claim_use(&mut self, sequence: u64, now: Timestamp) -> Option<ClaimUse> {
        if self.loser.take_if(|loser| loser.sequence != sequence).is_some() {
            // The loser has ended without a commit.
            self.fresh_since = None;
            self.deferred_pause = None;
        }
        if let Some(since) = self.fresh_since {
            self.attempt_time.computation = now.since(since);
            return None;
        }
        if let Some(pause) = self.deferred_pause.take() {
            let loser = self.loser.as_mut()?;
            return Some(self.claims.instead_of(pause, loser, self.attempt_time, now));
        }
        if self.claims.is_refused() {
            return None;
        }
        if self.loser.is_none() {
            self.claims.on_first_write(self.attempt_time, now);
        }
        self.claims.before_write(self.attempt_time, now)
    }
}
