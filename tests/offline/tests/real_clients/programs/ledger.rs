//! [`Ledger`]: what really happened, kept outside the store, and the rules that it must obey.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tairlock::Error;
use tairlock_core::{
    op::{Op, Response},
    value::{Transaction, ValueAction, ValueOp},
};
use tairlock_offline::world::{Execution, now};

/// The client's default.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A ledger that tasks share.
#[derive(Clone, Default)]
pub(super) struct Shared(Arc<Mutex<Ledger>>);

impl Shared {
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The calls of steps that do work. An account is the list of the numbers of those that changed it.
    pub(super) calls: Vec<Call>,
    pub(super) works: BTreeMap<u32, History>,
    /// The calls on the register. A machine makes one at a time, so the time of a request tells its call.
    pub(super) writes: Vec<RegisterCall>,
    pub(super) violations: Vec<String>,
}

pub(super) struct Call {
    pub(super) work: u32,
    pub(super) step: u32,
    pub(super) effects: usize,
    /// Whether its effect is at the bank, where no failover loses it.
    pub(super) is_charge: bool,
    pub(super) answer: Answer,
}

/// What a call has told its caller about its effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Answer {
    Done,
    NotDone,
    /// An ambiguous error, or none because the call was dropped.
    Open,
}

impl Answer {
    pub(super) fn of<T>(result: &Result<T, Error>) -> Self {
        match result {
            Ok(_) => Self::Done,
            Err(Error::MaybeCommitted { .. }) => Self::Open,
            Err(_) => Self::NotDone,
        }
    }

    fn allows(self, effects: usize) -> bool {
        match self {
            Self::Done => effects == 1,
            Self::NotDone => effects == 0,
            Self::Open => effects <= 1,
        }
    }
}

/// The runs of one key of `once`.
#[derive(Clone, Default)]
pub(super) struct History {
    pub(super) bodies_begun: u32,
    pub(super) bodies_ended: u32,
    /// The numbers of the runs whose bodies returned `Ok`. Each is that run's result.
    pub(super) successes: BTreeSet<u32>,
    pub(super) results: BTreeSet<u32>,
    /// The call that each run has made, if the body is that of an update.
    pub(super) updates: BTreeMap<u32, usize>,
    pub(super) is_request: bool,
    /// Whether a call was cancelled, or a body has failed in a way that the manual calls unknown.
    pub(super) may_be_unknown: bool,
    pub(super) is_reconciled: bool,
    /// Whether *begun* was stored after its timeout, or again by a copy that the network made. No undo waits for that, as the manual says.
    pub(super) has_late_begun: bool,
    /// The time at which the request was sent that last created the record.
    creation_sent: Option<Duration>,
}

pub(super) struct RegisterCall {
    pub(super) machine: String,
    pub(super) what: String,
    pub(super) began: Duration,
    pub(super) ended: Duration,
    pub(super) answer: Answer,
    pub(super) effects: Vec<Duration>,
}

impl Ledger {
    pub(super) fn work(&mut self, id: u32) -> &mut History {
        self.works.entry(id).or_default()
    }

    pub(super) fn begin_call(&mut self, work: u32, step: u32) -> usize {
        self.calls.push(Call { work, step, effects: 0, is_charge: false, answer: Answer::Open });
        self.calls.len() - 1
    }

    pub(super) fn end_call(&mut self, number: usize, answer: Answer) {
        let call = &mut self.calls[number];
        call.answer = answer;
        if answer == Answer::Done && call.effects == 0 {
            self.violations.push(format!("step {} returned Ok before any effect", call.step));
        }
    }

    /// Books that a caller has got the result of the run `number`, whose update is therefore done.
    pub(super) fn book_result(&mut self, work: u32, number: u32) {
        self.work(work).results.insert(number);
        if let Some(&call) = self.work(work).updates.get(&number) {
            self.end_call(call, Answer::Done);
        }
    }

    /// Forgets the writes that are missing from the `accounts` of a new primary.
    pub(super) fn book_failover(&mut self, accounts: &[Vec<usize>]) {
        for (number, call) in self.calls.iter_mut().enumerate().filter(|(_, it)| !it.is_charge) {
            let count = |account: &Vec<usize>| account.iter().filter(|it| **it == number).count();
            call.effects = accounts.iter().map(count).max().unwrap_or(0);
        }
    }

