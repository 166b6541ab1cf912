//! [`Splits`]: the lost votes of a caller without a wait, in which some members of a quorum have
//! granted.
//!
//! Such a vote does not show that anybody holds the lock. Three callers get a part of the votes
//! each, all roll back and report "busy", and nobody runs the job. Their votes last for a moment,
//! while a holder keeps its members. So the caller asks again after random pauses.

use std::time::Duration;

use crate::op::MemberSet;

/// The number of votes in a row in which the same members must refuse for the lock to be busy.
const SAME_VOTES: u32 = 3;

/// The least mean of a pause, which a timer can still vary.
const MIN_PAUSE: Duration = Duration::from_millis(4);

/// What follows a split vote.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AfterSplit {
    Busy,
    /// Another vote, after a random pause with this mean.
    Retry(Duration),
    /// There is no time for another vote, and nothing shows a holder.
    Undecided,
}

#[derive(Debug, Default)]
pub(super) struct Splits {
    refusing: MemberSet,
    same_votes: u32,
}

impl Splits {
    /// Returns whether the caller has gone on after a split vote.
    pub(super) const fn is_retried(&self) -> bool {
        self.same_votes > 0
    }

    /// Takes a vote that the members `refusing` have not granted. It `took` that long, and the
    /// caller has the time `left`.
    pub(super) fn on_vote(
        &mut self,
        refusing: MemberSet,
        took: Duration,
        left: Duration,
    ) -> AfterSplit {
        self.same_votes = if refusing == self.refusing { self.same_votes + 1 } else { 1 };
        self.refusing = refusing;
        // A member gets a third of the time that is left, and a vote with its rollback takes two
        // round trips.
        let spare = left.saturating_sub(took.saturating_mul(3) / 2);
        let pause = took.saturating_mul(3).min(spare / 4).max(MIN_PAUSE);
        if self.same_votes >= SAME_VOTES {
            AfterSplit::Busy
        } else if pause * 2 <= spare {
            AfterSplit::Retry(pause)
        } else {
            AfterSplit::Undecided
        }
    }
}
