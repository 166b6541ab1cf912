//! The table of mild troubles: its rows, its columns and its judge. The simulation and the search share it.
#![allow(dead_code, reason = "the runner, its workers and the simulation each use a part")]

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The time at which the trouble begins, and that until which calls arrive.
pub(crate) const ONSET: Duration = ms(3_000);
pub(crate) const END: Duration = ms(9_000);

/// The clients that take the calls in turn.
pub(crate) const CLIENTS: u32 = 4;

/// A row. Each stays within 60 % of the timeout that applies to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// The server, or one shard, replies after 600 ms.
    SlowReplies,
    /// One member of a quorum replies after 200 ms.
    SlowMember,
    /// A task blocks the program's only thread for 600 ms, again and again.
    BlockedExecutor,
    /// The replica is 20 ms away.
    DistantReplica,
    /// It gets each write after 600 ms.
    LaggingReplica,
    /// It pauses for 1.8 s.
    PausedReplica,
    /// It pauses for 3 s. All calls have the 5 s of an update.
    LongPausedReplica,
    /// It restarts. All calls have the 5 s of an update.
    RestartedReplica,
    /// The server closes all connections while no call is under way.
    ClosedConnections,
    /// The server forgets its scripts, again and again.
    FlushedScripts,
}

impl Trouble {
    pub(crate) const ALL: [Self; 10] = [
        Self::SlowReplies,
        Self::SlowMember,
        Self::BlockedExecutor,
        Self::DistantReplica,
        Self::LaggingReplica,
        Self::PausedReplica,
        Self::LongPausedReplica,
        Self::RestartedReplica,
        Self::ClosedConnections,
        Self::FlushedScripts,
    ];

    /// Returns the length of its delay or pause, or the time between two flushes.
    pub(crate) const fn time(self) -> Duration {
        match self {
            Self::SlowReplies | Self::BlockedExecutor | Self::LaggingReplica => ms(600),
            Self::SlowMember | Self::FlushedScripts => ms(200),
            Self::DistantReplica => ms(20),
            Self::PausedReplica => ms(1_800),
            Self::LongPausedReplica => ms(3_000),
            Self::RestartedReplica | Self::ClosedConnections => Duration::ZERO,
        }
    }

    /// Returns the `wait` of the calls, which is the default unless the row says otherwise.
    pub(crate) const fn wait(self) -> Duration {
        ms(if matches!(self, Self::LongPausedReplica | Self::RestartedReplica) {
            5_000
        } else {
            3_000
        })
    }

    /// Returns the calls that meet the trouble, each with its time and its number, in their order.
    pub(crate) fn calls(self, is_quorum: bool) -> Vec<(Duration, Work, u32)> {
        let works = Work::ALL.into_iter().filter(|work| match work {
            Work::Lock | Work::TryLock | Work::BusyLock | Work::Lease => true,
            Work::HotUpdate => self == Self::DistantReplica,
            _ => !is_quorum,
        });
        let of_work = |work: Work| {
            let all = (0..).map(move |number| (work.arrival(number), work, number));
            all.take_while(move |&(at, _, number)| match work {
                Work::Lease => at < ONSET,
                Work::HotUpdate => number < 100,
                _ => at < END,
            })
        };
        let idle = ONSET - ms(2_000)..ONSET + ms(500);
        let mut calls: Vec<_> = works.flat_map(of_work).collect();
        calls.retain(|(at, ..)| self != Self::ClosedConnections || !idle.contains(at));
        calls.sort_unstable();
        calls
    }

    /// Returns the words of `docs/reference/reliability.md` by which `work` may end with `error`, if `count` calls have failed.
    fn limit(self, work: Work, error: &str, count: usize) -> Option<&'static str> {
        let lacks_replica =
            matches!(self, Self::PausedReplica | Self::LongPausedReplica | Self::RestartedReplica);
        match (work, error.split(' ').next()?) {
            (Work::TryLock, "NotReplicated") if lacks_replica => {
                Some("A confirmed call without a `wait` fails")
            }
            // Now and then an update loses five races by chance. Stale conflicts make a quarter of them do so.
            (Work::HotUpdate, "Exhausted") if count <= 5 => Some("Updates are not strictly fair"),
            _ => None,
        }
    }
}

/// A column. All kinds of work run side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    Lock,
    TryLock,
    /// Two clients want one lock at the same time.
    BusyLock,
    /// A lock that is held for longer than its TTL, and so throughout the trouble.
    Lease,
    Permit,
    Election,
    /// A value is created, updated and removed.
    Update,
    /// Two clients update one value at the same time.
    ContendedUpdate,
    /// All clients together update one value 100 times, with five attempts for each update.
    HotUpdate,
    Transfer,
    /// A run of `once` that works for a while, and then writes a value.
    Run,
    /// The same as an idempotent request, which blocking code does not have.
    Request,
}

impl Work {
    const ALL: [Self; 12] = [
        Self::Lock,
        Self::TryLock,
        Self::BusyLock,
        Self::Lease,
        Self::Permit,
        Self::Election,
        Self::Update,
        Self::ContendedUpdate,
        Self::HotUpdate,
        Self::Transfer,
        Self::Run,
        Self::Request,
    ];

    /// Returns the time at which the call `number` arrives.
    fn arrival(self, number: u32) -> Duration {
        let regular = match self {
            Self::Lock => ms(40) * number,
            Self::TryLock => ms(100) * number,
            Self::BusyLock | Self::ContendedUpdate => ms(500) * (number / 2),
            // Every fifth one meets the next.
            Self::HotUpdate => ONSET + ms(15) * (number - number / 5),
            _ => ms(250) * number,
        };
        regular + ms(19) * self as u32
    }
}

/// The ends of all calls of one row.
#[derive(Debug, Default)]
pub(crate) struct Row(BTreeMap<Work, Vec<Result<(), String>>>);

impl Row {
    pub(crate) fn record(&mut self, work: Work, end: Result<(), String>) {
        self.0.entry(work).or_default().push(end);
    }

    /// Describes the row. It is an `Err` if any call has failed, except by a limit that the `manual` states.
    pub(crate) fn judge(&self, trouble: Trouble, manual: &str) -> Result<String, String> {
        let calls = self.0.values().flatten().count();
        let (mut text, mut is_clean) = (format!("{calls} calls"), calls > 0);
        for (&work, ends) in &self.0 {
            let errors: Vec<_> = ends.iter().filter_map(|end| end.as_ref().err()).collect();
            let limit =
                |error| trouble.limit(work, error, errors.len()).filter(|it| manual.contains(it));
            let fault = errors.iter().find(|error| limit(error).is_none());
            is_clean &= fault.is_none();
            if let Some(error) = fault.or(errors.first()) {
                let reason =
                    limit(error).map_or_else(|| (*error).clone(), |it| format!("\"{it}\""));
                _ = write!(
                    text,
                    "\n    {work:?}: {} of {} failed: {reason}",
                    errors.len(),
                    ends.len()
                );
            }
        }
        if is_clean { Ok(text) } else { Err(text) }
    }
}
