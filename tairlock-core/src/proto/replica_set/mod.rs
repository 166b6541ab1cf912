//! [`ReplicaSet`]: a client's copy of the number of replicas that a write needs.

mod listing;
mod record;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use listing::{Counters, Link, Listing};
pub use record::{Absence, Record};

use self::record::MAX_GAP;
use super::Address;
use crate::{Confirm, error::shortfall::Shortfall, time::Timestamp};

/// The time for which a client relies on what it has read about the replicas.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// What a client knows about the replicas of one primary, for one [`Confirm`] with a grace period.
///
/// The driver reads the server ([`Look`]), gets a [`Proposal`], checks the primary if the number
/// would fall, stores the record, and lets the set [adopt](Self::adopt) it.
#[derive(Debug)]
pub struct ReplicaSet {
    stated: u32,
    period: Duration,
    /// The last record, and the time at which it was asked for.
    known: Option<(Timestamp, Record)>,
    /// It exceeds the record's number until this client has checked the primary itself.
    needed: u32,
    listing: Option<Listing>,
    /// The acknowledgements of the last miss.
    acked: u32,
    /// The time at which this client has found that the number is to fall.
    falls_since: Option<Timestamp>,
    /// The reason why the last check has kept the number from falling.
    obstacle: Option<Shortfall>,
    is_count_requested: bool,
    next_count: Timestamp,
    has_task: bool,
}

/// One reading of a primary.
#[derive(Debug, Default)]
pub struct Look {
    /// The time at which it was asked for.
    pub at: Timestamp,
    /// `None` if the server hides its replicas.
    pub listing: Option<Listing>,
    /// `None` if there is no record, or the user may not read it, or has failed to replace it.
    pub stored: Option<Record>,
    /// The acknowledgements of the wait before it, if they are evidence.
    pub acked: Option<u32>,
    /// The time for which that wait has lasted.
    pub waited: Duration,
    /// Whether sentinels or other primaries can excuse a missing replica.
    pub has_witness: bool,
    /// Whether this client has seen the primary without any replica.
    pub was_alone: bool,
}

/// The record that follows from a [`Look`].
#[derive(Debug)]
pub struct Proposal {
    /// The record if the grace period goes on.
    pub record: Record,
    /// The record if it has ended.
    pub fallen: Option<Record>,
    /// Set if a lower number counts only on a primary that was in office at this time or later.
    ///
    /// Otherwise: the replica is promoted, the endpoint moves, old connections outlive the period,
    /// and the old primary confirms payments that the new one executes again. Another client's
    /// check does not help, because that client may reach another server.
    pub check_since: Option<Timestamp>,
}

/// What a client does in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// It waits for the replicas, because time in which nobody does may not count.
    Watch,
    /// It waits for this number of replicas, or for all hidden ones, to see how many answer.
    Count(Option<u32>),
}

impl ReplicaSet {
    /// Creates the set of `confirm`, about which nothing is known yet.
    #[must_use]
    pub fn new(confirm: Confirm) -> Self {
        let stated = confirm.stated().unwrap_or_default();
        Self {
            stated,
            period: confirm.grace().unwrap_or(Duration::MAX),
            known: None,
            needed: stated.max(1),
            listing: None,
            acked: 0,
            falls_since: None,
            obstacle: None,
            is_count_requested: false,
            next_count: Timestamp::default(),
            has_task: false,
        }
    }

    /// Returns the acknowledgements that a write needs. That is at least one until a record is known.
    #[must_use]
    pub const fn needed(&self) -> u32 {
        self.needed
    }

    /// As [`needed`](Self::needed), if a record is known.
    #[must_use]
    pub fn remembered(&self) -> Option<u32> {
        self.known.as_ref().map(|_| self.needed)
    }

    /// Returns the last record.
    #[must_use]
    pub fn record(&self) -> Option<&Record> {
        self.known.as_ref().map(|(_, record)| record)
    }

    /// Returns what the primary has listed last; `None` if it hides its replicas.
    #[must_use]
    pub const fn listing(&self) -> Option<&Listing> {
        self.listing.as_ref()
    }

    /// Returns whether a grace period runs, or its end is yet to be accepted.
    #[must_use]
    pub fn misses_replica(&self) -> bool {
        self.record().is_some_and(|it| it.absence.is_some() || it.needed < self.needed)
    }

