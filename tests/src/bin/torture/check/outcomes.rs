//! Rules: a call returns in time, a free lock is not busy, and after the faults every waiter is served.

use std::collections::HashMap;

use super::{History, Violation, calls::Call};
use crate::{
    history::{Action, Nanos, Outcome, span},
    worker::{LAST_WAIT, MAX_TTL},
};

/// The time for which a call may be late, beyond that in which its process did not run or waited for a core.
const SLACK: Nanos = 300_000_000;
/// The errors of servers and networks in trouble, and of locks whose data was changed by others.
const EXPECTED: [&str; 15] = [
    "Unreachable",
    "Timeout",
    "ReadOnly",
    "NotReady",
    "OutOfMemory",
    "Cluster",
    "NoQuorum",
    "NotReplicated",
    "Lost",
    "Exhausted",
    "MaybeCommitted",
    "OtherKind",
    "WrongType",
    "StaleFence",
    "Conflict",
];

pub(super) fn check(history: &History) -> Vec<Violation> {
    let calls = || history.calls.iter();
    let late = calls().filter_map(|call| late(history, call));
    let wrong = calls().filter_map(wrong);
    let unserved = calls().filter_map(unserved);
    late.chain(wrong).chain(unserved).chain(busy_without_a_holder(history)).collect()
}

fn late(history: &History, call: &Call) -> Option<Violation> {
    let (returned, outcome) = call.returned.as_ref()?;
    let took = returned - call.began;
    let stalled = history.stalled(&call.process, call.began, *returned);
    let text = || {
        let ms = |nanos: Nanos| nanos / 1_000_000;
        let (took, limit, stalled) = (ms(took), ms(call.limit), ms(stalled));
        format!(
            "{} {:?} took {took} ms of {limit} ms, {stalled} ms without a core: {outcome:?}; {call:?}",
            call.key, call.action
        )
    };
    (took > call.limit + SLACK + stalled).then(|| Violation::new("calls return in time", text()))
}

fn wrong(call: &Call) -> Option<Violation> {
    let (_, Outcome::Failed { error, text }) = call.returned.as_ref()? else { return None };
    // The nemesis writes no other type to the key of a value.
    let is_other_form = error == "WrongType" && call.key.starts_with("value:");
    let is_expected = EXPECTED.contains(&error.as_str()) && !is_other_form;
    (!is_expected)
        .then(|| Violation::new("errors name the fault", format!("{}: {error}: {text}", call.key)))
}

fn unserved(call: &Call) -> Option<Violation> {
    let (_, outcome) = call.returned.as_ref()?;
    let is_last = matches!(call.action, Action::Acquire { .. }) && call.limit > span(LAST_WAIT);
    let text = || format!("{}: {outcome:?} after all faults had ended", call.key);
    let is_unserved = match outcome {
        Outcome::Granted { .. } => false,
        // On a busy machine, replicas may be late without any fault.
        Outcome::Failed { error, .. } => error != "NotReplicated",
        _ => true,
    };
    (is_last && is_unserved).then(|| Violation::new("every waiter is served", text()))
}

/// Returns the time by which a key has expired that a call may have left when it `ended`.
fn leftover_expiry(history: &History, ended: Nanos) -> Nanos {
    // Commands may still be under way for as long as a message can be late, and set the key for
    // a TTL.
    let expiry = ended + span(MAX_TTL) * 3;
    // The primary grants the lock and is paused, so it neither releases nor expires the key. Its
    // replica lags, and receives the grant just before its promotion. Redis 6.2 replicates a
    // relative TTL, which begins only then.
    let pauses = history.write_pauses.iter().filter(|(since, _)| *since < expiry);
    pauses.map(|(_, promoted)| promoted + span(MAX_TTL)).fold(expiry, Nanos::max)
}

/// A lock that only one caller uses is free, unless an earlier call of that caller ended without a clear outcome.
fn busy_without_a_holder(history: &History) -> Vec<Violation> {
    let mut own: Vec<&Call> =
        history.calls.iter().filter(|call| call.key.starts_with("own:")).collect();
    own.sort_by_key(|call| call.began);
    let mut busy_until: HashMap<&str, Nanos> = HashMap::new();
    let mut found = Vec::new();
    for call in own {
        let Some((returned, outcome)) = &call.returned else {
            // It panicked. Its process lives, because a process that was killed has another key.
            busy_until.insert(&call.key, leftover_expiry(history, call.began + call.limit));
            continue;
        };
        let before = busy_until.get(call.key.as_str()).copied().unwrap_or_default();
        let unclear = leftover_expiry(history, *returned);
        // A replica that was promoted may not know of the release.
        let failed_over = history.may_have_lost(
            &call.key,
            call.began.saturating_sub(span(MAX_TTL) * 3),
            *returned,
        );
        let next = match (call.action, outcome) {
            (Action::Release, Outcome::Released(name)) if name != "Unknown" => {
                // A minority may keep the key, and its vote decides once another member fails.
                if history.is_quorum { unclear } else { 0 }
            }
            (Action::Acquire { .. }, Outcome::Busy) if call.began > before && !failed_over => {
                let text =
                    format!("{}: busy, but its only user had released it: {call:?}", call.key);
                found.push(Violation::new("true outcomes", text));
                before
            }
            (Action::Acquire { .. }, Outcome::Busy) => before,
            _ => unclear,
        };
        busy_until.insert(&call.key, next);
    }
    found
}
