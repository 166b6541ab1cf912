//! [`Remembered`]: a client's copy of the record for one grace period.

use std::time::Duration;

use super::{
    POLL_INTERVAL, TOO_MANY_REPLICAS,
    listing::{Link, Listing, count, loaded},
    record::{Evidence, Record},
    request::{ReplicationPoll, Request},
    text,
    timing::MAX_GAP,
};
use crate::{Confirm, error::shortfall::Shortfall, proto::Address, time::Timestamp};

/// The number of replicas that this client goes by, and the record from which it follows.
///
/// The stored record wins whenever it has changed. Until then the copy stands in, so that a
/// client which may not store can end a pause too.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// The number that a first record has at least.
    stated: u32,
    period: Duration,
    copy: Option<Record>,
    /// It exceeds the copy's number until this client has checked the primary itself.
    accepted: Option<u32>,
    /// The text that was last read or stored, and its record.
    text: String,
    stored: Option<Record>,
    /// Whether the server has refused to replace that text.
    is_store_refused: bool,
    /// Whether it has refused the record's script altogether.
    lacks_script: bool,
    /// The time of the last poll, or of the last store's reply. Earlier polls are outdated.
    known_at: Timestamp,
    /// The time of the last poll that has run the script, and has left nothing to do.
    polled_at: Option<Timestamp>,
    /// A time of the client, and the server's time then.
    server_time: Option<(Timestamp, Duration)>,
    /// The last one; `None` if the server hides its replicas.
    listing: Option<Listing>,
    /// The replicas that this client has watched arriving, and that are yet to acknowledge.
    joiners: Vec<Address>,
    /// The acknowledgements of the last wait.
    acked: u32,
    /// The time since which a lower number is due.
    lower_since: Option<Timestamp>,
    /// The reason why the last check has kept the number from falling.
    obstacle: Option<Shortfall>,
}

impl Remembered {
    pub(super) fn new(confirm: Confirm) -> Self {
        let stated = confirm.stated().unwrap_or_default().min(TOO_MANY_REPLICAS - 1);
        Self { stated, period: confirm.grace().unwrap_or(Duration::MAX), ..Self::default() }
    }

    /// Returns the acknowledgements that a write needs, once a record is known.
    pub(super) const fn accepted(&self) -> Option<u32> {
        self.accepted
    }

    /// As [`accepted`](Self::accepted), and at least one until a record is known.
    pub(super) fn needed(&self) -> u32 {
        self.accepted.unwrap_or(self.stated.max(1))
    }

    pub(super) const fn record(&self) -> Option<&Record> {
        self.copy.as_ref()
    }

    /// Returns whether a timer runs, or a lower number is yet to be accepted.
    pub(super) fn misses_replica(&self) -> bool {
        self.record().is_some_and(|it| it.running().next().is_some() || it.needed() < self.needed())
    }

    /// Returns whether there is nothing to wait for. A replica that still loads its copy ends that
    /// too, so that no write is under way on an ordinary connection when it begins to count.
    pub(super) fn is_alone(&self) -> bool {
        let is_out_of_sync =
            |it: &Link| self.record().is_some_and(|r| r.out_of_sync.contains(&it.address));
        self.accepted == Some(0) && self.links().unwrap_or_default().iter().all(is_out_of_sync)
    }

    /// Returns whether a write that is sent `now` must read the record again.
    pub(super) fn is_due(&self, now: Timestamp) -> bool {
        self.polled_at.is_none_or(|at| now.since(at) >= POLL_INTERVAL)
    }

    /// Returns how many replicas a count must await, if it could find more than are needed.
    pub(super) fn uncounted(&self) -> Option<u32> {
        let Some(links) = self.links() else { return Some(TOO_MANY_REPLICAS) };
        Some(count(loaded(links))).filter(|listed| *listed > self.needed())
    }

