//! [`Contention`]: an estimate of the other clients that compete for a lock; it sets yields and backoff slots.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use foldhash::HashMap;

use crate::{
    Key,
    sync::{Mutex, MutexGuard, lock_ignoring_poison},
    time::Timestamp,
    token::random::SplitMix64,
};

/// The time for which a contender is remembered after it was observed.
const CONTENDER_TTL: Duration = Duration::from_millis(300);
/// The time for which a client yields a lock after its own release, in addition to three round trips. A waiter needs
/// them to receive the invalidation, query the TTL, and send an acquire.
const YIELD_WINDOW: Duration = Duration::from_millis(2);
const LONGEST_GRACE: Duration = Duration::from_millis(20);
/// The longest time under the lock without a pause, where a holder cannot observe waiters. Round trips do not count: the lock is
/// free for about half of their time, and waiters get it then.
const MAX_STREAK: Duration = Duration::from_millis(12);
/// The smallest and the largest mean slot after a lost race.
const FIRST_SLOT: Duration = Duration::from_micros(500);
const LONGEST_SLOT: Duration = Duration::from_millis(48);
/// The additive step: each win adds one race per step to the rate, while each loss divides the rate by 1.5. All
/// competing clients therefore converge to the same rate.
const ADDITIVE_STEP: Duration = Duration::from_millis(16);
/// The time in which a mean slot halves without races.
const HALF_LIFE: Duration = Duration::from_millis(100);
/// The number of losses before a slot gets shorter.
const LOSSES_BEFORE_SHRINK: u32 = 6;
/// The smallest mean slot in use. Timers are no finer, and two clients need no slots.
const MIN_SLOT: Duration = Duration::from_millis(1);
/// The mean slot of high contention, at which the next holder is almost certainly another client.
const HIGH_CONTENTION: Duration = Duration::from_millis(4);
/// The interval of a client's TTL queries after invalidations without a change: at most 500 a second for all keys.
pub(super) const QUERY_INTERVAL: Duration = Duration::from_millis(2);
/// The interval at which a client that knows of no others looks for waiters when it releases the lock. Otherwise it could
/// re-acquire the lock for ever, always a round trip before them. A newcomer then waits for less than 10 ms.
const CHECK_INTERVAL: Duration = Duration::from_millis(4);
/// The largest number of remembered keys. Entries are removed only after [`CONTENDER_TTL`].
const MAX_KEYS: usize = 1024;

/// The estimates of a client, by key. Their number is bounded, and outdated ones make room for new ones.
#[derive(Debug, Default)]
pub struct ContentionTracker {
    estimates: Mutex<Estimates>,
    /// The time of the next TTL query after invalidations without a change, in nanoseconds of the lease clock.
    next_query: AtomicU64,
}

#[derive(Debug, Default)]
struct Estimates {
    by_key: HashMap<Key, Contention>,
    /// There is no room before: no estimate is outdated until then.
    full_until: Timestamp,
}

impl ContentionTracker {
    /// Returns the estimate of `key`.
    #[must_use]
    pub fn get(&self, key: &Key) -> Contention {
        self.lock().by_key.get(key).copied().unwrap_or_default()
    }

    /// Records that this client released `key`.
    pub fn record_release(&self, key: &Key, now: Timestamp) {
        self.change(key, now, |contention| contention.released = Some(now));
    }

    /// Returns when a waiter may query a TTL after invalidations that were followed by no change. All waiters of the client
    /// share the rate.
    pub(super) fn schedule_query(&self, now: Timestamp) -> Timestamp {
        let interval = u64::try_from(QUERY_INTERVAL.as_nanos()).unwrap_or(u64::MAX);
        let now = u64::try_from(now.since(Timestamp::default()).as_nanos()).unwrap_or(u64::MAX);
        let next = |last: u64| Some(last.max(now).saturating_add(interval));
        let last = self.next_query.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
        Timestamp::from_nanos(last.unwrap_or_default().max(now))
    }

