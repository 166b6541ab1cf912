//! The reports by which library calls tell an enclosing run or request what they have done.
//!
//! A body passes the library's errors on with `?`, and its `Err` means that nothing was done. These reports correct that where the
//! library knows better. They reach the bodies that are being polled, so they must be made in the caller's task.
//!
//! There are two gates. The result of every public call passes [`report`], which `tests/tidy` checks. Every write of a value is an
//! `OpenWrite` in `driver::value`.

use super::{reentrancy::for_each_held, retried};
use crate::{
    Error, Lease,
    lease::effects::{Effects, Phase},
};

/// Returns the `result` of a public call, and reports it if it is an error.
///
/// # Errors
/// That of `result`.
pub fn report<T>(result: Result<T, Error>) -> Result<T, Error> {
    result.map_err(reported)
}

/// As [`report`], for an error that an attribute is about to turn into its function's result.
pub(crate) fn reported(error: Error) -> Error {
    if matches!(error, Error::MaybeCommitted { .. }) {
        update_all(|effects| effects.is_marked_by_library = true);
    }
    retried::note_error(error.is_conflict());
    error
}

/// Returns `error`, and reports that it leaves open whether work was done.
pub(crate) fn with_unknown_outcome(error: Error) -> Error {
    report_unknown();
    error
}

fn report_unknown() {
    update_all(|effects| effects.is_marked_by_library |= effects.phase != Phase::Waiting);
}

/// Tells the innermost run whether an attribute of its own function has made up the result.
///
/// Other functions must not report this. A body charges a card, calls a function that is skipped, and returns `Ok`: if that result
/// were not stored, the next caller would charge again.
pub(crate) fn report_fallback(is_fallback: bool) {
    update_own_run(|effects| effects.has_fallback_result = is_fallback);
}

/// Moves the innermost run on to the phase `to` if it is in the phase `from`, and returns its phase.
pub(crate) fn advance(from: Phase, to: Phase) -> Option<Phase> {
    update_own_run(|effects| {
        if effects.phase == from {
            effects.phase = to;
        }
        effects.phase
    })
}

/// Reports that the program's body begins, below `#[run_once]` and further attributes.
pub fn begin_work() {
    advance(Phase::Waiting, Phase::Working);
}

fn update_all(change: impl Fn(&mut Effects)) {
    for_each_held(|lease| lease.with_effects(&change));
}

fn update_own_run<T>(change: impl FnOnce(&mut Effects) -> T) -> Option<T> {
    Some(runs().first()?.with_effects(change))
}

/// Returns the leases of the runs that are being polled, the innermost first.
fn runs() -> Vec<Lease> {
    let mut runs = Vec::new();
    for_each_held(|lease| {
        if lease.with_effects(|effects| effects.is_run) {
            // A reentrant lock enters the lease of an outer run again, and that run must not pass for the innermost one.
            runs.retain(|inner: &Lease| inner.token() != lease.token());
            runs.push(lease.clone());
        }
    });
    runs
}

/// A write of a value that may take effect. Until it [ends](Self::end), an `Err` of an enclosing body leaves the outcome unknown.
///
/// A drop does not end it. `try_join!` drops a debit whose request is on its way, the body returns the error of the other call, and
/// the debit commits.
#[derive(Debug, Default)]
pub(crate) struct OpenWrite {
    /// They are kept, because a future can be dropped while no body is being polled.
    runs: Vec<Lease>,
}

impl OpenWrite {
    pub(crate) fn begin() -> Self {
        let runs = runs();
        runs.iter().for_each(|run| run.with_effects(|effects| effects.open_writes += 1));
        Self { runs }
    }

    /// Reports that the caller is getting its answer, or that the write was withdrawn. A second call does nothing.
    pub(crate) fn end(&mut self, is_committed: bool) {
        if is_committed {
            retried::note_commit();
        }
        for run in self.runs.drain(..) {
            run.with_effects(|effects| {
                effects.open_writes -= 1;
                effects.has_uncleared_commit |= is_committed;
            });
        }
    }
}

/// A call with `on_cancel = finish` that has got its uppermost lock, or has recorded its run.
#[derive(Debug)]
pub struct FinishingCall {
    run: Option<Lease>,
}

impl FinishingCall {
    /// Returns the call that is being polled.
    #[must_use]
    pub fn current() -> Self {
        Self { run: runs().into_iter().next() }
    }

    /// Takes the drop of the call, and returns whether it must go on in a task, because its body has begun.
    ///
    /// A body under `once` times the call out and returns an error, while the call goes on and charges a card. If that error meant
    /// "nothing was done", the next caller would charge again.
    #[must_use]
    pub fn on_cancel(&self) -> bool {
        if self.run.as_ref().is_some_and(|run| run.with_effects(|it| it.phase == Phase::Waiting)) {
            return false;
        }
        report_unknown();
        true
    }
}
