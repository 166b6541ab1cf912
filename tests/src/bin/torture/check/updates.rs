//! Rule: no update is lost. Each raises a number, so no two may read the same one, and none may read less than was written before it began.

use std::collections::BTreeMap;

use super::{History, Violation};
use crate::history::{Nanos, Outcome};

#[derive(Clone, Copy, Debug)]
struct Update {
    began: Nanos,
    returned: Nanos,
    read: u64,
    written: u64,
}

pub(super) fn check(history: &History) -> Vec<Violation> {
    // A server that lost writes begins a new period, with any earlier number.
    let mut by_period: BTreeMap<(&str, usize), Vec<Update>> = BTreeMap::new();
    for call in &history.calls {
        let Some((returned, Outcome::Updated { read, written })) = call.returned else { continue };
        if !history.may_have_lost(&call.key, call.began, returned) {
            let losses = history.losses.iter().filter(|loss| loss.concerns(&call.key));
            let period = losses.filter(|loss| loss.until <= call.began).count();
            let update = Update { began: call.began, returned, read, written };
            by_period.entry((&call.key, period)).or_default().push(update);
        }
    }
    let mut by_key = BTreeMap::new();
    for ((key, _), updates) in by_period {
        by_key.extend(check_period(key, updates).map(|violation| (key, violation)));
    }
    by_key.into_values().collect()
}

fn check_period(key: &str, mut updates: Vec<Update>) -> Option<Violation> {
    // This is the order on the server, so each update must agree with the next one and with all later ones.
    updates.sort_by_key(|update| update.read);
    let mut last_begun = *updates.first()?;
    for (earlier, later) in updates.iter().zip(&updates[1..]) {
        if earlier.began > last_begun.began {
            last_begun = *earlier;
        }
        let other = if later.read < earlier.written {
            earlier
        } else if later.returned < last_begun.began {
            &last_begun
        } else {
            continue;
        };
        let text = format!("{key}: {other:?} and {later:?} are in no order");
        return Some(Violation::new("no lost update", text));
    }
    None
}