    /// Returns whether a replica has loaded its copy, and no wait has tried it yet.
    pub(super) fn has_joiner(&self) -> bool {
        loaded(self.links().unwrap_or_default()).any(|it| self.joiners.contains(&it.address))
    }

    /// Returns whether a client has just waited for the out-of-sync replicas in vain, so that a new one need not.
    /// A replica can hang for days, and each of many short programs would otherwise wait for it.
    pub(super) fn has_just_tried_out_of_sync(&self, now: Timestamp) -> bool {
        let is_fresh = |it: &Record| self.time_at(now).abs_diff(it.seen) < MAX_GAP;
        self.stored.as_ref().is_some_and(|it| it.has_out_of_sync() && is_fresh(it))
            && self.server_time.is_some()
            && !self.has_joiner()
    }

    /// Takes `poll`. Returns `false` if it calls for a whole one, or for a store.
    pub(super) fn on_poll(&mut self, poll: ReplicationPoll, has_failure_detector: bool) -> bool {
        // Otherwise: a second wait reads the record just before the lower number is stored, and the
        // pause that has ended refuses writes again.
        if poll.at < self.known_at {
            return true;
        }
        let ReplicationPoll { at, listing, text, server_time, is_whole } = poll;
        if let Some(time) = server_time
            && self.server_time.replace((at, time)).is_none()
        {
            // The copy may have the client's time, from which a gap would be decades.
            self.on_text(String::new());
            self.copy.iter_mut().for_each(|it| it.seen = time);
        }
        if is_whole || server_time.is_some() {
            self.lacks_script = server_time.is_none();
            self.is_store_refused &= !is_whole;
        }
        let is_readable = text.is_some();
        text.into_iter().for_each(|text| self.on_text(text));
        if !is_whole && listing.as_ref().is_some_and(|it| self.needs_counters(it)) {
            self.polled_at = None;
            return false;
        }
        let is_watched = self.accepted.is_some() && at.since(self.known_at) <= MAX_GAP;
        let earlier = std::mem::replace(&mut self.listing, listing).filter(|_| is_watched);
        self.joiners = earlier.into_iter().flat_map(|it| it.links).map(|it| it.address).collect();
        self.known_at = at;
        self.apply_listing(has_failure_detector, is_watched);
        let is_settled = is_whole || !is_readable || self.store(Confirm::AUTOMATIC).is_none();
        if !is_settled {
            self.polled_at = None;
        } else if is_whole || server_time.is_some() || !is_readable {
            self.polled_at = Some(at);
        }
        is_settled
    }

    /// Returns whether the record must learn from `wait`, beside which the server had these `links`.
    pub(super) fn is_news(&self, wait: Evidence, links: Option<&[Link]>, now: Timestamp) -> bool {
        let Some(copy) = &self.copy else { return true };
        let (links, time) = (links.or(self.links()), self.time_at(now));
        if self.misses_replica() {
            let is_overdue = wait.is_final && self.kept(wait) < copy.needed();
            let awaits_check = is_overdue || copy.needed() < self.needed();
            let has_run = wait.is_final && time.abs_diff(copy.seen) >= POLL_INTERVAL;
            if has_run || (awaits_check && self.obstacle.is_none()) {
                return true;
            }
        } else if wait.acked == copy.needed()
            && links.is_none_or(|links| {
                links.len() == copy.in_sync.len()
                    && links.iter().all(|it| copy.in_sync.contains(&it.address))
            })
        {
            // This is the usual wait, which needs no copy of the record.
            return false;
        }
        let mut next = copy.clone();
        next.admit(links.unwrap_or_default(), &self.joiners);
        next.on_wait(wait, links, None, time);
        !next.is_like(copy)
    }