    /// Stores a waiter's estimate of `key`.
    pub(super) fn update(&self, key: &Key, learned: Contention, now: Timestamp) {
        self.change(key, now, |contention| {
            let released = contention.released.max(learned.released);
            *contention = Contention { released, ..learned };
        });
    }

    /// Returns the number of remembered keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lock().by_key.len()
    }

    /// Returns whether no key is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn change(&self, key: &Key, now: Timestamp, change: impl FnOnce(&mut Contention)) {
        let mut estimates = self.lock();
        let Estimates { by_key, full_until } = &mut *estimates;
        if let Some(contention) = by_key.get_mut(key) {
            change(contention);
            contention.touched = now;
            return;
        }
        if by_key.len() >= MAX_KEYS {
            // A client that releases many locks at once must not search all estimates for each.
            if now < *full_until {
                return;
            }
            by_key.retain(|_, contention| now.since(contention.touched) < CONTENDER_TTL);
            if by_key.len() >= MAX_KEYS {
                let oldest = by_key.values().map(|contention| contention.touched).min();
                *full_until = oldest.unwrap_or(now) + CONTENDER_TTL;
                return;
            }
        }
        let mut contention = Contention::default();
        change(&mut contention);
        by_key.insert(key.clone(), Contention { touched: now, ..contention });
    }

    fn lock(&self) -> MutexGuard<'_, Estimates> {
        lock_ignoring_poison(&self.estimates)
    }
}

/// The estimate of the other clients that compete for one lock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contention {
    touched: Timestamp,
    /// The last time at which another client was observed to hold the lock.
    met: Option<Timestamp>,
    /// The time of this client's last release.
    released: Option<Timestamp>,
    /// The time of this client's last grant.
    granted: Timestamp,
    /// The time from the grants to the releases, in this client's streak of re-acquisitions.
    streak: Duration,
    /// The mean slot, and the time of that value. Slots spread the attempts of waiters that receive the same
    /// invalidation.
    slot: (Duration, Timestamp),
    /// The smoothed round-trip time of a request.
    round_trip: Duration,
    /// The time of the last grant whose release looks for waiters.
    checked: Option<Timestamp>,
}

impl Contention {
    /// Returns when to send the first attempt: now, unless other clients go first after this client's release. With
    /// `pauses`, a streak is interrupted for those that this client has not met: no release finds them in a queue.
    pub(super) fn first_attempt(
        &mut self,
        pauses: bool,
        random: &mut SplitMix64,
        now: Timestamp,
    ) -> StartDelay {
        let Some(released) = self.released else { return StartDelay::Immediate };
        let grace = (YIELD_WINDOW + self.round_trip * 3).min(LONGEST_GRACE);
        let met = self.met.is_some_and(|met| now.since(met) < CONTENDER_TTL);
        let streak = std::mem::take(&mut self.streak) + released.since(self.granted);
        if released + grace <= now {
            StartDelay::Immediate
        } else if met {
            // Behind nearly all clients whose slots are equally long.
            let mean = self.mean_slot(now);
            let first = released + grace + mean;
            if mean < HIGH_CONTENTION {
                StartDelay::Yield(first + mean * 3)
            } else {
                StartDelay::Delay(first + self.draw_slot(random, 0, now))
            }
        } else if streak >= MAX_STREAK && pauses {
            StartDelay::Delay(released + grace / 2)
        } else {
            self.streak = streak;
            StartDelay::Immediate
        }
    }

    /// Records a yield that no other client used: the other clients' slots are longer than this client's.
    pub(super) fn record_unclaimed_yield(&mut self, now: Timestamp) {
        if self.decayed_mean(now) < HIGH_CONTENTION {
            self.record_loss(now);
        }
    }

    /// Records that another client holds the lock.
    pub(super) const fn record_contender(&mut self, now: Timestamp) {
        self.met = Some(now);
    }

