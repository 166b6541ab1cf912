//! The history of a round: every process appends what it does, with the time of one clock.

use std::{
    fs::{File, OpenOptions},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::Write as _,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tairlock::{Error, Lease, LeaseState};
use tairlock_core::time::{self, Timestamp};

/// A time of the lease clock, in nanoseconds. All processes of a machine share that clock.
pub(crate) type Nanos = u64;

/// Returns the current time.
pub(crate) fn now() -> Nanos {
    nanos(time::now())
}

fn nanos(at: Timestamp) -> Nanos {
    span(at.since(Timestamp::default()))
}

/// Returns `duration` in nanoseconds.
pub(crate) fn span(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A line of the history.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) at: Nanos,
    /// The call that the event belongs to. A lease belongs to the call that acquired it.
    pub(crate) call: u64,
    pub(crate) event: Event,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    /// A call begins, and has to return within `limit`.
    Begins { action: Action, key: String, limit: Nanos },
    /// The call has returned.
    Returns(Outcome),
    /// The call is about to ask for this write. An update does so once for each run of its body.
    Proposes(Proposal),
    /// The lease is held.
    Holds { valid_until: Nanos },
    /// The holder is about to stop relying on the lease. `early` names a loss before the lease's time was over.
    Ends { valid_until: Nanos, early: Option<String> },
    /// The process did not run since then, or its executor was blocked.
    Stalled { since: Nanos },
    /// The threads of the process have waited for a core, for so long since the last record.
    WaitedForCores { nanos: Nanos },
    /// The size of the process.
    Size { bytes: u64, descriptors: u64 },
    /// A fault was injected.
    Fault { kind: String, detail: String },
    /// The servers may have lost a key, or all of them, since then. Confirmed locks survive that if `replicas_have_it`.
    DataLoss { since: Nanos, key: Option<String>, replicas_have_it: bool },
    /// A cluster has paused a primary's writes since then, and has promoted its replica.
    WritesPaused { since: Nanos },
    /// The servers of the round are a quorum.
    Quorum,
    /// A thread panicked.
    Panic(String),
}

/// A call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Acquires `units` of a lock that has `of`, for `ttl`.
    Acquire {
        units: u32,
        of: u32,
        ttl: Nanos,
        is_confirmed: bool,
    },
    /// Goes on with a detached lease.
    Resume {
        ttl: Nanos,
        is_confirmed: bool,
    },
    /// Makes a reader of a writer.
    Downgrade {
        of: u32,
        ttl: Nanos,
        is_confirmed: bool,
    },
    Extend,
    Release,
    /// Appends an id to a value.
    Update,
    Read,
    /// Replaces a value, with the version of a read that began at `read_at`.
    CompareAndSet {
        read_at: Nanos,
    },
    Create,
    /// Removes a value, with the version of a read that began at `read_at`.
    Remove {
        read_at: Nanos,
    },
    /// Writes to a store that rejects lower fences.
    Write {
        fence: u64,
    },
    Close,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Granted {
        valid_until: Nanos,
        fence: Option<u64>,
    },
    /// Another client holds the lock.
    Busy,
    /// The name of a `ReleaseOutcome`.
    Released(String),
    /// The result of a read, or of an update whose body has failed.
    Saw(Content),
    Done,
    /// The value was not the one that a write expected.
    Conflict,
    /// The reply to a write was lost.
    MaybeCommitted,
    /// The name of the error, and its text.
    Failed {
        error: String,
        text: String,
    },
}

/// The content of a value's key; `None` if there is no value.
pub(crate) type Content = Option<List>;

/// Stands for a list of ids. Each write has an id of its own, so no list is written twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct List {
    len: usize,
    /// The id of the write that has made the list.
    last: u64,
    digest: u64,
}

impl List {
    /// Returns the content that `bytes` are: ids of 8 bytes each. No empty list is stored.
    pub(crate) fn of(bytes: &[u8]) -> Content {
        let (last, mut hasher) = (u64::from_be_bytes(*bytes.last_chunk()?), DefaultHasher::new());
        bytes.hash(&mut hasher);
        Some(Self { len: bytes.len() / 8, last, digest: hasher.finish() })
    }

    /// Returns the id of this process's call with the number `call`.
    pub(crate) fn id(call: u64) -> [u8; 8] {
        (u64::from(std::process::id()) * 1_000_000_000 + call).to_be_bytes()
    }
}

/// A write that replaces `base` by `new`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) base: Content,
    pub(crate) new: Content,
}

impl Outcome {
    /// The outcome of a write of a versioned value.
    pub(crate) fn written<T>(result: Result<T, Error>) -> Self {
        match result {
            Ok(_) => Self::Done,
            Err(Error::Conflict { .. }) => Self::Conflict,
            Err(Error::MaybeCommitted { .. }) => Self::MaybeCommitted,
            Err(error) => Self::failed(&error),
        }
    }

    pub(crate) fn granted(lease: &Lease) -> Self {
        Self::Granted { valid_until: nanos(lease.valid_until()), fence: lease.fence() }
    }

    pub(crate) fn failed(error: &Error) -> Self {
        if error.is_busy() {
            return Self::Busy;
        }
        let debug = match error.backend_error() {
            Some(error) => format!("{:?}", error.kind()),
            None => format!("{error:?}"),
        };
        let name = debug.split(|next: char| !next.is_alphanumeric()).next().unwrap_or_default();
        Self::Failed { error: name.to_owned(), text: error.to_string() }
    }
}

impl Event {
    /// The end of a lease, as its holder sees it now.
    pub(crate) fn ends(lease: &Lease) -> Self {
        let early = match lease.state() {
            LeaseState::Lost(
                reason @ (tairlock::LossReason::HeldByOther | tairlock::LossReason::KeyMissing),
            ) => Some(format!("{reason:?}")),
            _ => None,
        };
        Self::Ends { valid_until: nanos(lease.valid_until()), early }
    }

    pub(crate) fn proposes(base: &[u8], new: &[u8]) -> Self {
        Self::Proposes(Proposal { base: List::of(base), new: List::of(new) })
    }

    pub(crate) fn holds(lease: &Lease) -> Self {
        Self::Holds { valid_until: nanos(lease.valid_until()) }
    }

    pub(crate) fn fault(kind: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Fault { kind: kind.into(), detail: detail.into() }
    }
}

/// The part of the history that one process appends.
#[derive(Debug)]
pub(crate) struct Journal {
    file: File,
    calls: AtomicU64,
}

impl Journal {
    /// Opens the part called `name` of the history in `folder`.
    pub(crate) fn open(folder: &Path, name: &str) -> Self {
        let path = folder.join(name).with_extension("jsonl");
        let file = OpenOptions::new().create(true).append(true).open(path);
        Self { file: file.expect("a file for the history"), calls: AtomicU64::new(1) }
    }

    /// Records that a call begins, and returns its number.
    pub(crate) fn begin(&self, action: Action, key: &str, limit: Duration) -> u64 {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        self.record(call, Event::Begins { action, key: key.to_owned(), limit: span(limit) });
        call
    }

    /// Records an event that happens now.
    pub(crate) fn record(&self, call: u64, event: Event) {
        let mut line = serde_json::to_vec(&Record { at: now(), call, event }).expect("JSON");
        line.push(b'\n');
        // One write, which a signal does not split.
        (&self.file).write_all(&line).expect("the history is written");
    }
}

/// Returns the lines of `text` without an incomplete last one, whose writer was killed or is still
/// appending it.
pub(crate) fn complete_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive('\n').filter(|line| line.ends_with('\n'))
}