    /// Returns whether a write that is sent `now` must read the record again.
    #[must_use]
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.known.as_ref().is_none_or(|(at, _)| now.since(*at) >= LOOK_INTERVAL)
    }

    /// Returns whether the record was up to date at `at`, with a recent miss if a period runs.
    #[must_use]
    pub fn is_watched_at(&self, at: Timestamp) -> bool {
        let absence = self.aged(at).and_then(|it| it.absence);
        !self.is_due(at) && absence.is_none_or(|it| it.unwatched <= LOOK_INTERVAL * 2)
    }

    /// Removes the replicas that need not acknowledge from those that are `connected`.
    pub fn retain_counted(&self, connected: &mut Vec<Address>) {
        connected.retain(|it| self.record().is_none_or(|record| !record.laggards.contains(it)));
    }

    /// Returns whether the record must be read after a wait with these acknowledgements, beside
    /// this number of `connected` replicas that count.
    #[must_use]
    pub fn needs_look(&self, acked: Option<u32>, connected: u32, now: Timestamp) -> bool {
        let Some((at, record)) = self.known.as_ref().filter(|_| !self.is_due(now)) else {
            return true;
        };
        let changes_period = acked.is_some_and(|acked| match record.absence {
            None => acked != self.needed && (acked > self.needed || self.falls_since.is_none()),
            Some(absence) => {
                acked > absence.best
                    || absence.unwatched.saturating_add(now.since(*at)) >= LOOK_INTERVAL
                    || (absence.lasted >= self.period && self.falls_since.is_none())
            }
        });
        changes_period || connected > self.needed
    }

    /// Returns what follows from `look`; `None` if a later one is known, or if the hidden replicas
    /// must first be counted.
    pub fn propose(&mut self, look: &Look) -> Option<Proposal> {
        if self.known.as_ref().is_some_and(|(at, _)| *at > look.at) {
            return None;
        }
        let listing = look.listing.as_ref();
        let mut record = match (look.stored.clone().or_else(|| self.aged(look.at)), listing) {
            (Some(record), _) => record,
            (None, Some(listing)) => {
                let first = Record::first(listing, look.was_alone, look.has_witness);
                Record { needed: first.needed.max(self.stated), ..first }
            }
            (None, None) => Record { needed: look.acked?.max(self.stated), ..Record::default() },
        };
        record.observe(listing, None, look.has_witness);
        if let Some(listing) = listing {
            let is_watched =
                self.known.as_ref().is_some_and(|(at, _)| look.at.since(*at) <= MAX_GAP);
            record.restore(self.stated, listing, is_watched);
        }
        record.observe(listing, look.acked.map(|it| (it, look.waited)), look.has_witness);
        let mut fallen = look.acked.and_then(|acked| record.fallen(self.period, listing, acked));
        if let Some((fallen, listing)) = fallen.as_mut().zip(listing) {
            fallen.restore(self.stated, listing, true);
        }
        let falls = fallen.is_some() || (self.known.is_some() && record.needed < self.needed);
        let is_overdue = record.absence.is_some_and(|it| it.lasted >= self.period);
        if falls {
            self.falls_since.get_or_insert(look.at);
        } else if !is_overdue {
            self.falls_since = None;
        }
        Some(Proposal { record, fallen, check_since: self.falls_since.filter(|_| falls) })
    }

    /// Takes the `record` that follows from `look`, and the result of the proposal's check.
    pub fn adopt(&mut self, look: Look, record: Record, check: Result<(), Shortfall>) {
        if self.known.as_ref().is_some_and(|(at, _)| *at > look.at) {
            return;
        }
        let keeps_number = check.is_err() && self.known.is_some();
        self.needed = if keeps_number { record.needed.max(self.needed) } else { record.needed };
        if check.is_ok() && record.absence.is_none_or(|it| it.lasted < self.period) {
            self.falls_since = None;
        }
        self.obstacle = check.err();
        self.acked = look.acked.or(record.absence.map(|it| it.best)).unwrap_or_default();
        self.listing = look.listing;
        self.known = Some((look.at, record));
    }

    /// Ignores the looks that are under way `now`, when the number has just fallen.
    ///
    /// Otherwise: a second wait reads the record just before the lower number is stored, adopts the
    /// old one afterwards, and the pause that has ended refuses writes again.
    pub const fn on_fallen(&mut self, now: Timestamp) {
        if let Some((at, _)) = &mut self.known {
            *at = now;
        }
    }

    /// Takes a `look` without counters if it changes nothing, and returns whether it has.
    pub fn refresh(&mut self, look: Look) -> bool {
        let needs_counters = self.misses_replica() || self.needed < self.stated;
        let Some((_, known)) = self.known.as_ref().filter(|_| !needs_counters) else {
            return false;
        };
        let mut record = known.clone();
        record.observe(look.listing.as_ref(), None, look.has_witness);
        let is_same = record == *known && look.stored.as_ref().is_none_or(|it| it == known);
        if is_same {
            self.adopt(look, record, Ok(()));
        }
        is_same
    }

    /// Returns whether `record` must replace the stored one of `look`.
    ///
    /// A server without a replica gets no key. A running period is written once a second.
    #[must_use]
    pub fn must_store(look: &Look, record: &Record) -> bool {
        let Some(stored) = &look.stored else {
            return record.needed > 0
                || look.listing.as_ref().is_none_or(|it| !it.links.is_empty());
        };
        let mut expected = stored.clone();
        if let Some((old, new)) = expected.absence.as_mut().zip(record.absence)
            && old.unwatched < LOOK_INTERVAL
        {
            old.lasted = new.lasted;
            old.unwatched = new.unwatched;
        }
        expected != *record
    }

    /// Returns `cause` with the missing replicas and the time that is left, if a period runs.
    #[must_use]
    pub fn explain(&self, cause: Shortfall, now: Timestamp) -> Shortfall {
        let Some(record) = self.aged(now).filter(|_| self.misses_replica()) else { return cause };
        let lasted = record
            .absence
            .map_or(self.period, |it| it.lasted.saturating_add(it.unwatched.min(LOOK_INTERVAL)));
        let following = self.listing.iter().flat_map(Listing::following);
        let present: Vec<_> = following.take(self.acked as usize).collect();
        let missing = record.members.iter().filter(|it| !present.contains(it));
        let missing = missing.map(Address::to_string).collect();
        self.obstacle
            .as_ref()
            .unwrap_or(&cause)
            .in_pause(missing, self.period.saturating_sub(lasted))
    }

    /// Returns the count that may find more replicas than are needed, if no list shows them.
    fn count(&self) -> Option<Duty> {
        let Some(listing) = &self.listing else { return Some(Duty::Count(None)) };
        let following = count(listing.following());
        (following > self.needed).then_some(Duty::Count(Some(following)))
    }

    /// Returns the count that must precede a client's first write: that of laggards, or that of
    /// hidden replicas if no client has counted them, or if the client `has_seen_replica` that the
    /// record lacks.
    #[must_use]
    pub fn first_count(&self, has_seen_replica: bool) -> Option<Duty> {
        let is_missed = self.needed == 0 && has_seen_replica;
        self.count().filter(|_| self.known.is_none() || self.listing.is_some() || is_missed)
    }

    /// Takes a `listing` that a pipeline has brought along, which may show a laggard again.
    pub fn on_listing(&mut self, listing: &Listing) {
        self.listing = Some(listing.clone());
    }

    /// Records a write at `now`, and returns whether the driver must start a task for the duties.
    pub fn on_write(&mut self, now: Timestamp) -> bool {
        if now >= self.next_count && self.known.is_some() {
            self.next_count = now + LOOK_INTERVAL;
            self.is_count_requested = self.count().is_some();
        }
        let has_duty = self.is_count_requested || self.misses_replica();
        has_duty && !std::mem::replace(&mut self.has_task, true)
    }

    /// Returns the task's next duty. With `None`, or if it `gives_up`, the task ends.
    pub fn next_duty(&mut self, gives_up: bool) -> Option<Duty> {
        let count = std::mem::take(&mut self.is_count_requested).then(|| self.count()).flatten();
        let duty = self.misses_replica().then_some(Duty::Watch).or(count).filter(|_| !gives_up);
        self.has_task = duty.is_some();
        duty
    }

    /// Forgets the record, because the client cannot wait for replicas.
    pub fn forget(&mut self) {
        self.known = None;
        self.needed = self.stated.max(1);
    }

    /// Returns the last record as of `now`. It stands in for one that cannot be stored or read.
    fn aged(&self, now: Timestamp) -> Option<Record> {
        let (at, mut record) = self.known.clone()?;
        if let Some(absence) = &mut record.absence {
            absence.unwatched = absence.unwatched.saturating_add(now.since(at));
        }
        Some(record)
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}
