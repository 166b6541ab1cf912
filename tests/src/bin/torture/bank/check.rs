//! The checks of the bank: the sum at every read, the number of applied transfers, and an order of the calls.

use std::{fs, io, ops::Range, path::Path, time::Duration};

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};

use super::{ACCOUNTS, Account, Change, Entry};

/// The number of calls that begin in one of the short histories, for each of which an order is searched.
const WINDOW: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The return of a call that may take effect at any time, or never.
const NEVER: i64 = i64::MAX - 1;

/// The result of a round.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) committed: u64,
    /// The transfers that ended in `MaybeCommitted`, or whose process was killed.
    unknown: u64,
    reads: u64,
    pub(super) faults: usize,
    pub(super) violations: Vec<String>,
}

/// A call that has seen or may have changed something.
struct Call {
    time: Range<i64>,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    Read(Vec<Account>),
    Transfer([Change; 2]),
    /// As in the model of one value, it is accepted only where it takes effect, and after [`Step::End`].
    Maybe([Change; 2]),
    End,
}

#[derive(Clone, Debug)]
struct Bank;

impl Model for Bank {
    /// The accounts, each `None` until a call of the short history shows it. All are gone after [`Step::End`].
    type State = Vec<Option<Account>>;
    type Op = Step;
    type Metadata = ();

    fn init() -> Self::State {
        vec![None; ACCOUNTS]
    }

    fn step(state: &Self::State, step: &Step) -> (bool, Self::State) {
        let may_hold = |number: usize, seen| state[number].is_none_or(|held| held == seen);
        match step {
            _ if state.is_empty() => (matches!(step, Step::Maybe(_)), Vec::new()),
            Step::End => (true, Vec::new()),
            Step::Read(all) => {
                let fits = all.iter().enumerate().all(|(number, seen)| may_hold(number, *seen));
                (fits, all.iter().copied().map(Some).collect())
            }
            // What it would leave is among the contents that unknown accounts may have.
            Step::Maybe(changes) if changes.iter().all(|it| state[it.0].is_none()) => {
                (false, Vec::new())
            }
            Step::Transfer(changes) | Step::Maybe(changes) => {
                let mut next = state.clone();
                changes.iter().for_each(|&(number, _, left)| next[number] = Some(left));
                (changes.iter().all(|&(number, seen, _)| may_hold(number, seen)), next)
            }
        }
    }
}

/// Checks the history in `folder`, which has left the accounts `last`.
pub(super) fn check(folder: &Path, last: &[Account]) -> io::Result<Verdict> {
    let mut calls = Vec::new();
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        if path.extension().is_some_and(|it| it == "bank") {
            calls.extend(calls_of(&fs::read_to_string(path)?));
        }
    }
    calls.sort_by_key(|call| call.time.start);
    let mut verdict = Verdict::default();
    let mut reads = vec![last];
    for call in &calls {
        match &call.step {
            Step::Read(all) => reads.push(all),
            Step::Transfer(_) => verdict.committed += 1,
            Step::Maybe(_) | Step::End => verdict.unknown += 1,
        }
    }
    verdict.reads = reads.len() as u64;
    let sums = reads.iter().map(|all| all.iter().map(|account| account.balance).sum::<i64>());
    verdict.violations.extend(
        sums.filter(|sum| *sum != 0).take(1).map(|sum| format!("a read saw the sum {sum}")),
    );
    let applied = last.iter().map(|account| account.changes).sum::<u64>() / 2;
    if !(verdict.committed..=verdict.committed + verdict.unknown).contains(&applied) {
        verdict.violations.push(format!("{applied} transfers were applied"));
    }
    let starts: Vec<_> =
        calls.iter().step_by(WINDOW).map(|it| it.time.start).chain([NEVER]).collect();
    let unordered = starts.windows(2).map(|it| (it[0], search(&calls, it[0]..it[1])));
    let unordered = unordered.filter(|(_, result)| !matches!(result, CheckResult::Ok)).take(1);
    verdict.violations.extend(
        unordered
            .map(|(from, result)| format!("the order of the calls from {from} on: {result:?}")),
    );
    Ok(verdict)
}

/// Returns the calls in the file of a process. Only the last run of a body may have been committed.
fn calls_of(text: &str) -> Vec<Call> {
    let (mut calls, mut began, mut proposed) = (Vec::new(), 0, None);
    for line in crate::history::complete_lines(text) {
        let (at, entry): (i64, Entry) = serde_json::from_str(line).expect("an entry");
        let last = proposed.take();
        match entry {
            Entry::Begins => began = at,
            Entry::Proposes(changes) => proposed = Some(changes),
            Entry::Committed => {
                calls.extend(last.map(|it| Call { time: began..at, step: Step::Transfer(it) }))
            }
            Entry::MaybeCommitted => {
                calls.extend(last.map(|it| Call { time: began..NEVER, step: Step::Maybe(it) }))
            }
            Entry::Saw(all) => calls.push(Call { time: began..at, step: Step::Read(all) }),
            Entry::Failed => {}
        }
    }
    calls.extend(proposed.map(|it| Call { time: began..NEVER, step: Step::Maybe(it) }));
    calls
}

/// Searches for an order of the calls in `window`. A transfer that only overlaps it may take effect in it or not.
fn search(calls: &[Call], window: Range<i64>) -> CheckResult {
    let operation = |call_time, return_time, op| Operation::<Bank> {
        client_id: None,
        call_time,
        return_time,
        op,
        metadata: None,
    };
    let overlapping =
        calls.iter().filter(|it| it.time.start < window.end && it.time.end >= window.start);
    let operations = overlapping.filter_map(|Call { time, step }| {
        let is_inside = window.contains(&time.start) && window.contains(&time.end);
        match step {
            _ if is_inside => Some(operation(time.start, time.end, step.clone())),
            Step::Transfer(it) | Step::Maybe(it) => {
                Some(operation(time.start, NEVER, Step::Maybe(*it)))
            }
            Step::Read(_) | Step::End => None,
        }
    });
    let end = operation(NEVER - 2, NEVER - 1, Step::End);
    check_operations_timeout(&Vec::from_iter(operations.chain([end])), SEARCH_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_on_an_outdated_account_has_no_order() {
        let account = |balance, last| Account { balance, changes: 0, last };
        let transfer = |time, seen, last| {
            let changes =
                [(0, seen, account(-1, last)), (last as usize, account(0, 0), account(1, last))];
            Call { time, step: Step::Transfer(changes) }
        };
        let after =
            |seen| search(&[transfer(1..2, account(0, 0), 1), transfer(3..4, seen, 2)], 0..NEVER);
        assert!(matches!(after(account(-1, 1)), CheckResult::Ok));
        assert!(matches!(after(account(0, 0)), CheckResult::Illegal));
    }
}
