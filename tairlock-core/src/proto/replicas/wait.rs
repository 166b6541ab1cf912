//! [`ReplicaWait`]: one wait for acknowledgements, from its first `WAIT` to its verdict.

use std::{collections::BTreeSet, time::Duration};

use super::{
    Replicas, Revision,
    listing::{Listing, count},
    record::{Evidence, Record},
    remembered::Remembered,
    request::{
        Acks, Answer, ConnectionFacts, Next, Order, ReplicationPoll, Request, Verdict, WaitRequest,
    },
    timing::{COUNT_TIME, LONG_SLICE, SLICE},
};
use crate::{
    Confirm,
    error::shortfall::Shortfall,
    op::{Response, WAIT_OVERRUN},
    proto::{Address, ClusterView, FailureDetector},
    time::Timestamp,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// It confirms the earlier writes of its connection.
    Write,
    /// It reads the record before a client's first write, and counts replicas that the record may
    /// lack. The flag says whether one has answered the check of `WAIT`.
    Prepare(bool),
    /// It lets the timers run, or stops them.
    Watch,
    /// It finds replicas beyond the number.
    Count,
}

/// One wait on one connection. The driver passes each [`Answer`] to [`advance`](Self::advance).
#[derive(Debug)]
pub struct ReplicaWait {
    confirm: Confirm,
    connection: ConnectionFacts,
    purpose: Purpose,
    failure_detector: FailureDetector,
    /// The time at which the last write was sent, if no earlier wait has followed it.
    written_at: Option<Timestamp>,
    began: Timestamp,
    until: Timestamp,
    /// The last `WAIT`, the time at which it was sent, and its replies.
    request: WaitRequest,
    sent_at: Timestamp,
    acks: Option<Acks>,
    evidence: Evidence,
    revision: Option<Revision>,
    /// The verdict that waits for the revision.
    verdict: Option<Verdict>,
    /// The acknowledgements that the last `WAIT` has needed, and the reason if it had fewer.
    demand: (u32, Shortfall),
    has_missed: bool,
    is_stopped: bool,
}