    /// Books what the server has just written.
    pub(super) fn observe(&mut self, execution: &Execution) {
        let is_write = match &execution.response {
            Ok(Response::Written(_) | Response::Removed | Response::Committed) => true,
            Ok(Response::FencedWritten) => true,
            Ok(_) => matches!(execution.op, Op::Resize { .. }),
            Err(_) => false,
        };
        let Some(key) = execution.op.key().filter(|_| is_write).map(ToString::to_string) else {
            return;
        };
        if key.starts_with("register") {
            let mut own = self.writes.iter_mut().filter(|it| *it.machine == *execution.machine);
            let call = own.rfind(|it| it.began <= execution.sent).expect("a call sent it");
            call.effects.push(now());
        } else if let Some(id) = work_of_record(&key) {
            if let Op::Value(ValueOp { action: ValueAction::Create { .. }, .. }) = execution.op {
                let work = self.work(id);
                let is_copy = work.creation_sent.replace(execution.sent) == Some(execution.sent);
                work.has_late_begun |= is_copy || execution.at >= execution.sent + RESPONSE_TIMEOUT;
            }
        } else if key.starts_with("account") {
            // A transfer is atomic, so its first account tells.
            let (old, action) = match &execution.op {
                Op::Transaction(Transaction { parts, .. }) => {
                    (parts[0].expected.as_ref().map(|it| &it.value), &parts[0].action)
                }
                Op::Value(ValueOp { action: action @ ValueAction::Swap { base, .. }, .. }) => {
                    (base.as_ref().map(|it| &it.0), action)
                }
                Op::Value(ValueOp { action, .. }) => (None, action),
                other => unreachable!("{other:?}"),
            };
            let (ValueAction::Swap { new, .. } | ValueAction::Create { new, .. }) = action else {
                unreachable!("{action:?}")
            };
            let list = |bytes: &[u8]| serde_json::from_slice::<Vec<usize>>(bytes).unwrap();
            // A compare-and-set sends no old value, and is shared with no other call.
            let is_swap = matches!(action, ValueAction::Swap { .. });
            let unsent = if is_swap { list(&new.value).len() - 1 } else { 0 };
            let old = old.map_or(unsent, |bytes| list(bytes).len());
            list(&new.value)[old..].iter().for_each(|&call| self.calls[call].effects += 1);
        }
    }

    /// Returns the first rule that is broken. No request may be under way.
    pub(super) fn judge(&self) -> Result<(), String> {
        let mut violations = self.violations.clone();
        let mut done = BTreeMap::<u32, usize>::new();
        for Call { work, step, effects, answer, .. } in &self.calls {
            if (*answer, *effects) == (Answer::Done, 0) && !self.works[work].results.is_empty() {
                violations.push(format!("work {work} is done without the write of step {step}"));
            } else if !answer.allows(*effects) {
                violations.push(format!("step {step} answered {answer:?} for {effects} effects"));
            }
            *done.entry(*step).or_default() += *effects;
        }
        for (step, count) in done.iter().filter(|(_, count)| **count > 1) {
            violations.push(format!("the work of step {step} was done {count} times"));
        }
        for (id, History { successes, results, is_reconciled, .. }) in &self.works {
            if !is_reconciled && (results.len() > 1 || !results.is_subset(successes)) {
                violations.push(format!("work {id} returned {results:?} for {successes:?}"));
            }
        }
        for RegisterCall { what, ended, answer, effects, .. } in &self.writes {
            let is_late = *answer == Answer::Done && effects.iter().any(|at| at > ended);
            if is_late || !answer.allows(effects.len()) {
                violations.push(format!(
                    "{what} answered {answer:?} at {ended:?}, and took effect at {effects:?}"
                ));
            }
        }
        violations.into_iter().next().map_or(Ok(()), Err)
    }
}

/// Returns the work whose record is at `key`.
pub(super) fn work_of_record(key: &str) -> Option<u32> {
    key.strip_suffix(":tairlock:once").or_else(|| key.strip_prefix("idempotency:"))?.parse().ok()
}
