//! [`Solitude`]: whether the default confirmation has anything to wait for on one server.

use std::time::Duration;

use super::{
    Address,
    replica_set::{LOOK_INTERVAL, Listing, Record},
};
use crate::time::Timestamp;

/// The time after which a server that could not confirm is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// What the default confirmation knows about the replicas of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// The deployment can have none, as a quorum.
    Impossible,
    /// The server is yet to be asked.
    Unknown,
    /// There are none to wait for, so writes use the ordinary connection.
    Alone,
    /// The server is no longer as it was when it was found alone. The record must be read.
    Changed,
    /// Writes wait for them, on connections of their own.
    Replicated,
    /// There are some, and the program keeps the client from waiting for them.
    Refused,
}

impl Replication {
    /// Returns whether writes go to the connections that may block.
    #[must_use]
    pub const fn waits(self) -> bool {
        matches!(self, Self::Replicated | Self::Refused)
    }
}

/// Lets a server without replicas cost no round trip, connection or key.
///
/// Once a second, a question joins a pipeline. Every pipeline asks until one is answered, because
/// a pool keeps no order. Otherwise: a client is idle while a replica attaches, two writes leave
/// at once, and the one without the question counts although only the primary has it.
#[derive(Debug)]
pub struct Solitude {
    state: Replication,
    /// The time of the last question that was answered; `None` if the server hides the answer.
    asked_at: Option<Timestamp>,
    /// The time of the last look at the record of a server that hides its replicas.
    looked_at: Option<Timestamp>,
    /// The term in which a backlog is known to be that of a backup, or of replicas that were given up.
    explained_term: Option<Box<str>>,
    laggards: Vec<Address>,
    /// Whether a write that no replica has may count.
    needs_none: bool,
    was_alone: bool,
    /// Set if the server cannot confirm.
    retry_at: Option<Timestamp>,
}

impl Solitude {
    /// Creates the state of a server. A primary of sentinels is not alone until its record says so,
    /// because after a restart it shows no trace of the replica that is about to replace it.
    #[must_use]
    pub const fn new(has_sentinels: bool) -> Self {
        Self {
            state: if has_sentinels { Replication::Replicated } else { Replication::Unknown },
            asked_at: None,
            looked_at: None,
            explained_term: None,
            laggards: Vec::new(),
            needs_none: false,
            was_alone: false,
            retry_at: None,
        }
    }

    /// Returns what is known.
    #[must_use]
    pub const fn state(&self) -> Replication {
        self.state
    }

    /// Returns whether the server has been seen without a replica.
    #[must_use]
    pub const fn was_alone(&self) -> bool {
        self.was_alone
    }

    /// Returns whether a write on an ordinary connection counts, whose reply has just come.
    #[must_use]
    pub const fn accepts_unconfirmed(&self) -> bool {
        self.needs_none
    }

    /// Returns whether a write that is sent `now` may use an ordinary connection at once.
    ///
    /// No pipeline can ask for hidden replicas. They are counted behind the writes, and after an
    /// idle time the record is read first. Otherwise a client that has been idle for an hour would
    /// not wait for a replica that all others have found.
    pub fn admits_write(&mut self, now: Timestamp) -> bool {
        let is_stale = self.looked_at.is_some_and(|at| now.since(at) >= LOOK_INTERVAL * 3);
        if is_stale && self.state == Replication::Alone {
            self.state = Replication::Changed;
        }
        self.state == Replication::Alone
    }

