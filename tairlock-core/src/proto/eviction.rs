//! [`Eviction`]: whether a missing key proves anything on one server.

use std::time::Duration;

use super::replicas::LOOK_INTERVAL;
use crate::{BackendError, BackendErrorKind, time::Timestamp};

/// The ways out of a refusal.
pub(crate) const EVICTION_REMEDY: &str = "move any cache to another server and set \
    `maxmemory-policy noeviction`; work whose record is already gone then runs again, so first stop \
    the retries of old jobs and requests; or accept lost locks and repeated work by \
    `accept_eviction(true)` (for `from_env`: TAIRLOCK_ACCEPT_EVICTION=1)";

/// The keys that a full server evicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victims {
    /// None, because it refuses writes.
    None,
    /// Those with an expiry.
    Expiring,
    /// Any key.
    All,
}

/// What a server tells about its eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionReport {
    /// Its policy.
    pub victims: Victims,
    /// Whether it may have a limit on its memory.
    pub has_limit: bool,
    /// The number of keys that it has evicted since its start.
    pub evicted: u64,
}

impl EvictionReport {
    /// A hosted server may evict at a limit that it does not show.
    fn can_evict(self) -> bool {
        self.victims != Victims::None && (self.has_limit || self.evicted > 0)
    }
}

/// A key that a caller has found missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// A lock with this TTL, which would be granted.
    Lock(Duration),
    /// The record of a run, which would begin.
    Record,
    /// A value, whose default would take its place.
    Value {
        /// Whether it may have had an expiry.
        may_expire: bool,
    },
}

/// Refuses what rests on a missing key, once the server has evicted keys.
///
/// The question follows the other commands of a pipeline, so its answer covers what they have
/// found. A server that cannot evict is asked once a second. One that can is asked in every
/// pipeline. Otherwise a lock that was evicted within that second would get a second holder.
#[derive(Debug, Default)]
pub struct Eviction {
    /// The time of the last question that was answered or denied.
    asked_at: Option<Timestamp>,
    /// `None` if the server has not told.
    report: Option<EvictionReport>,
    evicted_at: Option<Timestamp>,
    is_announced: bool,
}

impl Eviction {
    /// Returns whether a pipeline that is sent `now` must ask. The first question needs a server
    /// that `knows_question`, because a proxy may hang up at it.
    #[must_use]
    pub fn is_due(&self, now: Timestamp, knows_question: bool) -> bool {
        let Some(asked_at) = self.asked_at else { return knows_question };
        self.report.is_some_and(|it| it.can_evict() || now.since(asked_at) >= LOOK_INTERVAL)
    }

    /// Returns whether the server's last answer says that it can evict.
    #[must_use]
    pub fn can_evict(&self) -> bool {
        self.report.is_some_and(EvictionReport::can_evict)
    }

    /// Takes the answer to a question that was sent at `asked_at`; `None` if the server hides it.
    /// Returns `true` the first time that the server turns out to be able to evict.
    pub fn on_report(
        &mut self,
        report: Option<EvictionReport>,
        asked_at: Timestamp,
        now: Timestamp,
    ) -> bool {
        let before = self.report.map_or(0, |it| it.evicted);
        let evicted = report.map_or(0, |it| it.evicted);
        // Connections keep no order among each other.
        if Some(asked_at) < self.asked_at && evicted <= before {
            return false;
        }
        let can_evict = report.is_some_and(EvictionReport::can_evict);
        if evicted > 0 && evicted != before {
            // The server does not tell the time. While it evicts, the latest possible one counts.
            // After its repair the earliest does, so that new and idle clients work at once.
            // Between two reports without eviction, only a failover changes the count.
            let earliest = self.report.filter(|it| it.can_evict()).and(self.asked_at);
            let at = if can_evict { Some(now) } else { earliest };
            self.evicted_at = self.evicted_at.max(at);
        }
        self.report = report;
        self.asked_at = self.asked_at.max(Some(asked_at));
        can_evict && !std::mem::replace(&mut self.is_announced, true)
    }

