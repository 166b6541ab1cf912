//! [`Record`]: the number of replicas that a write needs, and the rules by which it changes.

use std::time::Duration;

use super::{Listing, count};
use crate::proto::Address;

/// The longest time between two waits that counts as watched.
pub(super) const MAX_GAP: Duration = Duration::from_secs(3);

/// What all clients remember about the replicas of one primary.
///
/// The connected replicas are too few exactly when one has been promoted. So the number rises at
/// once, and falls only after it has been missed for a whole grace period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The acknowledgements that a write needs.
    pub needed: u32,
    /// The [term](Listing::term) of the primary; `None` if that hides it.
    pub term: Option<Box<str>>,
    /// The replicas that have made up the number. They serve only to name a missing one.
    pub members: Vec<Address>,
    /// The replicas that were given up although they were connected. Their offsets rise too, so
    /// only an acknowledgement in time lets them count again. Otherwise the pauses would repeat.
    pub laggards: Vec<Address>,
    /// The primary's `departures` and `accepted`, while the number is below a stated one.
    pub departures: Option<(u64, u64)>,
    /// The running grace period.
    pub absence: Option<Absence>,
}

/// A time in which no write has had the acknowledgements that it needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    /// The time from the first miss to the last one.
    pub lasted: Duration,
    /// The time since the last miss.
    pub unwatched: Duration,
    /// The most acknowledgements that any write has had meanwhile. The number falls no further.
    /// Otherwise: one replica dies, the other is promoted 59 s later, and a second later the old
    /// primary confirms on its own.
    pub best: u32,
    /// The primary's `syncs` and `accepted` at the last miss, if each missing replica was
    /// disconnected. One that is only silent can catch up without changing a counter.
    pub counters: Option<(u64, u64)>,
}

impl Record {
    /// Returns the first record of a primary. `is_new` says whether its replicas are known to have
    /// come just now, so that those which still load have confirmed nothing.
    ///
    /// A link that has ended may be that of a promoted replica, or only an old reconnection. Beside
    /// other replicas it counts only if a witness can excuse it, or most upgrades would pause.
    pub(super) fn first(listing: &Listing, is_new: bool, has_witness: bool) -> Self {
        let online = listing.links.iter().filter(|it| it.is_online && (it.offset > 0 || !is_new));
        let members: Vec<_> = online.map(|it| it.address.clone()).collect();
        let misses_one = listing.shows_departure() && (members.is_empty() || has_witness);
        let needed = count(members.iter()) + u32::from(misses_one);
        Self { needed, term: Some(listing.term.clone()), members, ..Self::default() }
    }

    /// Takes the present `listing`, and the acknowledgements and the length of a wait that has just ended.
    pub(super) fn observe(
        &mut self,
        listing: Option<&Listing>,
        wait: Option<(u32, Duration)>,
        has_witness: bool,
    ) {
        if let Some(listing) = listing {
            self.enter_term(listing, has_witness);
            self.rise_to(count(self.counted(listing.following())));
        }
        if let Some((acked, waited)) = wait {
            self.rise_to(acked);
            self.absence = (acked < self.needed).then(|| self.missed(listing, acked, waited));
        }
        let Some(listing) = listing else { return };
        if wait.map(|(acked, _)| acked) >= Some(count(listing.following())) {
            self.laggards.retain(|it| !listing.following().any(|other| other == it));
        }
        let mut present: Vec<_> = self.counted(listing.following()).cloned().collect();
        if count(present.iter()) >= self.needed {
            present.sort();
            self.members = present;
        }
    }

    /// Returns to the `stated` number if a replica has come and gone although nothing `is_watched`.
    ///
    /// Otherwise: the number has fallen, the replica returns and is promoted between two calls, and
    /// the old primary goes on alone. The default accepts that, so that a replica in a crash loop
    /// causes one pause, and not one before each call of a quiet program.
    pub(super) fn restore(&mut self, stated: u32, listing: &Listing, is_watched: bool) {
        let Some(now) = listing.counters.map(|it| (it.departures, it.accepted)) else { return };
        let is_same = self.departures.map(|last| last.0 == now.0 && last.1 <= now.1);
        if is_same == Some(false) && !is_watched {
            self.rise_to(stated);
        }
        if is_same != Some(true) || self.needed >= stated {
            self.departures = (self.needed < stated).then_some(now);
        }
    }

    /// Returns the record with a lower number, if the last wait has ended the `period`.
    pub(super) fn fallen(
        &self,
        period: Duration,
        listing: Option<&Listing>,
        acked: u32,
    ) -> Option<Self> {
        let needed = self.absence.filter(|it| it.lasted >= period)?.best;
        let mut following = listing.into_iter().flat_map(Listing::following).cloned();
        let members = following.by_ref().take(needed as usize).collect();
        let absence = (acked < needed).then(|| Absence { best: acked, ..Absence::default() });
        let laggards = following.collect();
        Some(Self { needed, term: self.term.clone(), members, laggards, departures: None, absence })
    }

    /// Returns those of the `connected` replicas that must acknowledge.
    pub(super) fn counted<'a>(
        &'a self,
        connected: impl Iterator<Item = &'a Address>,
    ) -> impl Iterator<Item = &'a Address> {
        connected.filter(|it| !self.laggards.contains(it))
    }

    fn rise_to(&mut self, present: u32) {
        if present > self.needed {
            self.needed = present;
            self.absence = None;
        }
    }

    /// Makes this the record of the primary of `listing`, if it is that of another one.
    fn enter_term(&mut self, listing: &Listing, has_witness: bool) {
        let Some(former) = self.term.replace(listing.term.clone()) else { return };
        if former == listing.term {
            return;
        }
        self.members.clear();
        self.laggards.clear();
        self.departures = None;
        let best = count(listing.following());
        // A promoted replica that has never lost a replica of its own cannot have been replaced. A
        // replaced primary that restarts from its snapshot looks the same, so the time counts from
        // the start of the process. A witness knows better which replicas are yet to attach.
        let is_heir = listing.former_term == Some(former) && !has_witness && best < self.needed;
        let counters = listing.counters.filter(|it| is_heir && it.departures == 0);
        self.absence = counters.map(|it| Absence {
            lasted: it.uptime.saturating_sub(Duration::from_secs(1)),
            unwatched: Duration::ZERO,
            best,
            counters: Some((it.syncs, it.accepted)),
        });
    }

    /// Returns the absence after one more wait, which has `waited` in vain for more than `acked`.
    fn missed(&self, listing: Option<&Listing>, acked: u32, waited: Duration) -> Absence {
        let present = listing.and_then(|it| it.counters).map(|it| (it.syncs, it.accepted));
        // Otherwise: a replica leaves, returns while nobody calls, and is promoted an hour later.
        let none_has_returned = |absence: &Absence| {
            absence
                .counters
                .zip(present)
                .is_some_and(|(last, now)| last.0 == now.0 && last.1 <= now.1)
        };
        let earlier = self
            .absence
            .filter(|it| it.unwatched <= MAX_GAP.saturating_add(waited) || none_has_returned(it));
        let earlier = earlier.unwrap_or_default();
        Absence {
            lasted: earlier.lasted.saturating_add(earlier.unwatched),
            unwatched: Duration::ZERO,
            best: earlier.best.max(acked),
            counters: present.filter(|_| listing.is_some_and(|it| count(it.links.iter()) <= acked)),
        }
    }
}