    /// Returns whether a pipeline that is sent `now` must ask.
    #[must_use]
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.state == Replication::Alone
            && self.asked_at.is_some_and(|at| now.since(at) >= LOOK_INTERVAL)
    }

    /// Takes the answer to a question that was sent at `asked_at`.
    pub fn on_listing(&mut self, listing: Option<&Listing>, asked_at: Timestamp) {
        let is_first = match self.state {
            Replication::Unknown => true,
            Replication::Alone if self.asked_at.is_some() => false,
            _ => return,
        };
        // A backlog without a replica may be all that is left of one that has been promoted.
        let is_quiet = |it: &Listing| {
            it.has_only(&self.laggards)
                && (!it.has_backlog || self.explained_term.as_ref() == Some(&it.term))
        };
        self.needs_none = listing.is_some_and(is_quiet);
        self.was_alone |= self.needs_none;
        self.asked_at = self.asked_at.max(Some(asked_at));
        self.state = match listing {
            _ if self.needs_none => Replication::Alone,
            Some(listing) if listing.links.is_empty() => Replication::Changed,
            _ if is_first => Replication::Replicated,
            _ => Replication::Changed,
        };
    }

    /// Takes the `record` by which a write now needs this number of replicas, if there is one.
    ///
    /// A replica that still loads its copy ends the solitude too, so that no write is under way on
    /// an ordinary connection when it begins to count.
    pub fn on_record(
        &mut self,
        record: Option<&Record>,
        needed: u32,
        listing: Option<&Listing>,
        asked_at: Timestamp,
    ) {
        self.laggards = record.map(|it| it.laggards.clone()).unwrap_or_default();
        self.needs_none = needed == 0;
        let is_alone = self.needs_none && listing.is_none_or(|it| it.has_only(&self.laggards));
        self.settle(is_alone, listing, asked_at);
        self.looked_at = listing.is_none().then_some(asked_at);
    }

    /// Records that the client cannot wait for replicas. If the program `can_repair` that, writes
    /// are refused while the server lists a replica. Returns whether they go on unprotected.
    pub fn on_unable(
        &mut self,
        can_repair: bool,
        listing: Option<&Listing>,
        now: Timestamp,
    ) -> bool {
        let has_replica = listing.map(|it| !it.links.is_empty());
        let refuses = can_repair && has_replica == Some(true);
        let is_unprotected = !refuses && has_replica != Some(false);
        self.laggards.clear();
        self.needs_none = !refuses;
        self.settle(true, listing.filter(|_| !is_unprotected), now);
        self.retry_at = is_unprotected.then(|| now + RETRY_INTERVAL);
        if refuses {
            self.state = Replication::Refused;
        }
        is_unprotected
    }

    /// Records that the server has refused the question for now, as a former primary does.
    pub const fn doubt(&mut self) {
        self.state = Replication::Changed;
        self.needs_none = false;
    }

    /// Returns whether a server that could not confirm must be tried again, once in a while.
    pub fn take_retry(&mut self, now: Timestamp) -> bool {
        let due = self.retry_at.as_mut().filter(|at| now >= **at);
        due.map(|at| *at = now + RETRY_INTERVAL).is_some()
    }

    fn settle(&mut self, is_alone: bool, listing: Option<&Listing>, asked_at: Timestamp) {
        self.state = if is_alone { Replication::Alone } else { Replication::Replicated };
        self.asked_at = listing.map(|_| asked_at);
        self.explained_term = listing.filter(|it| it.has_backlog).map(|it| it.term.clone());
        self.looked_at = None;
        self.retry_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::{Replication::*, *};
    use crate::proto::replica_set::Link;

    fn at(millis: u64) -> Timestamp {
        Timestamp::default() + Duration::from_millis(millis)
    }

    fn listing(has_backlog: bool, ports: &[u16]) -> Listing {
        let link = |&port| Link { address: Address::new("h", port), is_online: true, offset: 7 };
        Listing { has_backlog, links: ports.iter().map(link).collect(), ..Listing::default() }
    }

    fn alone() -> Solitude {
        let mut solitude = Solitude::new(false);
        solitude.on_listing(Some(&listing(false, &[])), at(0));
        solitude
    }

    #[test]
    fn every_pipeline_asks_after_a_second_until_one_is_answered() {
        let mut solitude = alone();
        assert_eq!([999, 1_000, 1_001].map(|it| solitude.is_due(at(it))), [false, true, true]);
        solitude.on_listing(Some(&listing(false, &[])), at(1_000));
        assert!(!solitude.is_due(at(1_999)) && solitude.accepts_unconfirmed());
    }

    #[test]
    fn any_trace_of_a_replica_voids_the_reply_until_the_record_explains_it() {
        for found in [Some(listing(true, &[])), Some(listing(true, &[1])), None] {
            let mut solitude = alone();
            solitude.on_listing(found.as_ref(), at(1_000));
            assert_eq!((solitude.state(), solitude.accepts_unconfirmed()), (Changed, false));
            // The answer to an earlier question comes late.
            solitude.on_listing(Some(&listing(false, &[])), at(999));
            assert_eq!(solitude.state(), Changed);
        }
    }

    #[test]
    fn server_is_alone_again_after_a_backup_or_a_period() {
        let record = Record { laggards: vec![Address::new("h", 1)], ..Record::default() };
        let mut solitude = Solitude::new(true);
        assert_eq!(solitude.state(), Replicated);
        solitude.on_record(Some(&record), 0, Some(&listing(true, &[1])), at(0));
        solitude.on_listing(Some(&listing(true, &[1])), at(1_000));
        assert_eq!(solitude.state(), Alone);
        solitude.on_listing(Some(&Listing { term: "b".into(), ..listing(true, &[]) }), at(2_000));
        assert_eq!(solitude.state(), Changed, "another primary has another record");
    }

    #[test]
    fn record_of_hidden_replicas_is_read_again_after_an_idle_time() {
        let mut solitude = Solitude::new(false);
        solitude.on_record(Some(&Record::default()), 0, None, at(0));
        assert_eq!([2_999, 3_000].map(|it| solitude.admits_write(at(it))), [true, false]);
        assert!(alone().admits_write(at(3_600_000)), "its pipeline asks");
    }

    #[test]
    fn client_that_cannot_wait_refuses_only_what_its_program_can_repair() {
        for (can_repair, found, state, is_unprotected) in [
            (true, Some(listing(true, &[1])), Refused, false),
            (true, Some(listing(true, &[])), Alone, false),
            (true, None, Alone, true),
            (false, Some(listing(true, &[1])), Alone, true),
        ] {
            let mut solitude = Solitude::new(false);
            assert_eq!(solitude.on_unable(can_repair, found.as_ref(), at(0)), is_unprotected);
            assert_eq!((solitude.state(), solitude.accepts_unconfirmed()), (state, state == Alone));
            let retries = [59_999, 60_000, 60_001].map(|it| solitude.take_retry(at(it)));
            assert_eq!(retries, [false, is_unprotected, false]);
        }
    }
}
