//! [`Pace`]: how fast a waiter has seen its queue move, and so how long it can sleep without missing its turn.
//!
//! A *turn* is the time in which the waiter moves up by one place. A waiter that has seen no move has no reason to sleep longer.

use std::time::Duration;

use crate::{op::MIN_OFFER, time::Timestamp};

/// A waiter that polls is in time for its turn unless the queue moves this many times faster than it expects.
///
/// A fixed pause for each position would be simpler, but costs a third of the grants when long and
/// short sections mix.
const MAX_SPEEDUP: u32 = 6;

/// With shorter turns, a poller ignores its place. The pauses set the pace of such a queue, so longer ones would cost grants.
const MIN_TURN: Duration = Duration::from_millis(4);

/// A longer turn counts as this long. Otherwise pollers that have seen only long sections would sleep through short ones.
const MAX_TURN: Duration = Duration::from_millis(12);

/// The places ahead for which one turn that a poller has seen counts. Otherwise a single slow turn at the end of a long queue would
/// make it sleep while the whole queue drains.
const PLACES_PER_TURN: u32 = 4;

/// A longer turn means that the queue has stood still, which says nothing about the leases that end next. Those of a burst end
/// close together: the first waiters would get theirs, and the others would sleep beside free permits.
///
/// Nothing tells a waiter that those ahead of it have been served.
const STANDSTILL: Duration = Duration::from_millis(50);

/// A waiter with no more than this many ahead asks whenever a lease ends, because several may end at once.
///
/// The others ask later, or the whole queue would ask whenever a permit's `min_hold` ends. Two
/// kinds of waiter never delay. One without hints would not learn that another's request has
/// brought it an offer. One that has not moved up may stand behind waiters that have given up,
/// which nothing announces, so nobody would ask for a free permit.
const FRONT: u32 = 4;

/// The round trips by which a distant waiter asks sooner.
const ROUND_TRIPS_EARLY: u32 = 4;

#[derive(Debug)]
pub(super) struct Pace {
    replied_at: Timestamp,
    /// The mean turn between the last two replies; zero if the waiter has not moved up between them.
    latest_turn: Duration,
    /// The time of the last reply that showed a move.
    moved_at: Option<Timestamp>,
    /// The shortest turn between two such replies, and the number of turns since the first one.
    shortest_turn: Option<Duration>,
    turns: u32,
}

impl Pace {
    pub(super) const UNKNOWN: Self = Self {
        replied_at: Timestamp::from_nanos(0),
        latest_turn: Duration::ZERO,
        moved_at: None,
        shortest_turn: None,
        turns: 0,
    };

    /// Takes a reply that shows the waiter so many `places` further ahead than the one before.
    pub(super) fn on_reply(&mut self, places: u32, now: Timestamp) {
        self.latest_turn = now.since(self.replied_at).checked_div(places).unwrap_or_default();
        self.replied_at = now;
        if places > 0
            && let Some(moved_at) = self.moved_at.replace(now)
        {
            let turn = now.since(moved_at) / places;
            self.shortest_turn = Some(turn.min(self.shortest_turn.unwrap_or(turn)));
            self.turns = self.turns.saturating_add(places);
        }
    }

    /// Returns the shortest pause of a poller with so many waiters `ahead`. It is cautious, because the lock stays offered to a
    /// poller that sleeps too long.
    pub(super) fn min_pause(&self, ahead: u32) -> Duration {
        let turn = self.shortest_turn.filter(|turn| *turn >= MIN_TURN).unwrap_or_default();
        turn.min(MAX_TURN) * ahead.min(self.turns.saturating_mul(PLACES_PER_TURN)) / MAX_SPEEDUP
    }

    /// Returns the time for which a waiter with hints leaves the ends of leases to those `ahead`: half of the time in which it
    /// expects to reach the front. It is at most [`MIN_OFFER`], because they may all be dead.
    pub(super) fn lease_end_delay(&self, ahead: u32, round_trip: Duration) -> Duration {
        if self.latest_turn > STANDSTILL {
            return Duration::ZERO;
        }
        let delay = self.latest_turn * ahead.saturating_sub(FRONT) / 2;
        // Only a request finds an ended lease. If many end in each round trip, the front alone cannot ask often enough.
        delay.saturating_sub(round_trip * ROUND_TRIPS_EARLY).min(MIN_OFFER)
    }
}