    /// Checks that the key which is `missing` cannot have been evicted.
    ///
    /// # Errors
    /// [`BackendErrorKind::OutOfMemory`], because such a server counts as full.
    pub fn check(&self, missing: Missing, now: Timestamp) -> Result<(), BackendError> {
        let Some(EvictionReport { victims, evicted, .. }) = self.report else { return Ok(()) };
        let doubt = match missing {
            // After that time, the holder of an evicted lock knows that it has lost it.
            Missing::Lock(ttl) if self.evicted_at.is_some_and(|at| now.since(at) < ttl) => {
                "a free lock may still have a holder, for one TTL after this client has learned of it"
            }
            Missing::Record if evicted > 0 && victims != Victims::None => {
                "work without a record may have been done"
            }
            Missing::Value { may_expire }
                if evicted > 0
                    && (victims == Victims::All
                        || (may_expire && victims == Victims::Expiring)) =>
            {
                "the default may replace a value that was evicted"
            }
            _ => return Ok(()),
        };
        let text = format!("the server has evicted keys, so {doubt}");
        Err(BackendError::new(BackendErrorKind::OutOfMemory, text).with_hint(EVICTION_REMEDY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: Missing = Missing::Lock(Duration::from_secs(10));

    fn at(millis: u64) -> Timestamp {
        Timestamp::default() + Duration::from_millis(millis)
    }

    fn tell(eviction: &mut Eviction, victims: Victims, evicted: u64, millis: u64) -> bool {
        let report = EvictionReport { victims, has_limit: true, evicted };
        eviction.on_report(Some(report), at(millis), at(millis))
    }

    /// Returns whether a lock, a record and a value are refused.
    fn refusals(eviction: &Eviction, millis: u64) -> [bool; 3] {
        [LOCK, Missing::Record, Missing::Value { may_expire: false }]
            .map(|it| eviction.check(it, at(millis)).is_err())
    }

    #[test]
    fn first_answer_refuses_only_what_the_policy_may_have_taken() {
        for (victims, evicted, expected) in [
            (Victims::All, 0, [false, false, false]),
            (Victims::None, 7, [false, false, false]),
            (Victims::Expiring, 7, [true, true, false]),
            (Victims::All, 7, [true, true, true]),
        ] {
            let mut eviction = Eviction::default();
            assert_eq!(tell(&mut eviction, victims, evicted, 0), victims != Victims::None);
            assert_eq!(refusals(&eviction, 0), expected, "{victims:?}, {evicted}");
            assert!(!tell(&mut eviction, victims, evicted, 1), "one warning");
        }
    }

    #[test]
    fn grants_resume_a_ttl_after_the_last_eviction() {
        let mut eviction = Eviction::default();
        for (evicted, millis) in [(1, 0), (2, 5_000), (2, 9_000)] {
            tell(&mut eviction, Victims::All, evicted, millis);
        }
        assert_eq!(refusals(&eviction, 14_999), [true, true, true]);
        assert_eq!(refusals(&eviction, 15_000), [false, true, true]);
    }

    #[test]
    fn repair_leaves_only_the_doubt_of_a_recent_eviction() {
        for (repaired_at, is_recent) in [(1_000, true), (60_000, false)] {
            let mut eviction = Eviction::default();
            tell(&mut eviction, Victims::All, 0, 0);
            tell(&mut eviction, Victims::None, 7, repaired_at);
            assert_eq!(refusals(&eviction, repaired_at), [is_recent, false, false]);
        }
    }

    #[test]
    fn failover_between_repaired_servers_refuses_nothing() {
        let mut eviction = Eviction::default();
        for (evicted, millis) in [(1, 0), (0, 1_000), (1, 2_000), (7, 3_000)] {
            tell(&mut eviction, Victims::None, evicted, millis);
            assert_eq!(refusals(&eviction, millis), [false, false, false], "{millis}");
        }
    }

    #[test]
    fn late_answer_counts_only_for_its_evictions() {
        let mut eviction = Eviction::default();
        tell(&mut eviction, Victims::All, 0, 10);
        tell(&mut eviction, Victims::All, 7, 9);
        tell(&mut eviction, Victims::All, 0, 8);
        assert_eq!(refusals(&eviction, 10), [true, true, true]);
    }

    #[test]
    fn server_is_asked_as_often_as_its_answer_can_matter() {
        let mut eviction = Eviction::default();
        assert_eq!([false, true].map(|knows| eviction.is_due(at(0), knows)), [false, true]);
        tell(&mut eviction, Victims::None, 0, 0);
        assert_eq!([999, 1_000].map(|it| eviction.is_due(at(it), false)), [false, true]);
        tell(&mut eviction, Victims::All, 7, 1_000);
        assert!(eviction.is_due(at(1_000), false));
        eviction.on_report(None, at(1_001), at(1_001));
        assert!(!eviction.is_due(at(60_000), true), "it hides the answer");
        assert_eq!(refusals(&eviction, 1_001), [false, false, false]);
    }
}