    /// Takes a `wait` that has ended before the last poll.
    pub(super) fn on_wait(&mut self, wait: Evidence) {
        let time = self.time_at(self.known_at);
        let links = self.listing.as_ref().map(|it| &it.links[..]);
        let counters = self.listing.as_ref().and_then(|it| it.counters);
        // Only a wait can give a server that hides its replicas a first record.
        let is_first = self.copy.is_none();
        let wait = Evidence { is_timely: wait.is_timely || is_first, ..wait };
        self.copy.get_or_insert_default().on_wait(wait, links, counters, time);
        self.acked = wait.acked;
        self.on_changed();
    }

    /// Returns the number of timers that stay after `wait`.
    pub(super) fn kept(&self, wait: Evidence) -> u32 {
        let timers = self.copy.iter().flat_map(|it| &it.timers);
        count(timers.filter(|it| !wait.is_final || **it < Some(self.period)))
    }

    /// Returns the check that must precede the number `kept`, if that is lower.
    ///
    /// Otherwise: the replica is promoted, the endpoint moves, old connections outlive the period,
    /// and the old primary confirms payments that the new one executes again. Another client's
    /// check does not help, because that client may reach another server.
    pub(super) fn check(&mut self, kept: u32, now: Timestamp) -> Option<Request> {
        if kept >= self.accepted? {
            return None;
        }
        // A server without an identity needs a connection that has opened since. A program that
        // makes one attempt has only its first, so the time counts from the end of the period.
        let is_listed = self.listing.is_some();
        let youngest = self.copy.as_ref()?.timers.get(kept as usize).copied().flatten();
        let overdue = youngest.unwrap_or_default().saturating_sub(self.period).min(MAX_GAP);
        let since = *self.lower_since.get_or_insert(if is_listed { now } else { now - overdue });
        Some(Request::Check { since, is_listed })
    }

    /// Lowers the copy's number to `kept`, because the primary has passed its check.
    pub(super) fn fall(&mut self, kept: u32) {
        let Some(copy) = self.copy.as_mut().filter(|it| kept < it.needed()) else { return };
        copy.fall(kept, self.listing.as_ref().map(|it| &it.links[..]));
        copy.restore(self.stated, self.listing.as_ref().and_then(|it| it.counters), true);
    }

    /// Returns the request that stores the copy as the record `of` a confirmation, if that is due.
    ///
    /// A server that lists no replica gets no key. Running timers and the time of a wait beside
    /// out-of-sync replicas are written at most once a second.
    pub(super) fn store(&self, of: Confirm) -> Option<Request> {
        let copy = self.copy.as_ref()?;
        let is_due = match &self.stored {
            None => copy.needed() > 0 || self.links().is_none_or(|it| !it.is_empty()),
            Some(stored) => {
                let has_run = copy.seen.abs_diff(stored.seen) >= POLL_INTERVAL;
                !copy.is_like(stored) || (has_run && copy.stores_time())
            }
        };
        (is_due && !self.is_store_refused && !self.lacks_script).then(|| Request::Store {
            of,
            expected: self.text.clone(),
            text: text::encode(copy),
        })
    }

    /// Takes what a store of `text` has `found` in place of the `expected` one. Returns `false` if
    /// another client was faster, whose record then replaces the copy.
    pub(super) fn on_store(
        &mut self,
        (expected, text): (String, String),
        found: Option<String>,
        has_failure_detector: bool,
        now: Timestamp,
    ) -> bool {
        let Some(found) = found else {
            self.is_store_refused = true;
            return true;
        };
        self.known_at = self.known_at.max(now);
        if found == expected {
            (self.stored, self.text) = (text::decode(&text), text);
            return true;
        }
        self.on_text(found);
        self.apply_listing(has_failure_detector, true);
        false
    }

    /// Takes the result of a check. Returns whether the accepted number has fallen.
    pub(super) fn on_checked(&mut self, check: Result<(), Shortfall>) -> bool {
        let before = self.accepted;
        self.obstacle = check.err();
        if self.obstacle.is_none() {
            self.accepted = self.copy.as_ref().map(Record::needed);
            self.lower_since = None;
        }
        self.accepted < before
    }

