//! The audit: compares what customers were told with what the bank has charged.

use super::log::{Entry, Route};

/// The payments of a round by their final state. The last four are those whose outcome is unknown, by cause.
#[derive(Debug, Default)]
pub(super) struct Totals {
    requests: u64,
    paid: u64,
    interrupted: u64,
    failed_midway: u64,
    lost_in_failover: u64,
    process_died: u64,
}

#[derive(Clone, Default)]
struct Payment {
    receivers: Vec<u32>,
    charges: Vec<(u32, String)>,
    debits: u32,
    is_interrupted: bool,
    has_failed_midway: bool,
    is_lost_in_failover: bool,
    is_known: Option<bool>,
}

/// Returns the totals of `count` payments, and the promises that were broken.
pub(super) fn audit(count: u64, log: Vec<Entry>) -> (Totals, Vec<String>) {
    let mut payments = vec![Payment::default(); count as usize];
    let (mut totals, mut killed, mut violations) = (Totals::default(), Vec::new(), Vec::new());
    let mut report = |payment, what: &str| {
        violations.push(format!("payment {payment} ({:?}) {what}", Route::of(payment)));
    };
    for entry in log {
        match entry {
            Entry::Received { payment, process } => {
                totals.requests += 1;
                payments[payment as usize].receivers.push(process);
            }
            Entry::Charged { payment, process, receipt } => {
                payments[payment as usize].charges.push((process, receipt))
            }
            Entry::Debited { payment } => payments[payment as usize].debits += 1,
            Entry::FailedMidway { payment } => payments[payment as usize].has_failed_midway = true,
            Entry::Interrupted { payment } => payments[payment as usize].is_interrupted = true,
            Entry::Acknowledged { payment, receipt } => {
                if !payments[payment as usize].charges.iter().any(|charge| charge.1 == receipt) {
                    report(payment, "was acknowledged without its charge");
                }
            }
            Entry::Final { payment, is_known } => {
                payments[payment as usize].is_known = Some(is_known)
            }
            Entry::Failed { payment, response } => report(payment, &format!("failed: {response}")),
            Entry::Killed { process } => killed.push(process),
            Entry::LostInFailover { payment } => {
                payments[payment as usize].is_lost_in_failover = true
            }
            Entry::Fault(_) => {}
        }
    }
    for (number, payment) in (0..).zip(payments) {
        if payment.charges.len() > 1 {
            report(number, "was charged more than once");
        }
        if payment.debits > 1 {
            report(number, "was debited more than once");
        }
        if payment.debits == 0 && !payment.charges.is_empty() && Route::of(number) != Route::Layer {
            report(number, "has lost its debit");
        }
        if payment.is_interrupted && Route::of(number) != Route::Cancellable {
            report(number, "was interrupted, although its body must finish");
        }
        // Without a charge, the log does not show which of the receivers began the run.
        let has_died = match payment.charges.first() {
            Some((process, _)) => killed.contains(process),
            None => payment.receivers.iter().any(|process| killed.contains(process)),
        };
        match payment.is_known {
            Some(true) => totals.paid += 1,
            Some(false) if payment.is_interrupted => totals.interrupted += 1,
            Some(false) if payment.has_failed_midway => totals.failed_midway += 1,
            Some(false) if payment.is_lost_in_failover => totals.lost_in_failover += 1,
            Some(false) if has_died => totals.process_died += 1,
            Some(false) => report(number, "has an unknown outcome without a cause"),
            None => report(number, "has no final state"),
        }
    }
    (totals, violations)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(is_known: bool, entries: &[Entry]) -> Vec<String> {
        let charged = Entry::Charged { payment: 0, process: 1, receipt: "a".into() };
        audit(
            1,
            [
                &[charged, Entry::Debited { payment: 0 }],
                entries,
                &[Entry::Final { payment: 0, is_known }],
            ]
            .concat(),
        )
        .1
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
