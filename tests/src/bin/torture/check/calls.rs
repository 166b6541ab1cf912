//! The [`History`] as calls and leases, read from the parts that the processes have written.

use std::{
    collections::{BTreeMap, HashMap},
    fs,
    io::{self, BufRead as _, BufReader},
    path::Path,
};

use super::loss::DataLoss;
use crate::history::{Action, Event, Nanos, Outcome, Proposal, Record};

/// The longest time between two measurements of a process that runs.
const LONGEST_INTERVAL: Nanos = 125_000_000;

/// A call of a process.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) process: String,
    pub(crate) action: Action,
    pub(crate) key: String,
    pub(crate) limit: Nanos,
    pub(crate) began: Nanos,
    /// The time of its return, and the outcome; `None` if the process was killed before.
    pub(crate) returned: Option<(Nanos, Outcome)>,
    /// The writes of a versioned value that it has asked for, in order.
    pub(crate) proposals: Vec<Proposal>,
}

/// A lease that was granted, as its holder saw it.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub(crate) process: String,
    pub(crate) action: Action,
    pub(crate) key: String,
    /// The begin of the call that returned it.
    pub(crate) asked: Nanos,
    /// No server was asked for the lease after this, so faults before it may have undone it.
    pub(crate) confirmed: Nanos,
    pub(crate) from: Nanos,
    /// The end of the holder's reliance: the release, or the end of the promised time.
    pub(crate) until: Nanos,
    pub(crate) fence: Option<u64>,
    /// The reason of a loss before the promised time was over.
    pub(crate) early_loss: Option<String>,
    last_held: Nanos,
    promised: Nanos,
}

/// The size of a process at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) at: Nanos,
    pub(crate) bytes: u64,
    pub(crate) descriptors: u64,
}

/// The history of a round.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) calls: Vec<Call>,
    pub(crate) grants: Vec<Grant>,
    pub(crate) losses: Vec<DataLoss>,
    /// The times in which a cluster paused a primary's writes for a planned failover.
    pub(crate) write_pauses: Vec<(Nanos, Nanos)>,
    /// The times in which a process did not run.
    pub(crate) stalls: HashMap<String, Vec<(Nanos, Nanos)>>,
    /// The times that threads have waited for a core, each with the time of its record.
    pub(crate) waits: HashMap<String, Vec<(Nanos, Nanos)>>,
    pub(crate) sizes: HashMap<String, Vec<Size>>,
    pub(crate) is_quorum: bool,
    pub(crate) panics: Vec<String>,
    /// The number of faults of each kind.
    pub(crate) faults: BTreeMap<String, u64>,
}

impl History {
    /// Reads the history in `folder`.
    pub(crate) fn read(folder: &Path) -> io::Result<Self> {
        let mut history = Self::default();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|ending| ending == "jsonl") {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                let lines = BufReader::new(fs::File::open(&path)?).lines();
                let records = lines.map(|line| Ok(serde_json::from_str(&line?)?));
                history.add(name, records.collect::<io::Result<Vec<_>>>()?);
            }
        }
        Ok(history)
    }

    /// Adds what one process has written.
    pub(super) fn add(&mut self, process: String, records: Vec<Record>) {
        let mut part = Part { process, ..Part::default() };
        records.into_iter().for_each(|record| part.add(self, record));
        self.calls.extend(part.calls.into_values());
        self.grants.extend(part.grants.into_values());
    }

    /// Returns for how long `process` did not run between two times, and its threads waited for a core.
    pub(crate) fn stalled(&self, process: &str, from: Nanos, until: Nanos) -> Nanos {
        let stalls = self.stalls.get(process).into_iter().flatten();
        let part = |&(since, end): &(Nanos, Nanos)| end.min(until).saturating_sub(since.max(from));
        let waits = self.waits.get(process).into_iter().flatten();
        // A process may be killed before it records a stop. The gap between its measurements still shows the stop.
        let measured = waits.clone().map(|(at, _)| *at);
        let next = measured.clone().skip(1).chain([Nanos::MAX]);
        let gaps: Nanos =
            measured.zip(next).map(|(at, next)| part(&(at + LONGEST_INTERVAL, next))).sum();
        // A wait is recorded within the interval after it.
        let waits = waits.filter(|(at, _)| (from..until + 500_000_000).contains(at));
        gaps.max(stalls.map(part).sum()) + waits.map(|(_, waited)| waited).sum::<Nanos>()
    }
}

