//! The third law: a seed does no worse than with an earlier revision.

use crate::{
    judge::{Finding, Verdict},
    scenario::{CONFIRM_TIMEOUT, Scenario},
    trouble::Kind,
};

/// The fixed seeds that chance has made worse than with 0.1.8. On 40 other random streams, the
/// scenario of each serves as many calls as with 0.1.8. The next baseline empties the list.
///
/// - 370 and 439: a quorum of small servers is overloaded by a burst. With either version, the order
///   of its timeouts decides whether it serves more than a tenth of the calls afterwards.
/// - 419: a replica acknowledges the history's update 1 ms after the write. That reorders the
///   callers that wait through a failover, and one of them reaches the end of its wait.
const WORSE_BY_CHANCE: [u64; 3] = [370, 419, 439];

/// A difference between the findings of two revisions for one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// It has become clean, or an overloaded server serves calls again.
    Better,
    StepBack,
    /// The same two with a small server or slow replies. There the timing of a single reply decides whether a call fails, so
    /// any change of the code moves some seeds each way. Only their balance is judged.
    BetterAtALimit,
    WorseAtALimit,
}

impl Change {
    pub fn between(scenario: &Scenario, before: &Finding, now: &Finding) -> Option<Self> {
        let is_at_a_limit = scenario.has_small_server() || scenario.has_slow_replies();
        Some(if is_worse(before, now) {
            if is_at_a_limit { Self::BetterAtALimit } else { Self::Better }
        } else if !is_worse(now, before) {
            return None;
        } else if WORSE_BY_CHANCE.contains(&scenario.seed)
            || (is_at_a_limit || is_narrow_timeout(scenario, now)) && !has_collapsed(now, before)
        {
            Self::WorseAtALimit
        } else {
            Self::StepBack
        })
    }
}

/// Returns whether a confirmed call has timed out in a stall that is exactly as long as its reply
/// may take. It then passes only if no request happens to be sent as the stall begins.
fn is_narrow_timeout(scenario: &Scenario, finding: &Finding) -> bool {
    let (confirm, timeout) = (scenario.setup.confirm, scenario.timeout() + CONFIRM_TIMEOUT);
    scenario.setup.is_confirmed()
        && confirm == confirm.timeout(CONFIRM_TIMEOUT)
        && scenario.troubles.iter().any(|it| it.kind == Kind::Stall && it.lasts == timeout)
        && finding.verdict == Verdict::Recovered
        && finding.evidence.ends_with(&format!("no reply within {timeout:?}"))
}

fn is_worse(this: &Finding, other: &Finding) -> bool {
    other.verdict == Verdict::Clean && this.verdict != Verdict::Clean || has_collapsed(this, other)
}

/// Returns whether `this` ends with next to nothing where `other` serves calls.
const fn has_collapsed(this: &Finding, other: &Finding) -> bool {
    let (served, offered) = other.served_later;
    served > offered / 10 && this.served_later.0 < served / 10
}
