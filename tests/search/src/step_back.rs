//! The third law: a seed does no worse than with an earlier revision.

use crate::judge::{Finding, Verdict};

/// Describes the step back from `before` to `now`, if there is one.
pub fn step_back(before: &Finding, now: &Finding) -> Option<String> {
    let ((was_served, offered), (served, _)) = (before.served_later, now.served_later);
    if before.verdict == Verdict::Clean && now.verdict != Verdict::Clean {
        Some(format!("it was clean: {}", now.evidence))
    } else if was_served > offered / 10 && served < was_served / 10 {
        Some(format!("{served} of {offered} late calls are served, instead of {was_served}"))
    } else {
        None
    }
}
