//! [`Audit`]: compares what customers and bodies were told with what the bank and the books have.

use std::{collections::BTreeMap, fmt};

use super::{
    books::log_stored_debits,
    customers::Customers,
    fleet::Fleet,
    log::{DebitResult, Entry, Log, Route},
    servers::{Outcome, await_that},
    settings::Settings,
};

#[derive(Default)]
pub(super) struct Audit {
    counts: BTreeMap<&'static str, usize>,
    /// The payments that were doubled, and the debits that are missing or surplus.
    pub(super) losses: Vec<String>,
    /// The unknown outcomes for which the log has no cause.
    pub(super) unexplained: Vec<String>,
    /// The other broken promises.
    pub(super) failures: Vec<String>,
}

#[derive(Default)]
struct Payment {
    receivers: Vec<u32>,
    charges: Vec<(u32, String)>,
    /// The debits that have returned `Ok`, that are in the books, and that no error has ruled out.
    committed: u32,
    stored: u32,
    possible: u32,
    is_interrupted: bool,
    has_failed_midway: bool,
    is_lost_in_failover: bool,
    is_known: Option<bool>,
}

impl Audit {
    /// Repeats the `payments` at `fleet`, so that each one whose record is lost is doubled. Then it
    /// reads the books, and judges the log.
    pub(super) fn after_repeating(
        payments: &[u64],
        fleet: &Fleet,
        settings: &Settings,
    ) -> Outcome<Self> {
        Customers::ask_again(payments, fleet.addresses(), &Log::open(&settings.log));
        await_that("the books can be read", || log_stored_debits(settings).is_ok())?;
        Ok(Self::of(payments, Log::read(&settings.log)))
    }

    fn of(repeated: &[u64], log: Vec<Entry>) -> Self {
        let mut all: BTreeMap<_, _> = repeated.iter().map(|it| (*it, Payment::default())).collect();
        let (mut audit, mut killed) = (Self::default(), Vec::new());
        for entry in log {
            match entry {
                Entry::Received { payment, process } => {
                    audit.count("requests");
                    all.entry(payment).or_default().receivers.push(process);
                }
                Entry::Charged { payment, process, receipt } => {
                    all.entry(payment).or_default().charges.push((process, receipt));
                }
                Entry::DebitBegun { payment } => all.entry(payment).or_default().possible += 1,
                Entry::DebitEnded { payment, result } => match result {
                    DebitResult::Committed => {
                        audit.count("debits");
                        all.entry(payment).or_default().committed += 1;
                    }
                    DebitResult::MaybeCommitted => audit.count("debits uncertain"),
                    DebitResult::Refused => all.entry(payment).or_default().possible -= 1,
                },
                Entry::Debited { payment } => all.entry(payment).or_default().stored += 1,
                Entry::FailedMidway { payment } => {
                    all.entry(payment).or_default().has_failed_midway = true
                }
                Entry::Interrupted { payment } => {
                    all.entry(payment).or_default().is_interrupted = true
                }
                Entry::Acknowledged { payment, receipt } => {
                    if !all.entry(payment).or_default().charges.iter().any(|it| it.1 == receipt) {
                        audit
                            .failures
                            .push(finding(payment, "was acknowledged without its charge"));
                    }
                }
                Entry::Final { payment, is_known } => {
                    all.entry(payment).or_default().is_known = Some(is_known)
                }
                Entry::Failed { payment, response } => {
                    audit.failures.push(finding(payment, &format!("failed: {response}")));
                }
                Entry::Killed { process } => killed.push(process),
                Entry::LostInFailover { payment } => {
                    all.entry(payment).or_default().is_lost_in_failover = true
                }
                Entry::Fault(_) => {}
            }
        }
        all.iter().for_each(|(number, payment)| audit.judge_effects(*number, payment));
        repeated.iter().for_each(|number| audit.judge_outcome(*number, &all[number], &killed));
        audit
    }