    /// Returns whether another client was observed to hold the lock in this time.
    pub(super) fn was_met_within(&self, time: Duration, now: Timestamp) -> bool {
        self.met.is_some_and(|met| now.since(met) < time)
    }

    /// Returns whether the release of a lock that is granted now looks for waiters in the server's queue. A client that knows
    /// of none does so only if it re-acquires the lock again and again.
    pub(super) fn looks_for_waiters(&mut self, is_contended: bool, now: Timestamp) -> bool {
        let is_loop = self.released.is_some_and(|released| now.since(released) < LONGEST_GRACE);
        let is_due = self.checked.is_some_and(|checked| now.since(checked) >= CHECK_INTERVAL);
        let looks = is_contended || (is_loop && is_due);
        if looks || !is_loop {
            self.checked = Some(now);
        }
        looks
    }

    /// Records that this client got the lock.
    pub(super) const fn record_grant(&mut self, now: Timestamp) {
        self.granted = now;
    }

    /// Records a lost race after a release.
    pub(super) fn record_loss(&mut self, now: Timestamp) {
        let mean = self.decayed_mean(now);
        self.slot = ((mean + mean / 2).clamp(FIRST_SLOT, LONGEST_SLOT), now);
    }

    /// Records a won race after a release.
    pub(super) fn record_win(&mut self, now: Timestamp) {
        let mean = self.decayed_mean(now).as_micros();
        let step = ADDITIVE_STEP.as_micros();
        let mean = u64::try_from(mean * step / (mean + step)).unwrap_or_default();
        self.slot = (Duration::from_micros(mean), now);
    }

    /// Records the round-trip time of a request.
    pub(super) fn record_rtt(&mut self, round_trip: Duration) {
        self.round_trip = (self.round_trip * 3 + round_trip) / 4;
    }

    /// Returns whether several clients are known to compete for the lock.
    pub(super) fn is_contended(&self, now: Timestamp) -> bool {
        !self.mean_slot(now).is_zero()
    }