/// The calls and leases of one process, by the number of the call.
#[derive(Default)]
struct Part {
    process: String,
    calls: BTreeMap<u64, Call>,
    grants: BTreeMap<u64, Grant>,
}

impl Part {
    fn add(&mut self, history: &mut History, record: Record) {
        let Record { at, call, event } = record;
        match event {
            Event::Begins { action, key, limit } => {
                let (process, proposals) = (self.process.clone(), Vec::new());
                let new =
                    Call { process, action, key, limit, began: at, returned: None, proposals };
                self.calls.insert(call, new);
            }
            Event::Returns(outcome) => {
                let Some(begun) = self.calls.get_mut(&call) else { return };
                if let Outcome::Granted { valid_until, fence } = outcome {
                    self.grants.insert(call, Grant::new(begun, at, valid_until, fence));
                }
                begun.returned = Some((at, outcome));
            }
            Event::Proposes(proposal) => {
                if let Some(begun) = self.calls.get_mut(&call) {
                    begun.proposals.push(proposal);
                }
            }
            Event::Holds { valid_until } => {
                if let Some(grant) = self.grants.get_mut(&call) {
                    grant.promised = grant.promised.max(valid_until);
                    (grant.until, grant.last_held) = (grant.promised, at);
                }
            }
            Event::Ends { valid_until, early } => {
                if let Some(grant) = self.grants.get_mut(&call) {
                    grant.promised = grant.promised.max(valid_until);
                    // The holder learned of an early loss at some time after it had seen the lease held.
                    let end = if early.is_some() { grant.last_held } else { at };
                    grant.until = end.min(grant.promised);
                    grant.early_loss = early;
                }
            }
            Event::Stalled { since } => {
                history.stalls.entry(self.process.clone()).or_default().push((since, at));
            }
            Event::WaitedForCores { nanos } => {
                history.waits.entry(self.process.clone()).or_default().push((at, nanos));
            }
            Event::Size { bytes, descriptors } => {
                let sizes = history.sizes.entry(self.process.clone()).or_default();
                sizes.push(Size { at, bytes, descriptors });
            }
            Event::Fault { kind, .. } => *history.faults.entry(kind).or_default() += 1,
            Event::DataLoss { since, key, replicas_have_it } => {
                history.losses.push(DataLoss { since, until: at, key, replicas_have_it });
            }
            Event::WritesPaused { since } => history.write_pauses.push((since, at)),
            Event::Quorum => history.is_quorum = true,
            Event::Panic(text) => history.panics.push(format!("{}: {text}", self.process)),
        }
    }
}

impl Grant {
    fn new(call: &Call, at: Nanos, valid_until: Nanos, fence: Option<u64>) -> Self {
        let ttl = match call.action {
            Action::Acquire { ttl, .. }
            | Action::Resume { ttl, .. }
            | Action::Downgrade { ttl, .. } => ttl,
            _ => 0,
        };
        Self {
            process: call.process.clone(),
            action: call.action,
            key: call.key.clone(),
            asked: call.began,
            confirmed: valid_until.saturating_sub(ttl),
            from: at,
            until: valid_until,
            fence,
            early_loss: None,
            last_held: at,
            promised: valid_until,
        }
    }

    pub(crate) fn is_confirmed_by_replicas(&self) -> bool {
        match self.action {
            Action::Acquire { is_confirmed, .. }
            | Action::Resume { is_confirmed, .. }
            | Action::Downgrade { is_confirmed, .. } => is_confirmed,
            _ => false,
        }
    }

    /// Returns the units that are held, and the number that the lock has.
    pub(crate) fn units(&self) -> (u32, u32) {
        match self.action {
            Action::Acquire { units, of, .. } => (units, of),
            Action::Downgrade { of, .. } => (1, of),
            _ => (1, 1),
        }
    }
}
