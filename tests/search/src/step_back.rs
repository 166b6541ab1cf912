//! The third law: a seed does no worse than with an earlier revision.

use crate::{
    judge::{Finding, Verdict},
    scenario::{CONFIRM_TIMEOUT, Scenario},
    trouble::Kind,
};

/// The fixed seeds that chance has made worse than the baseline. On 40 other random streams, the
/// scenario of each must serve as many calls as before. The next baseline empties the list.
const WORSE_BY_CHANCE: &[u64] = &[];

/// A difference between the findings of two revisions for one seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// It has become clean or needs no exception any more, or an overloaded server serves calls again.
    Better,
    StepBack,
    /// The same two with a small server or slow replies. There the timing of a single reply decides whether a call fails, so
    /// any change of the code moves some seeds each way. Only their balance is judged.
    BetterAtALimit,
    WorseAtALimit,
}

impl Change {
    pub fn between(scenario: &Scenario, before: &Finding, now: &Finding) -> Option<Self> {
        Self::excusing(WORSE_BY_CHANCE, scenario, before, now)
    }

    /// Returns the change if the `listed` seeds are known to be worse by chance.
    pub fn excusing(
        listed: &[u64],
        scenario: &Scenario,
        before: &Finding,
        now: &Finding,
    ) -> Option<Self> {
        let is_at_a_limit = scenario.has_small_server() || scenario.has_slow_replies();
        let may_be_chance =
            is_at_a_limit || is_narrow_timeout(scenario, now) || listed.contains(&scenario.seed);
        if is_worse(now, before) && !has_only_met_a_pause(before, now) {
            let is_excused = may_be_chance && !has_collapsed(now, before);
            Some(if is_excused { Self::WorseAtALimit } else { Self::StepBack })
        } else if is_worse(before, now) {
            Some(if is_at_a_limit { Self::BetterAtALimit } else { Self::Better })
        } else {
            None
        }
    }
}

/// Returns whether the first failure is the trade that the changelog of 0.4.0 announces: a write
/// ends within its timeout, also in a pause.
fn has_only_met_a_pause(before: &Finding, now: &Finding) -> bool {
    (before.verdict, now.verdict) == (Verdict::Clean, Verdict::Recovered)
        && now.evidence.contains("may or may not have been written: it has met a pause")
}

/// Returns whether a confirmed call has timed out in a stall that is exactly as long as its reply
/// may take. It then passes only if no request happens to be sent as the stall begins.
fn is_narrow_timeout(scenario: &Scenario, finding: &Finding) -> bool {
    let timeout = scenario.timeout() + CONFIRM_TIMEOUT;
    scenario.setup.confirm.is_some_and(|it| it == it.timeout(CONFIRM_TIMEOUT))
        && scenario.troubles.iter().any(|it| it.kind == Kind::Stall && it.lasts == timeout)
        && finding.verdict == Verdict::Recovered
        && finding.evidence.ends_with(&format!("no reply within {timeout:?}"))
}

fn is_worse(this: &Finding, other: &Finding) -> bool {
    other.verdict == Verdict::Clean && this.verdict != Verdict::Clean
        || other.verdict == Verdict::Recovered && this.verdict.is_excused()
        || has_collapsed(this, other)
}

/// Returns whether `this` ends with next to nothing where `other` serves calls.
const fn has_collapsed(this: &Finding, other: &Finding) -> bool {
    let (served, offered) = other.served_later;
    served > offered / 10 && this.served_later.0 < served / 10
}