impl ReplicaWait {
    /// Creates the wait that begins `now` behind writes, the last of which was `written_at` that time.
    #[must_use]
    pub fn new(
        replicas: &Replicas,
        confirm: Confirm,
        connection: ConnectionFacts,
        written_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            confirm,
            connection,
            purpose: Purpose::Write,
            failure_detector: replicas.failure_detector(confirm, connection),
            written_at,
            began: now,
            until: now + confirm.effective_timeout(),
            request: WaitRequest::default(),
            sent_at: now,
            acks: None,
            evidence: Evidence::default(),
            revision: None,
            verdict: None,
            demand: (0, Shortfall::Replicas),
            has_missed: false,
            is_stopped: false,
        }
    }

    /// Makes this what must precede a write on a connection whose `WAIT` is known to count
    /// replicas, and returns whether anything must. `has_seen_replica` is whether one may have
    /// answered that check.
    pub fn prepare(&mut self, replicas: &mut Replicas, has_seen_replica: bool) -> bool {
        self.purpose = Purpose::Prepare(has_seen_replica);
        if self.confirm.is_automatic() {
            replicas.on_able();
        }
        !self.confirm.is_aof() && !replicas.period(self.record()).is_prepared
    }

    /// Makes this the wait of a [`BackgroundStep`](super::BackgroundStep).
    pub fn move_to_background(&mut self, replicas: &mut Replicas) {
        let is_watch = replicas.number(self.record()).misses_replica();
        self.purpose = if is_watch { Purpose::Watch } else { Purpose::Count };
    }

    /// Returns the confirmation whose record judges this wait, with the time that a replica has there.
    ///
    /// Only a stated grace period that applies has a record of its own. And the short timeout of
    /// one lock must not let a distant replica look dead to all.
    pub fn record(&self) -> Confirm {
        if self.confirm.is_automatic() || self.failure_detector != FailureDetector::Period {
            return Confirm::AUTOMATIC;
        }
        let usual = Confirm::AUTOMATIC.effective_timeout();
        self.confirm.timeout(usual.max(self.confirm.effective_timeout()))
    }

    /// Returns whether a `WAIT` has ended without the replicas that it has awaited. A proxy may
    /// have led a later one to another server.
    #[must_use]
    pub const fn has_missed(&self) -> bool {
        self.has_missed
    }

    /// Returns whether the last `WAIT` has followed a write, and has ended in time.
    #[must_use]
    pub const fn is_timely(&self) -> bool {
        self.evidence.is_timely
    }

    /// Returns whether a new connection must show `now` if the primary has been replaced. Nothing
    /// else can, where no failure detector is asked.
    pub fn must_probe(&self, replicas: &mut Replicas, now: Timestamp) -> bool {
        !replicas.is_hidden
            && !replicas.has_failure_detector()
            && (replicas.number(self.record()).misses_replica()
                || self.has_missed && now.since(self.began) > Confirm::DEFAULT_TIMEOUT)
    }

    /// Makes the present `WAIT` the last one, and no evidence, because its connection is outdated.
    pub const fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Returns the record to read in front of the writes, whose replies will probably take this `time`.
    ///
    /// Behind a proxy, no poll may come between the writes and their `WAIT`. After that `WAIT`, it
    /// would cost the callers a third round trip.
    pub fn poll_ahead(&self, replicas: &mut Replicas, time: Duration) -> Option<Confirm> {
        if !self.connection.may_be_proxy || self.confirm.is_aof() {
            return None;
        }
        let record = self.record();
        replicas.number(record).is_due(self.began + time).then_some(record)
    }

    /// Returns a `WAIT` for the pipeline of the writes, if all replicas will probably acknowledge.
    pub fn begin_early(&mut self, replicas: &mut Replicas) -> Option<WaitRequest> {
        let all = self.all(replicas);
        // A proxy may send the commands of a pipeline on different connections.
        if self.connection.may_be_proxy
            || replicas.hints.is_lagging
            || replicas.number(self.record()).misses_replica()
            || self.guess(replicas) < all
        {
            return None;
        }
        let order = Order::WaitLast { poll: self.due_poll(replicas), has_barrier: false };
        let (limit, lists) = (self.confirm.effective_timeout(), !self.is_blind());
        self.request = WaitRequest { awaited: all, limit, lists, order };
        Some(self.request)
    }

    /// Returns the confirmation of the writes before an early wait, if its `acks` need no further
    /// request. `follows_all` says whether nothing was sent behind it.
    pub fn end_early(
        &mut self,
        replicas: &mut Replicas,
        acks: Option<Acks>,
        follows_all: bool,
        now: Timestamp,
    ) -> Option<Verdict> {
        let must_revise = acks.is_none_or(|acks| self.on_acks(replicas, acks, now));
        let demand = self.find_demand(replicas).filter(|_| self.is_settled(replicas));
        if demand.is_none_or(|(required, _)| self.acked() < required) {
            (self.has_missed, replicas.hints.is_lagging) = (true, true);
            return None;
        }
        replicas.hints.is_slow = false;
        // Otherwise: a write gets `NOSCRIPT`, the `WAIT` behind it has nothing to wait for, the write
        // is sent again with its script, and replicas that lack it have confirmed it.
        (follows_all && !must_revise).then(|| self.confirmed(replicas, None))
    }

    /// Takes the `answer` to the last request, and returns the next step.
    pub fn advance(
        &mut self,
        replicas: &mut Replicas,
        mut answer: Option<Answer>,
        now: Timestamp,
    ) -> Next {
        match answer.take() {
            None => {
                // A blind wait for no replica sends nothing, so no pipeline would read the record.
                let sends_nothing = self.is_blind() && self.all(replicas) == 0;
                let number = replicas.number(self.record());
                // Only a whole poll tells the server's time, and so the age of the last try.
                let needs_poll = sends_nothing || self.tries_out_of_sync(number);
                if number.accepted().is_none() || (needs_poll && number.is_due(now)) {
                    self.revision = Some(Revision::new(self.record(), None));
                }
            }
            Some(Answer::Waited(None)) => return Next::Undecided,
            Some(Answer::Waited(Some(acks))) => {
                if self.on_acks(replicas, acks, now) && !self.is_stopped {
                    self.revision = Some(Revision::new(self.record(), Some(self.evidence)));
                }
            }
            Some(Answer::Vouched(vouched)) => return self.on_vouched(replicas, vouched, now),
            other => answer = other,
        }
        if let Some(request) =
            self.revision.as_mut().and_then(|it| it.advance(replicas, answer, now))
        {
            return Next::Send(request);
        }
        self.revision = None;
        match (self.verdict.take(), self.purpose) {
            (Some(verdict), _) => Next::Done(verdict),
            _ if self.acks.is_none() => self.begin(replicas, now),
            (_, Purpose::Write) => self.judge(replicas, now),
            (_, Purpose::Watch) => self.judge_watch(replicas, now),
            _ => self.end_count(replicas),
        }
    }

    /// Judges the acknowledgements of a `WAITAOF` or a plain `WAIT`, of which nobody is excused.
    pub fn judge_plain(&mut self, replicas: &mut Replicas, acked: u32, now: Timestamp) -> Verdict {
        self.acks = Some(Acks { acked, ..Acks::default() });
        let all = self.all(replicas);
        if acked >= all {
            return self.confirmed(replicas, None);
        }
        self.refused(replicas, (all, Shortfall::Replicas), now)
    }

    /// Runs the wait on a simulated server with this `listing`, at the moment `now` at which its
    /// time is up, and `acked` replicas have answered. That server keeps no record, and passes
    /// every check.
    pub fn simulate(
        mut self,
        replicas: &mut Replicas,
        listing: &Listing,
        acked: u32,
        now: Timestamp,
    ) -> Response {
        if self.confirm.is_aof() {
            return self.judge_plain(replicas, acked.saturating_add(1), now).into();
        }
        self.until = now;
        let mut answer = None;
        loop {
            answer = Some(match self.advance(replicas, answer, now) {
                Next::Done(verdict) => return verdict.into(),
                Next::Undecided => unreachable!("the server answers each `WAIT`"),
                Next::Send(Request::Wait(_)) => Answer::Waited(Some(Acks {
                    acked,
                    links: Some(listing.links.clone()),
                    cluster_view: Some(ClusterView::Alive(count(&listing.links))),
                    ..Acks::default()
                })),
                Next::Send(Request::Poll(_)) => {
                    let listing = Some(listing.clone());
                    Answer::Polled(Some(ReplicationPoll {
                        at: now,
                        listing,
                        is_whole: true,
                        ..ReplicationPoll::default()
                    }))
                }
                Next::Send(Request::Check { .. }) => Answer::Checked(Ok(())),
                Next::Send(Request::Store { .. }) => Answer::Stored(None),
                Next::Send(Request::Vouch { .. }) => Answer::Vouched(Ok(u32::MAX)),
            });
        }
    }

    /// Returns the first `WAIT`, now that the record is read.
    fn begin(&mut self, replicas: &mut Replicas, now: Timestamp) -> Next {
        // That poll may have shown that the server hides its replicas.
        let record = self.record();
        self.failure_detector = replicas.failure_detector(self.confirm, self.connection);
        if self.record() != record {
            return self.advance(replicas, None, now);
        }
        let (all, is_listed) = (self.all(replicas), !replicas.is_hidden);
        let number = replicas.number(record);
        let (awaited, time) = match (self.purpose, number.uncounted()) {
            // Kvrocks rejects a wait for no replica.
            (Purpose::Write, _) if self.is_blind() && all == 0 => {
                return Next::Done(self.judge_plain(replicas, 0, now));
            }
            (Purpose::Write, _) => (self.guess(replicas), Duration::ZERO),
            (Purpose::Watch, _) => (number.needed(), record.effective_timeout()),
            (Purpose::Count, Some(more)) if number.has_joiner() => {
                (more, record.effective_timeout())
            }
            (Purpose::Count, Some(more)) => (more, COUNT_TIME),
            (Purpose::Prepare(_), _) if number.has_just_tried_out_of_sync(now) => {
                return self.end_count(replicas);
            }
            (Purpose::Prepare(has_seen), Some(more))
                if is_listed || number.accepted() < Some(has_seen.into()) =>
            {
                (more, SLICE)
            }
            _ => return self.end_count(replicas),
        };
        if self.purpose != Purpose::Write {
            (self.began, self.until) = (now, now + time);
        }
        let order = match self.due_poll(replicas) {
            // From Redis 7.2 on, a `WAIT` counts a frozen replica unless a write precedes it.
            _ if self.purpose != Purpose::Write => {
                Order::WaitLast { poll: Some(record), has_barrier: true }
            }
            // Kvrocks asks for an acknowledgement only if the `WAIT` arrives with the write. And a
            // proxy may send a `WAIT` to the shard of the command before it, so no poll comes between.
            _ if self.connection.may_be_proxy => Order::WaitLast { poll: None, has_barrier: true },
            Some(poll) if awaited >= all => {
                Order::WaitLast { poll: Some(poll), has_barrier: false }
            }
            _ => Order::WaitFirst {
                asks_cluster: self.failure_detector == FailureDetector::Cluster && awaited < all,
            },
        };
        self.wait(replicas, awaited, order, now)
    }

    fn wait(&mut self, replicas: &Replicas, awaited: u32, order: Order, now: Timestamp) -> Next {
        let lists = !self.is_blind() && matches!(self.purpose, Purpose::Write | Purpose::Watch);
        let slice = if replicas.hints.is_slow { LONG_SLICE } else { SLICE };
        let left = self.until.since(now);
        let limit = if lists { left.min(slice) } else { left };
        (self.request, self.sent_at) = (WaitRequest { awaited, limit, lists, order }, now);
        Next::Send(Request::Wait(self.request))
    }

    /// Returns another `WAIT`, behind which the server is asked for its replicas.
    fn wait_again(&mut self, replicas: &mut Replicas, awaited: u32, now: Timestamp) -> Next {
        self.has_missed |= self.is_blind();
        let asks_cluster = self.failure_detector == FailureDetector::Cluster
            && self.purpose == Purpose::Write
            && (self.acked() < self.all(replicas) || self.find_demand(replicas).is_none());
        self.wait(replicas, awaited, Order::WaitFirst { asks_cluster }, now)
    }

    /// Takes the replies to a `WAIT`. Returns whether the record must be read, or learn from them.
    fn on_acks(&mut self, replicas: &mut Replicas, mut acks: Acks, now: Timestamp) -> bool {
        let (record, acked) = (self.record(), acks.acked);
        if let Some(poll) = acks.poll.take() {
            replicas.on_poll(record, poll);
        }
        // A user who may write no barrier must still find replicas, although a late one then counts.
        if acks.has_written || matches!(self.purpose, Purpose::Prepare(_) | Purpose::Count) {
            self.written_at.get_or_insert(self.sent_at);
        }
        self.acks = Some(acks);
        let is_short = acked < self.request.awaited;
        self.has_missed |= is_short;
        if self.purpose == Purpose::Write {
            replicas.hints.is_lagging |= is_short;
            replicas.hints.is_only_stated =
                (replicas.number(record).needed()..self.floor()).contains(&acked);
        }
        let tries_hidden = replicas.is_hidden && self.purpose == Purpose::Prepare(true);
        let period = replicas.period(record);
        let (needed, timeout) = (period.number.needed(), record.effective_timeout());
        let has_usual_time = self.until.since(self.began) >= timeout;
        // This also holds for a wait for fewer than are needed. Otherwise: a failure detector excuses a dead
        // replica, the other one stays late, no timer starts, and the pause never ends.
        let has_timed_out =
            is_short && self.is_last(now) && (has_usual_time || self.purpose == Purpose::Write);
        let lacks_link = acked < needed && self.has_every_link(period.number.record());
        let limit = timeout + WAIT_OVERRUN + self.connection.round_trip.saturating_mul(2);
        self.evidence = Evidence {
            acked,
            is_timely: self.written_at.is_some_and(|at| now.since(at) <= limit),
            is_final: lacks_link || has_timed_out,
            tries_hidden,
            waited: now.since(self.began),
        };
        if self.purpose == Purpose::Write && (lacks_link || (has_timed_out && has_usual_time)) {
            period.background.on_watched(now);
        } else if self.purpose != Purpose::Write && (self.evidence.is_timely || acked < needed) {
            period.background.on_evidence();
        }
        // The record was read before a `WAIT` that has succeeded, but a miss is news when it ends.
        let links = self.acks.as_ref().and_then(|it| it.links.as_deref());
        period.number.is_due(if acked < needed { now } else { self.sent_at })
            || period.number.is_news(self.evidence, links, now)
            || self.tries_out_of_sync(&period.number)
            || tries_hidden
    }

    /// Returns whether this wait would keep a client's first write for replicas that were given up.
    fn tries_out_of_sync(&self, number: &Remembered) -> bool {
        matches!(self.purpose, Purpose::Prepare(_))
            && number.uncounted().is_some()
            && number.record().is_some_and(Record::has_out_of_sync)
    }

    /// Judges the writes by the last `WAIT`, from which the record has learnt.
    fn judge(&mut self, replicas: &mut Replicas, now: Timestamp) -> Next {
        let (acked, all) = (self.acked(), self.all(replicas));
        let Some(demand) = self.find_demand(replicas) else {
            return self.wait_again(replicas, acked, now);
        };
        let required = demand.0;
        self.demand = demand;
        // Asking about a silent replica could take the whole time, in which a slow one would have
        // answered. So that comes last, unless the sentinels have excused it for the last write.
        let has_silent = self.confirm.is_automatic()
            && acked < required
            && (self.is_last(now) || self.request.awaited < required);
        let must_vouch = self.failure_detector == FailureDetector::Sentinels
            && (has_silent || (required..all).contains(&acked));
        if (must_vouch || acked >= required) && !self.is_settled(replicas) {
            // The replicas that are connected have had their time, and answer at once.
            return self.wait_again(replicas, acked, now);
        }
        if must_vouch {
            let mut with_write = self.ranked(replicas);
            with_write.truncate(acked as usize);
            return Next::Send(Request::Vouch { replicas: with_write, has_silent });
        }
        if acked >= required {
            let known = self.acks.as_ref().and_then(|it| it.known);
            return self.confirm_by_failure_detector(replicas, required, known, now);
        }
        self.on_too_few(replicas, now)
    }

    fn on_vouched(
        &mut self,
        replicas: &mut Replicas,
        vouched: Result<u32, Shortfall>,
        now: Timestamp,
    ) -> Next {
        let (acked, required) = (self.acked(), self.demand.0);
        match vouched {
            Ok(known) => {
                return self.confirm_by_failure_detector(replicas, acked, Some(known), now);
            }
            Err(_) if acked < required => {}
            // The replica that the sentinels reach may be just about to connect, or late. Only a
            // wait for it that times out starts the timer of a missing one.
            Err(Shortfall::UnlinkedReplica) if now < self.until => self.demand.0 = acked + 1,
            Err(refusal) => {
                let all = self.all(replicas);
                return Next::Done(self.refused(replicas, (all, refusal), now));
            }
        }
        self.on_too_few(replicas, now)
    }

    fn on_too_few(&mut self, replicas: &mut Replicas, now: Timestamp) -> Next {
        let required = self.demand.0;
        if !self.is_blind() {
            replicas.hints.last_required = Some(required);
        }
        // Only a replica that is connected can be a distant one.
        replicas.hints.is_slow = count(self.ranked(replicas)) >= required;
        if self.is_last(now) || self.is_stopped {
            return Next::Done(self.refused(replicas, self.demand.clone(), now));
        }
        self.wait_again(replicas, required, now)
    }

    /// Confirms writes that have `required` this many replicas, of those `known` to a failure detector.
    ///
    /// A first record presumes a replica for a link that has ended. If the failure detector knows of none,
    /// that was a reconnection, or the second channel of a replica, and its timer goes at once.
    fn confirm_by_failure_detector(
        &mut self,
        replicas: &mut Replicas,
        required: u32,
        known: Option<u32>,
        now: Timestamp,
    ) -> Next {
        let (record, acked) = (self.record(), self.acked());
        let verdict = self.confirmed(replicas, known);
        if !self.is_blind() {
            replicas.hints.last_required = Some(required);
        }
        let is_presumed = |it: &Record| it.needed() > acked && count(&it.in_sync) <= acked;
        if known.is_none_or(|it| it > acked)
            || !replicas.number(record).record().is_some_and(is_presumed)
        {
            return Next::Done(verdict);
        }
        self.verdict = Some(verdict.clone());
        let request =
            self.revision.insert(Revision::down_to(record, acked)).advance(replicas, None, now);
        request.map_or(Next::Done(verdict), Next::Send)
    }

    fn judge_watch(&mut self, replicas: &mut Replicas, now: Timestamp) -> Next {
        let needed = replicas.number(self.record()).needed();
        if self.acked() >= needed && !replicas.hints.is_below_floor {
            return Next::Done(self.confirmed(replicas, None));
        }
        if self.acked() >= needed || self.evidence.is_final || self.is_last(now) || self.is_stopped
        {
            return Next::Undecided;
        }
        replicas.hints.is_slow = true;
        self.wait_again(replicas, needed, now)
    }

    fn end_count(&self, replicas: &mut Replicas) -> Next {
        if replicas.remembered(self.record()).is_some() {
            replicas.period(self.record()).is_prepared = true;
            replicas.on_revised(self.record(), false);
        }
        Next::Undecided
    }

    /// Returns the confirmation of the writes. A failure detector may have `known` fewer replicas than are needed.
    fn confirmed(&self, replicas: &mut Replicas, known: Option<u32>) -> Verdict {
        let hints = &mut replicas.hints;
        (hints.is_paused, hints.is_lagging, hints.is_below_floor) = (false, false, false);
        let stated = self.confirm.stated().map_or(0, |_| self.confirm.required());
        let all = self.all(replicas).min(known.unwrap_or(u32::MAX));
        // A cluster's shards may differ in their replicas, but sentinels have what the program states.
        let all =
            if self.failure_detector == FailureDetector::Cluster { all } else { all.max(stated) };
        Verdict::Confirmed { acked: self.acked(), all }
    }

    fn refused(
        &self,
        replicas: &mut Replicas,
        (required, mut cause): (u32, Shortfall),
        now: Timestamp,
    ) -> Verdict {
        let acked = self.acked();
        let hints = &mut replicas.hints;
        (hints.is_paused, hints.is_lagging) = (true, true);
        hints.is_below_floor = acked < self.floor();
        if !hints.is_below_floor {
            cause = replicas.number(self.record()).explain(cause, now);
        }
        Verdict::Refused { acked, required, cause }
    }

    /// Returns the acknowledgements that the writes need, and the reason if they have fewer;
    /// `None` if that takes the cluster view.
    fn find_demand(&self, replicas: &mut Replicas) -> Option<(u32, Shortfall)> {
        let (acks, all) = (self.acks.as_ref()?, self.all(replicas));
        let record = replicas.number(self.record()).record();
        let connected = acks.links.as_deref().map(|links| {
            let Some(record) = record else { return count(links) };
            // A stated number without a period gives no replica up. And a late newcomer, which the
            // record lacks, must not stand in for a silent in-sync replica.
            let counts = |(k, it): &(u32, &Address)| {
                self.floor() > 0 || *k < acks.acked || record.in_sync.contains(*it)
            };
            if count(links) <= acks.acked {
                return count(links);
            }
            let counted = (0..).zip(record.ranked(links)).filter(counts).map(|(_, it)| it);
            count(counted.collect::<BTreeSet<_>>())
        });
        self.failure_detector.demand(
            self.confirm,
            all,
            acks.acked,
            connected,
            acks.cluster_view.as_ref(),
        )
    }

    /// Returns whether the replies show who has the writes. A list from before the `WAIT` does so
    /// only if nobody is missing.
    fn is_settled(&self, replicas: &mut Replicas) -> bool {
        let is_complete = self.acked() >= self.all(replicas)
            && self.has_every_link(replicas.number(self.record()).record());
        is_complete
            || self.is_blind()
            || matches!(self.request.order, Order::WaitFirst { .. })
            || self.acks.as_ref().is_some_and(|it| it.links.is_none())
    }

    /// Returns whether as many replicas have acknowledged as the server has listed, without out-of-sync replicas.
    fn has_every_link(&self, record: Option<&Record>) -> bool {
        let Some(Acks { acked, links: Some(links), .. }) = &self.acks else { return false };
        let counts = |it: &&Address| record.is_none_or(|record| !record.out_of_sync.contains(*it));
        let addresses = links.iter().map(|it| &it.address).filter(counts);
        count(addresses.clone()) <= *acked || count(addresses.collect::<BTreeSet<_>>()) <= *acked
    }

    /// Returns the replicas that the last `WAIT` has listed, those that have acknowledged first.
    fn ranked(&self, replicas: &mut Replicas) -> Vec<Address> {
        let links = self.acks.as_ref().and_then(|it| it.links.as_deref()).unwrap_or_default();
        let record = replicas.number(self.record()).record().cloned().unwrap_or_default();
        record.ranked(links).into_iter().cloned().collect()
    }

    /// Returns the acknowledgements that a write needs unless a failure detector excuses a replica.
    fn all(&self, replicas: &mut Replicas) -> u32 {
        if self.confirm.is_aof() {
            return self.floor();
        }
        replicas.number(self.record()).needed().max(self.floor())
    }

    /// Returns the stated number, unless a grace period may lower it. Without the remembered one
    /// above it: the program states one replica, the primary has two, and the other is promoted.
    fn floor(&self) -> u32 {
        let has_period =
            self.confirm.is_automatic() || self.failure_detector == FailureDetector::Period;
        if has_period { 0 } else { self.confirm.required() }
    }

    /// Returns the acknowledgements to await first. Only a failure detector can have excused a replica.
    fn guess(&self, replicas: &mut Replicas) -> u32 {
        let all = self.all(replicas);
        match self.failure_detector {
            FailureDetector::Sentinels | FailureDetector::Cluster => {
                replicas.hints.last_required.unwrap_or(all).min(all)
            }
            _ => all,
        }
    }

    fn due_poll(&self, replicas: &mut Replicas) -> Option<Confirm> {
        let record = self.record();
        replicas.number(record).is_due(self.began).then_some(record)
    }

    fn acked(&self) -> u32 {
        self.acks.as_ref().map_or(0, |it| it.acked)
    }

    /// Returns whether nothing can excuse a replica, so that the server need not list them.
    const fn is_blind(&self) -> bool {
        matches!(self.failure_detector, FailureDetector::Absent(_))
    }

    /// Returns whether the replicas have had all of their time.
    fn is_last(&self, now: Timestamp) -> bool {
        now >= self.until || (!self.request.lists && self.acked() < self.request.awaited)
    }
}
