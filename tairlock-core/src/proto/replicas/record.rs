//! [`Record`]: the number of replicas that a write needs, and the rules by which it changes.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use super::listing::{Counters, Link, Listing, count, loaded};
use crate::proto::Address;

/// The longest time without a wait or a look that counts as watched.
pub(super) const MAX_GAP: Duration = Duration::from_secs(3);

/// What all clients remember about the replicas of one primary. Its times are the server's.
///
/// The connected replicas are too few exactly when one has been promoted. So the number rises at
/// once, and falls only after it has been missed for a whole grace period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    /// There is one for each acknowledgement that a write needs. Clock `k` shows for how long waits
    /// have had at most `k`, and is `None` if the last one had more. So the last is the oldest.
    pub(super) clocks: Vec<Option<Duration>>,
    /// The time of the last wait, up to which the clocks have run.
    pub(super) seen: Duration,
    /// The counters at that time, if every link had acknowledged. A silent one can catch up
    /// without changing a counter.
    pub(super) counters: Option<GapCounters>,
    /// The [term](Listing::term) of the primary; `None` if that hides it.
    pub(super) term: Option<Box<str>>,
    /// The replicas that must acknowledge while they are listed.
    pub(super) members: BTreeSet<Address>,
    /// The replicas that were given up although they were connected. Their offsets rise too, so
    /// only an acknowledgement in time lets them count again. Otherwise the pauses would repeat.
    pub(super) laggards: BTreeSet<Address>,
    /// The primary's `departures` and `accepted`, while the number is below a stated one.
    pub(super) departures: Option<(u64, u64)>,
}

/// The [`Counters`] that can prove that no replica has returned in a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GapCounters {
    pub(super) syncs: u64,
    /// Format 7 lacks it, so a backup ends its proof.
    pub(super) psyncs: Option<u64>,
    pub(super) accepted: u64,
}

/// What one `WAIT` says about the replicas.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    pub(super) acked: u32,
    /// Whether those replicas have acknowledged a new write within the usual timeout. Otherwise a
    /// slow reply or a patient caller would let a late replica reset its clock, for ever.
    pub(super) is_timely: bool,
    /// Whether the others have had all of their time, or have no link.
    pub(super) is_final: bool,
    /// The time for which the client has been waiting, and so watching.
    pub(super) waited: Duration,
}

impl Record {
    /// Returns the first record of a primary. `is_new` says whether its replicas are known to have
    /// come just now. Otherwise one at the offset 0 may only have had nothing to acknowledge.
    ///
    /// A link that has ended may be that of a promoted replica, or only an old reconnection. Beside
    /// other replicas it counts only if a witness can excuse it, or most upgrades would pause.
    pub(super) fn first(listing: &Listing, is_new: bool, has_witness: bool) -> Self {
        let online = listing.links.iter().filter(|it| it.is_online && !is_new);
        let members: BTreeSet<_> = online.map(|it| it.address.clone()).collect();
        let is_empty = members.is_empty() && loaded(&listing.links).next().is_none();
        let mut record = Self { members, ..Self::default() };
        record.admit(&listing.links, &[]);
        let misses_one = listing.shows_departure() && (is_empty || has_witness);
        record.rise_to(count(&record.members) + u32::from(misses_one));
        record
    }

    pub(super) fn needed(&self) -> u32 {
        count(&self.clocks)
    }

    /// Returns what the running clocks show, the youngest first.
    pub(super) fn running(&self) -> impl Iterator<Item = Duration> {
        self.clocks.iter().flatten().copied()
    }

    /// Returns whether other clients need [`seen`](Self::seen).
    pub(super) fn stores_time(&self) -> bool {
        self.running().next().is_some() || !self.laggards.is_empty()
    }

