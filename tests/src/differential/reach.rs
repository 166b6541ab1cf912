//! What the sequences have reached. A server and a store that refuse every write agree as well.

use std::collections::BTreeSet;

use tairlock::Token;
use tairlock_core::{
    dialect::Reply,
    op::{Op, Response},
    value::{FencedAction, ValueAction},
};

use super::{op_generator::changes, spec::Answer};

/// The operations on leases. Plain locks and locks with permits have different scripts for them.
const ON_LEASES: [&str; 8] =
    ["acquire", "fenced acquire", "enter", "leave", "renew", "retain", "release", "resume"];

/// The other operations that can be refused, or can find nothing.
const REFUSABLE: [&str; 15] = [
    "resize",
    "force release",
    "inspect",
    "query TTL",
    "count waiters",
    "list waiters",
    "read",
    "create",
    "swap",
    "swap with a base",
    "remove",
    "remove with a base",
    "commit",
    "guarded commit",
    "fenced set",
];

const PLAIN: &str = " of a plain lock";
const PERMITS: &str = " of permits";
const COALESCED: &str = " in a coalesced call";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Success,
    Refusal,
}

/// The outcomes that each operation has had on the server, by its name and its form.
#[derive(Default)]
pub(super) struct Reach(BTreeSet<(&'static str, &'static str, Outcome)>);

impl Reach {
    /// Notes the server's answer. An error is no outcome, because no comparison has caused it.
    pub(super) fn note(&mut self, op: &Op, answer: &Answer) {
        match (op, answer) {
            (Op::AcquireBatch(ops) | Op::ReleaseBatch(ops), Ok(Response::Batch(answers))) => {
                ops.iter().zip(answers).for_each(|(op, answer)| self.note(op, answer));
            }
            (Op::RenewBatch(renewals), Ok(Response::Batch(answers))) => {
                for (renewal, answer) in renewals.iter().zip(answers) {
                    let outcome = answer.as_ref().ok().and_then(|it| outcome(op, it));
                    self.0.extend(outcome.map(|it| ("renew", form_of(&renewal.token), it)));
                }
            }
            (_, Ok(response)) => {
                let both = name_and_form(op).zip(outcome(op, response));
                self.0.extend(both.map(|((name, form), outcome)| (name, form, outcome)));
            }
            (_, Err(_)) => {}
        }
    }

    /// Notes the reply to a coalesced call that has replaced all commands of `op`.
    pub(super) fn note_coalesced(&mut self, op: &Op, reply: &Reply) {
        let name = match op {
            Op::RenewBatch(_) => "renew",
            Op::ReleaseBatch(ops) if matches!(ops[0], Op::Release { .. }) => "release",
            _ => return,
        };
        let Reply::Bytes(digits) = reply else { return };
        let outcome = |digit| if digit == b'0' { Outcome::Refusal } else { Outcome::Success };
        self.0.extend(digits.iter().map(|digit| (name, COALESCED, outcome(*digit))));
    }

    /// Checks that every operation has succeeded, and was refused if it can be. `coalesced` names
    /// the operations that the dialect coalesces.
    pub(super) fn check(&self, coalesced: &[&'static str]) -> Result<(), String> {
        let on_leases = ON_LEASES.into_iter().flat_map(|name| [(name, PLAIN), (name, PERMITS)]);
        let missing: Vec<_> = on_leases
            .chain(REFUSABLE.map(|name| (name, "")))
            .chain(coalesced.iter().map(|name| (*name, COALESCED)))
            .flat_map(|(name, form)| {
                [Outcome::Success, Outcome::Refusal].map(|it| (name, form, it))
            })
            .chain(["overwrite", "fenced get"].map(|name| (name, "", Outcome::Success)))
            .filter(|wanted| !self.0.contains(wanted))
            .map(|(name, form, outcome)| format!("{name}{form}: {outcome:?}"))
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!("no sequence has reached {missing:?}; make them likelier in dense.rs"))
    }
}

fn form_of(token: &Token) -> &'static str {
    if token.held_permits().is_some() { PERMITS } else { PLAIN }
}

fn name_and_form(op: &Op) -> Option<(&'static str, &'static str)> {
    Some(match op {
        Op::Acquire { token, .. } => ("acquire", form_of(token)),
        Op::AcquireFenced { token, .. } => ("fenced acquire", form_of(token)),
        Op::Enter(entry) => ("enter", form_of(&entry.token)),
        Op::Leave { token, .. } => ("leave", form_of(token)),
        Op::Retain(renewal) => ("retain", form_of(&renewal.token)),
        Op::Release { token, .. } => ("release", form_of(token)),
        Op::Resume { token, .. } => ("resume", form_of(token)),
        Op::Resize { .. } => ("resize", ""),
        Op::ForceRelease(_) => ("force release", ""),
        Op::Inspect(_) => ("inspect", ""),
        Op::QueryTtl { .. } | Op::InspectTtl(_) => ("query TTL", ""),
        Op::CountWaiters(_) => ("count waiters", ""),
        Op::ListWaiters(_) => ("list waiters", ""),
        Op::Fenced(_, FencedAction::Get) => ("fenced get", ""),
        Op::Fenced(_, FencedAction::Set(_)) => ("fenced set", ""),
        Op::Value(op) => match op.action {
            ValueAction::Read => ("read", ""),
            ValueAction::Create { .. } => ("create", ""),
            ValueAction::Overwrite { .. } => ("overwrite", ""),
            ValueAction::Swap { base: None, .. } => ("swap", ""),
            ValueAction::Swap { .. } => ("swap with a base", ""),
            ValueAction::Remove { base: None, .. } => ("remove", ""),
            ValueAction::Remove { .. } => ("remove with a base", ""),
        },
        Op::Transaction(it) if it.parts.iter().all(|part| part.action == ValueAction::Read) => {
            return None;
        }
        Op::Transaction(it) => (if it.guard.is_some() { "guarded commit" } else { "commit" }, ""),
        // A batch counts by its parts.
        Op::AcquireBatch(_) | Op::RenewBatch(_) | Op::ReleaseBatch(_) => return None,
        // The server has no replicas.
        Op::WaitReplicas { .. } | Op::Confirmed(_) => return None,
        // No sequence has these.
        Op::Claim(..) | Op::InspectLeader(_) | Op::InspectBatch { .. } => return None,
    })
}

/// Returns `None` for a response that the operation gives before it comes to its own comparison.
fn outcome(op: &Op, response: &Response) -> Option<Outcome> {
    let is_success = match (op, response) {
        _ if changes(response) => true,
        (Op::Value(op), Response::Current(_)) => op.action == ValueAction::Read,
        (Op::Value(op), _) if op.action != ValueAction::Read => return None,
        (Op::Transaction(it), Response::Values { loss: None, .. }) if it.guard.is_some() => {
            return None;
        }
        (_, Response::AlreadyHeld | Response::OtherKind(_) | Response::NotQueued) => return None,
        (_, Response::Waiters(count)) => *count > 0,
        (_, Response::WaiterList { listed, .. }) => !listed.is_empty(),
        (
            _,
            Response::Holder(_) | Response::Holders(_) | Response::Ttl(_) | Response::Fenced(_),
        ) => true,
        _ => false,
    };
    Some(if is_success { Outcome::Success } else { Outcome::Refusal })
}