    fn judge_effects(&mut self, number: u64, payment: &Payment) {
        let is_in_run = Route::of(number).runs_once();
        let missing = if is_in_run { "debits missing in runs" } else { "debits missing outside" };
        for (is_broken, count, text) in [
            (payment.charges.len() > 1, "doubled", "was charged more than once"),
            (payment.stored > 1, "debits doubled", "was debited more than once"),
            (payment.stored < payment.committed, missing, "has lost its debit"),
            (payment.stored > 0 && payment.possible == 0, "debits surplus", "has a refused debit"),
        ] {
            if is_broken {
                self.count(count);
                self.losses.push(finding(number, text));
            }
        }
    }

    fn judge_outcome(&mut self, number: u64, payment: &Payment, killed: &[u32]) {
        if payment.is_interrupted && Route::of(number) != Route::Cancellable {
            self.failures.push(finding(number, "was interrupted, although its body must finish"));
        }
        // Without a charge, the log does not show which of the receivers began the run.
        let has_died = match payment.charges.first() {
            Some((process, _)) => killed.contains(process),
            None => payment.receivers.iter().any(|process| killed.contains(process)),
        };
        match payment.is_known {
            Some(true) => self.count("paid"),
            Some(false) if payment.is_interrupted => self.count("unknown after a disconnect"),
            Some(false) if payment.has_failed_midway => self.count("unknown after an error"),
            Some(false) if payment.is_lost_in_failover => self.count("unknown after a failover"),
            Some(false) if has_died => self.count("unknown after a crash"),
            Some(false) => {
                self.count("unknown");
                self.unexplained.push(finding(number, "has an unknown outcome without a cause"));
            }
            None => self.failures.push(finding(number, "has no final state")),
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Adds the counts and the losses of another round.
    pub(super) fn add(&mut self, other: Self) {
        other.counts.iter().for_each(|(what, n)| *self.counts.entry(what).or_default() += n);
        self.losses.extend(other.losses);
    }

    pub(super) fn violations(self) -> Vec<String> {
        [self.losses, self.unexplained, self.failures].concat()
    }
}

/// Lists the counts that are not 0.
impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.counts.iter().map(|(what, n)| format!("{n} {what}")).collect();
        f.write_str(&counts.join(", "))
    }
}

fn finding(payment: u64, what: &str) -> String {
    format!("payment {payment} ({:?}) {what}", Route::of(payment))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(is_known: bool, entries: &[Entry]) -> Vec<String> {
        let charged = Entry::Charged { payment: 0, process: 1, receipt: "a".into() };
        let paid = [charged, Entry::DebitBegun { payment: 0 }, Entry::Debited { payment: 0 }];
        Audit::of(&[0], [&paid, entries, &[Entry::Final { payment: 0, is_known }]].concat())
            .violations()
    }

    #[test]
    fn books_must_agree_with_the_results_of_debits() {
        let ended = |result| Entry::DebitEnded { payment: 0, result };
        assert!(violations(true, &[ended(DebitResult::MaybeCommitted)]).is_empty());
        let refused = violations(true, &[ended(DebitResult::Refused)]);
        assert_eq!(refused, ["payment 0 (Cancellable) has a refused debit"]);
        let twice = violations(true, &[DebitResult::Committed; 2].map(ended));
        assert_eq!(twice, ["payment 0 (Cancellable) has lost its debit"]);
    }

    #[test]
    fn acknowledgement_needs_the_receipt_of_the_charge() {
        let told = |receipt: &str| [Entry::Acknowledged { payment: 0, receipt: receipt.into() }];
        assert!(violations(true, &told("a")).is_empty());
        assert_eq!(
            violations(true, &told("b")),
            ["payment 0 (Cancellable) was acknowledged without its charge"]
        );
    }

    #[test]
    fn second_debit_is_found() {
        let again = [Entry::Debited { payment: 0 }];
        assert_eq!(
            violations(true, &again),
            ["payment 0 (Cancellable) was debited more than once"]
        );
    }

    #[test]
    fn death_of_another_process_excuses_no_unknown_outcome() {
        let dies = |process| [Entry::Received { payment: 0, process }, Entry::Killed { process }];
        assert!(violations(false, &dies(1)).is_empty());
        assert_eq!(
            violations(false, &dies(2)),
            ["payment 0 (Cancellable) has an unknown outcome without a cause"]
        );
    }
}