    /// Returns whether both differ at most in how far their clocks have run.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.clocks.iter().map(Option::is_some).eq(other.clocks.iter().map(Option::is_some))
            && (&self.term, &self.members) == (&other.term, &other.members)
            && (&self.laggards, self.departures) == (&other.laggards, other.departures)
    }

    /// Returns the addresses of the loaded `links`, so that the first `n` are those which a `WAIT`
    /// before the listing has counted. On a quiet server a laggard is level with the members.
    pub(super) fn ranked<'a>(&self, links: &'a [Link]) -> Vec<&'a Address> {
        let mut links: Vec<_> = loaded(links).collect();
        links.sort_by_key(|it| (Reverse(it.offset), !self.members.contains(&it.address)));
        links.into_iter().map(|it| &it.address).collect()
    }

    /// Makes a member of each loaded replica that is new, apart from the `joiners`, which must
    /// acknowledge first. Each listed member gets a clock.
    ///
    /// If only acknowledgements counted: a replica joins and is promoted while nobody calls, its
    /// link goes silent, and the old primary confirms without it. If links counted in place of
    /// addresses: a replica reconnects, its old link is still listed, and it is awaited twice.
    pub(super) fn admit(&mut self, links: &[Link], joiners: &[Address]) {
        for Link { address, .. } in loaded(links) {
            if !self.laggards.contains(address) && !joiners.contains(address) {
                self.members.insert(address.clone());
            }
        }
        self.rise_to(self.listed_members(links));
    }

    /// Makes this the record of the primary of `listing`, if it is that of another one.
    pub(super) fn enter_term(&mut self, listing: &Listing, has_witness: bool, now: Duration) {
        let Some(former) = self.term.replace(listing.term.clone()) else { return };
        if former == listing.term {
            return;
        }
        self.departures = None;
        let is_promoted = listing.former_term == Some(former);
        // Otherwise: a snapshot has a clock at 50 s, the replica returns and is promoted, the old
        // primary restarts from that snapshot, and it confirms alone after 10 s.
        let has_restarted =
            listing.counters.is_some_and(|it| it.uptime <= now.saturating_sub(self.seen));
        if !is_promoted && !has_restarted {
            return;
        }
        // A promoted replica that has never lost a replica of its own cannot have been replaced. A
        // replaced primary that restarts from its snapshot looks the same, so the time counts from
        // the start of the process. A witness knows better which replicas are yet to attach.
        let heir = listing.counters.filter(|it| it.departures == 0);
        let heir = if is_promoted && !has_witness { heir } else { None };
        let age = heir.map(|it| it.uptime.saturating_sub(Duration::from_secs(1)));
        let present = self.listed_members(&listing.links);
        for (k, clock) in (0..).zip(&mut self.clocks) {
            *clock = if k < present { None } else { age };
        }
        if is_promoted {
            self.forget_unlisted(&listing.links);
        }
        self.set_seen(now, &listing.links, heir, present);
        if self.running().next().is_none() {
            // The time would pass for that of a try of the laggards, which may have just recovered.
            self.seen = Duration::ZERO;
        }
    }

    /// Returns to the `stated` number if a replica has come and gone although nothing `is_watched`.
    ///
    /// Otherwise: the number has fallen, the replica returns and is promoted between two calls, and
    /// the old primary goes on alone. The default accepts that, so that a replica in a crash loop
    /// causes one pause, and not one before each call of a quiet program.
    pub(super) fn restore(&mut self, stated: u32, counters: Option<Counters>, is_watched: bool) {
        let Some(now) = counters.map(|it| (it.departures, it.accepted)) else { return };
        let is_same = self.departures.map(|last| last.0 == now.0 && last.1 <= now.1);
        if is_same == Some(false) && !is_watched {
            self.rise_to(stated);
        }
        if is_same != Some(true) || self.needed() >= stated {
            self.departures = (self.needed() < stated).then_some(now);
        }
    }

    /// Takes a `wait` that has ended `now`, with the `links` and `counters` from after it. A server
    /// that hides its replicas has neither.
    pub(super) fn on_wait(
        &mut self,
        wait: Evidence,
        links: Option<&[Link]>,
        counters: Option<Counters>,
        now: Duration,
    ) {
        let listed = links.unwrap_or_default();
        if wait.is_timely {
            for address in self.ranked(listed).into_iter().take(wait.acked as usize) {
                self.laggards.remove(address);
                self.members.insert(address.clone());
            }
            self.rise_to(wait.acked.max(self.listed_members(listed)));
        } else if wait.acked >= self.needed() {
            return;
        }
        if wait.is_final {
            self.give_up_others(listed);
        }
        if links.is_some() && wait.acked >= self.needed() {
            self.forget_unlisted(listed);
        }
        // Each acknowledgement has its own clock. With one for all, the second replica that leaves
        // would either add a whole period, or get only the rest of the first one's.
        let clocks = (0..).zip(&self.clocks).map(|(k, clock)| match *clock {
            _ if k < wait.acked && wait.is_timely => None,
            Some(shown) => Some(self.advanced(shown, wait.waited, counters, now)),
            None => (k >= wait.acked && wait.is_final).then_some(Duration::ZERO),
        });
        self.clocks = clocks.collect();
        self.set_seen(now, listed, counters, wait.acked);
    }

    /// Removes all clocks but the first `kept`, and gives up the listed replicas beyond that number.
    pub(super) fn fall(&mut self, kept: u32, links: Option<&[Link]>) {
        self.clocks.truncate(kept as usize);
        let Some(links) = links else { return };
        let mut members = BTreeSet::new();
        for address in self.ranked(links) {
            if self.members.contains(address) && count(&members) < kept {
                members.insert(address.clone());
            }
        }
        self.members = members;
        self.laggards.clear();
        self.give_up_others(links);
    }

    /// Adds stopped clocks until there are this many. Those that run stay the oldest.
    pub(super) fn rise_to(&mut self, needed: u32) {
        let added = needed.saturating_sub(self.needed()) as usize;
        self.clocks.splice(..0, std::iter::repeat_n(None, added));
    }

    /// Returns what a clock shows `now`, which has `shown` this at the last wait.
    ///
    /// If every gap counted: a replica leaves, returns while nobody calls, and is promoted an hour
    /// later. If none did, programs that live for one call would never end a pause.
    fn advanced(
        &self,
        shown: Duration,
        waited: Duration,
        counters: Option<Counters>,
        now: Duration,
    ) -> Duration {
        // A server's time that was set back tells nothing, so the clock begins again.
        let Some(elapsed) = (now + MAX_GAP).checked_sub(self.seen) else { return Duration::ZERO };
        let elapsed = elapsed.saturating_sub(MAX_GAP);
        let none_has_returned = self.counters.zip(counters).is_some_and(|(then, now)| {
            (then.syncs == now.syncs || then.psyncs == Some(now.psyncs))
                && then.accepted <= now.accepted
        });
        let most = if none_has_returned { elapsed } else { waited + shown.max(MAX_GAP) };
        shown + elapsed.min(most)
    }

    fn set_seen(&mut self, now: Duration, links: &[Link], counters: Option<Counters>, acked: u32) {
        self.seen = now;
        self.counters = match counters {
            Some(Counters { syncs, psyncs, accepted, .. }) if count(links) <= acked => {
                Some(GapCounters { syncs, psyncs: Some(psyncs), accepted })
            }
            _ => None,
        };
    }

    fn listed_members(&self, links: &[Link]) -> u32 {
        count(self.members.iter().filter(|&member| loaded(links).any(|it| it.address == *member)))
    }

    fn forget_unlisted(&mut self, links: &[Link]) {
        self.members.retain(|member| loaded(links).any(|it| it.address == *member));
    }

    fn give_up_others(&mut self, links: &[Link]) {
        let others = loaded(links).filter(|it| !self.members.contains(&it.address));
        self.laggards.extend(others.map(|it| it.address.clone()));
    }
}
