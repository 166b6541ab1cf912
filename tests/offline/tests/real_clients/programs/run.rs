//! [`Run`]: one run of a body, and what the manual says about its end.

use std::sync::{Arc, Mutex};

use tairlock::{Error, OnceAttempt};

use super::ledger::Shared;

#[derive(Debug)]
pub(super) struct Failed;

impl From<Error> for Failed {
    fn from(_: Error) -> Self {
        Self
    }
}

pub(super) type Outcome<T = u32> = Result<T, Failed>;

/// One run of a body, and what that body has been told.
pub(super) struct Run {
    ledger: Shared,
    pub(super) work: u32,
    pub(super) number: u32,
    /// A handler has none, and states an unknown outcome by its response.
    attempt: Option<OnceAttempt>,
    seen: Mutex<Seen>,
}

/// What has happened in a run, or in the runs inside of it.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) has_commit: bool,
    pub(super) is_marked: bool,
}

impl Run {
    pub(super) fn begin(ledger: &Shared, work: u32, attempt: Option<OnceAttempt>) -> Arc<Self> {
        let number = ledger.with(|it| {
            it.work(work).bodies_begun += 1;
            it.work(work).bodies_begun
        });
        Arc::new(Self { ledger: ledger.clone(), work, number, attempt, seen: Mutex::default() })
    }

    pub(super) fn seen<T>(&self, change: impl FnOnce(&mut Seen) -> T) -> T {
        change(&mut self.seen.lock().unwrap())
    }

    pub(super) fn mark_unknown(&self) {
        self.seen(|it| it.is_marked = true);
        self.attempt.iter().for_each(OnceAttempt::mark_unknown);
    }

    pub(super) fn end(&self, outcome: Outcome<()>) -> Outcome {
        let Seen { has_commit, is_marked } = *self.seen.lock().unwrap();
        self.ledger.with(|ledger| {
            if outcome.is_ok() {
                ledger.work(self.work).successes.insert(self.number);
            } else {
                ledger.work(self.work).may_be_unknown |= is_marked || has_commit;
            }
        });
        outcome.map(|()| self.number)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.ledger.with(|it| it.work(self.work).bodies_ended += 1);
    }
}

/// Awaits `call`. If that is dropped before its end, the outcomes of `works` may be unknown.
pub(super) async fn cancellable<F: Future>(ledger: &Shared, works: Vec<u32>, call: F) -> F::Output {
    struct Unfinished<'a>(&'a Shared, Vec<u32>);

    impl Drop for Unfinished<'_> {
        fn drop(&mut self) {
            self.0.with(|it| self.1.iter().for_each(|&id| it.work(id).may_be_unknown = true));
        }
    }

    let mut unfinished = Unfinished(ledger, works);
    let output = call.await;
    unfinished.1.clear();
    output
}