    /// Returns `cause` with the missing replicas and the time that is left, if a period runs.
    pub(super) fn explain(&self, cause: Shortfall, now: Timestamp) -> Shortfall {
        let Some(copy) = self.copy.as_ref().filter(|_| self.misses_replica()) else { return cause };
        let gap = self.time_at(now).saturating_sub(copy.seen).min(POLL_INTERVAL);
        let lasted = copy.running().next().map_or(self.period, |it| it + gap);
        let mut present = copy.ranked(self.links().unwrap_or_default());
        present.truncate(self.acked as usize);
        let missing = copy.in_sync.iter().filter(|it| !present.contains(it));
        let missing = missing.map(Address::to_string).collect();
        let left = self.period.saturating_sub(lasted);
        self.obstacle.as_ref().unwrap_or(&cause).in_pause(missing, left)
    }

    fn links(&self) -> Option<&[Link]> {
        self.listing.as_ref().map(|it| &it.links[..])
    }

    /// Returns the server's time `at` that of the client, or the client's if no reply has told it.
    fn time_at(&self, at: Timestamp) -> Duration {
        let (then, time) = self.server_time.unwrap_or_default();
        time + at.since(then)
    }

    /// A missing or unreadable record leaves the copy, which is then stored again.
    fn on_text(&mut self, text: String) {
        if text == self.text {
            return;
        }
        let former = std::mem::replace(&mut self.stored, text::decode(&text));
        (self.text, self.is_store_refused) = (text, false);
        let Some(stored) = &self.stored else { return };
        // The time of a try is no news. Otherwise: a client that may not store sees an out-of-sync replica recover,
        // that one is promoted, a job tries it in vain, and the client forgets that it needs it.
        let is_try =
            stored.running().next().is_none() && former.is_some_and(|it| it.is_like(stored));
        if is_try && self.copy.as_ref().is_some_and(|it| !it.is_like(stored)) {
            return;
        }
        self.copy = Some(stored.clone());
        self.acked = stored.needed() - count(stored.running());
        self.on_changed();
    }

    /// Returns whether the server gets a first record. A copy that says "none" and is not stored
    /// holds only for its term: the next backlog may be all that is left of a promoted replica.
    fn is_first(&self, listing: &Listing) -> bool {
        self.copy.as_ref().is_none_or(|it| {
            self.stored.is_none() && it.needed() == 0 && it.term.as_ref() != Some(&listing.term)
        })
    }

    fn needs_counters(&self, listing: &Listing) -> bool {
        match &self.copy {
            Some(copy) if !self.is_first(listing) => {
                copy.needed() < self.stated
                    || copy.term.as_ref().is_some_and(|it| *it != listing.term)
            }
            _ => listing.has_backlog,
        }
    }

    fn apply_listing(&mut self, has_failure_detector: bool, is_watched: bool) {
        let Some(listing) = &self.listing else { return };
        let time = self.time_at(self.known_at);
        if self.is_first(listing) {
            let mut first = Record::first(listing, self.accepted.is_some(), has_failure_detector);
            first.rise_to(self.stated);
            self.copy = Some(first);
        }
        let Some(copy) = &mut self.copy else { return };
        copy.admit(&listing.links, &self.joiners);
        // A server without a backlog or a record stays without a term, and so gets a first record again.
        if listing.has_backlog || self.stored.is_some() {
            copy.enter_term(listing, has_failure_detector, time);
        }
        copy.restore(self.stated, listing.counters, is_watched);
        self.on_changed();
    }

    fn on_changed(&mut self) {
        let Some(copy) = &self.copy else { return };
        self.accepted = self.accepted.max(Some(copy.needed()));
        self.joiners.retain(|it| !copy.in_sync.contains(it) && !copy.out_of_sync.contains(it));
        if copy.needed() == self.needed() && copy.running().all(|it| it < self.period) {
            (self.lower_since, self.obstacle) = (None, None);
        }
    }
}
