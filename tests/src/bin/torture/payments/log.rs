//! [`Log`]: one file to which all processes append.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// What a payment's keys contain in front of its number.
pub(super) const KEY_PREFIX: &str = "payment-";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Entry {
    /// A service has received a request.
    Received {
        payment: u64,
        process: u32,
    },
    /// The bank has moved the money.
    Charged {
        payment: u64,
        process: u32,
        receipt: String,
    },
    DebitBegun {
        payment: u64,
    },
    DebitEnded {
        payment: u64,
        result: DebitResult,
    },
    /// The shop's books have a debit, after all faults.
    Debited {
        payment: u64,
    },
    /// A body has failed after it had begun its debit.
    FailedMidway {
        payment: u64,
    },
    /// A body was dropped before its end.
    Interrupted {
        payment: u64,
    },
    /// A customer was told that the payment is made.
    Acknowledged {
        payment: u64,
        receipt: String,
    },
    /// The last request for the payment, after all faults, found a result or an unknown outcome.
    Final {
        payment: u64,
        is_known: bool,
    },
    /// A customer got a response that no fault explains, or none for minutes.
    Failed {
        payment: u64,
        response: String,
    },
    Killed {
        process: u32,
    },
    /// The promoted replica had the payment's record, but not its last change.
    LostInFailover {
        payment: u64,
    },
    Fault(String),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum DebitResult {
    Committed,
    MaybeCommitted,
    /// The error says that nothing was written.
    Refused,
}

/// The way in which a payment is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// `#[run_once]`, whose body a disconnect drops.
    Cancellable,
    /// `#[run_once(on_cancel = finish)]`.
    Finishing,
    Blocking,
    Layer,
    /// A debit outside of any run, with `confirm_writes`. It charges nothing, and must not be repeated.
    BareUpdate,
    BlockingBareUpdate,
}

impl Route {
    const FIRST_BARE: u64 = 1_000_000;
    /// The first payment of each route. Every [`Self::STEP`]th one after it takes the same route.
    pub(super) const FIRSTS: [u64; 6] = [0, 1, 2, 3, Self::FIRST_BARE, Self::FIRST_BARE + 1];
    pub(super) const STEP: usize = 4;

    pub(super) const fn of(payment: u64) -> Self {
        if payment >= Self::FIRST_BARE {
            return [Self::BareUpdate, Self::BlockingBareUpdate][payment as usize % 2];
        }
        [Self::Cancellable, Self::Finishing, Self::Blocking, Self::Layer]
            [payment as usize % Self::STEP]
    }

    pub(super) const fn runs_once(self) -> bool {
        !matches!(self, Self::BareUpdate | Self::BlockingBareUpdate)
    }
}

#[derive(Debug)]
pub(super) struct Log {
    file: File,
    path: PathBuf,
}

impl Log {
    pub(super) fn open(path: &Path) -> Self {
        let file = File::options().create(true).append(true).open(path).expect("the log");
        Self { file, path: path.into() }
    }

    /// For every 25th payment, returns a file that the bank creates when it is called. The customer then disconnects. A disconnect
    /// after a random time hardly ever meets the body on a busy machine.
    pub(super) fn cue_to_disconnect(&self, payment: u64) -> Option<PathBuf> {
        payment.is_multiple_of(25).then(|| self.path.with_extension(payment.to_string()))
    }

    pub(super) fn append(&self, entry: &Entry) {
        // One write, so that the lines of two processes do not mix.
        let line = serde_json::to_string(entry).expect("JSON") + "\n";
        (&self.file).write_all(line.as_bytes()).expect("the log is written");
    }

    pub(super) fn read(path: &Path) -> Vec<Entry> {
        let text = fs::read_to_string(path).expect("the log");
        let lines = crate::history::complete_lines(&text);
        lines.map(|line| serde_json::from_str(line).expect("an entry")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_is_read_once_its_line_is_complete() {
        let folder = crate::round::history_folder().expect("a folder");
        let log = Log::open(&folder.path().join("log"));
        log.append(&Entry::Debited { payment: 1 });
        (&log.file).write_all(br#"{"Fault":"cra"#).expect("a part");
        assert!(matches!(Log::read(&log.path)[..], [Entry::Debited { payment: 1 }]));
        (&log.file).write_all(b"sh\"}\n").expect("the rest");
        assert!(matches!(&Log::read(&log.path)[..], [_, Entry::Fault(fault)] if fault == "crash"));
    }
}