    /// Draws the time to wait once the lock may be free. The draw is exponential: a client that has waited is no
    /// likelier to be next than one that has just begun.
    ///
    /// After [`LOSSES_BEFORE_SHRINK`] losses the mean slot is halved per loss. Otherwise a few clients with short slots
    /// would starve those with long ones.
    pub(super) fn draw_slot(&self, random: &mut SplitMix64, lost: u32, now: Timestamp) -> Duration {
        let mean = self.mean_slot(now)
            / 2_u32.saturating_pow(lost.saturating_sub(LOSSES_BEFORE_SHRINK).min(16));
        if mean < MIN_SLOT {
            return Duration::ZERO;
        }
        #[allow(clippy::cast_precision_loss, reason = "53 bits are drawn")]
        let even = ((random.next() >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        mean.mul_f64((-even.ln()).min(4.0))
    }

    fn mean_slot(&self, now: Timestamp) -> Duration {
        let mean = self.decayed_mean(now);
        if mean < MIN_SLOT { Duration::ZERO } else { mean }
    }

    fn decayed_mean(&self, now: Timestamp) -> Duration {
        let (mean, then) = self.slot;
        let halvings = now.since(then).as_nanos() / HALF_LIFE.as_nanos();
        mean / 2_u32.saturating_pow(u32::try_from(halvings).unwrap_or(31).min(31))
    }
}

/// The start of an acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartDelay {
    /// The first attempt is due now.
    Immediate,
    /// The first attempt is due then: there may be an unnoticed contender.
    Delay(Timestamp),
    /// The first attempt is due then, unless another client acquires the lock before.
    Yield(Timestamp),
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn yields_only_after_contention_was_observed() {
        let (mut random, start) = (SplitMix64(1), Timestamp::from_nanos(1 << 40));
        let mut alone =
            Contention { released: Some(start), granted: start, ..Contention::default() };
        assert_eq!(alone.first_attempt(true, &mut random, start), StartDelay::Immediate);
        let mut met = Contention { met: Some(start), ..alone };
        assert_eq!(
            met.first_attempt(true, &mut random, start),
            StartDelay::Yield(start + YIELD_WINDOW)
        );
        assert_eq!(
            met.first_attempt(true, &mut random, start + ms(50)),
            StartDelay::Immediate,
            "they have gone"
        );
        let later = start + CONTENDER_TTL;
        let mut forgotten = Contention { released: Some(later), granted: later, ..met };
        assert_eq!(forgotten.first_attempt(true, &mut random, later), StartDelay::Immediate);
    }

    #[test]
    fn client_alone_looks_for_waiters_only_in_a_loop() {
        let (mut contention, start) = (Contention::default(), Timestamp::from_nanos(1 << 40));
        let mut looks = |interval: u64, is_contended| {
            let granted = (0..100).map(|tick| start + ms(tick * interval));
            let looks = granted.filter(|&now| {
                let looks = contention.looks_for_waiters(is_contended, now);
                contention.released = Some(now);
                looks
            });
            looks.count()
        };
        assert_eq!(looks(1, false), 24);
        assert_eq!(looks(20, false), 0);
        assert_eq!(looks(30, true), 100);
    }

    #[test]
    fn long_streak_forces_a_pause_without_a_queue() {
        let (mut random, start) = (SplitMix64(1), Timestamp::from_nanos(1 << 40));
        let mut delays = |pauses, held| {
            let (mut contention, mut delays) = (Contention::default(), 0);
            for tick in 0..100 {
                let now = start + ms(tick);
                let first = contention.first_attempt(pauses, &mut random, now);
                delays += u32::from(first != StartDelay::Immediate);
                contention.record_grant(now);
                contention.released = Some(now + held);
            }
            delays
        };
        assert_eq!(delays(true, ms(1)), 8);
        assert_eq!(delays(false, ms(1)), 0);
        assert_eq!(delays(true, Duration::ZERO), 0, "the lock is free between the holds");
    }

    #[test]
    fn backoff_grows_on_loss_and_decays_over_time() {
        let (mut contention, start) = (Contention::default(), Timestamp::from_nanos(1 << 40));
        assert!(!contention.is_contended(start));
        for _ in 0..20 {
            contention.record_loss(start);
        }
        assert_eq!(contention.mean_slot(start), LONGEST_SLOT);
        contention.record_win(start);
        assert!(contention.mean_slot(start) < LONGEST_SLOT / 2);
        assert!(!contention.is_contended(start + ms(3_000)));
    }

    #[test]
    fn mean_slot_at_a_threshold_has_reached_it() {
        let (mut random, now) = (SplitMix64(1), Timestamp::from_nanos(1 << 40));
        let met = Contention { met: Some(now), released: Some(now), ..Contention::default() };
        let low = Contention { slot: (MIN_SLOT, now), ..met };
        assert!(!low.draw_slot(&mut random, 0, now).is_zero());
        let mut high = Contention { slot: (HIGH_CONTENTION, now), ..met };
        assert!(matches!(high.first_attempt(true, &mut random, now), StartDelay::Delay(_)));
        high.record_unclaimed_yield(now);
        assert_eq!(high.mean_slot(now), HIGH_CONTENTION);
    }

    #[test]
    fn tracker_is_bounded_and_expires_entries() {
        let (tracker, start) = (ContentionTracker::default(), Timestamp::from_nanos(1 << 40));
        for nth in 0..MAX_KEYS * 3 {
            tracker.record_release(&Key::new(format!("{nth}")).unwrap(), start);
        }
        assert_eq!(tracker.len(), MAX_KEYS);
        tracker.record_release(&Key::new("new").unwrap(), start + CONTENDER_TTL);
        assert_eq!(tracker.len(), 1);
    }
}
