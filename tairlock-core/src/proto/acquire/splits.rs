//! [`Splits`]: the lost votes of a caller, in which some members of a quorum have granted and no
//! token has had a quorum.
//!
//! Such a vote does not show that anybody holds the lock. Three callers get a part of the votes
//! each, all roll back and report "busy", and nobody runs the job. But each of their votes has a
//! new token, while a holder keeps its own. So the caller asks again, and compares the tokens.

use std::time::Duration;

use crate::Token;

/// The least mean of a pause, which a timer can still vary.
const MIN_PAUSE: Duration = Duration::from_millis(4);

#[derive(Debug, Default)]
pub(super) struct Splits {
    /// The tokens that the members had in the last split vote.
    tokens: Box<[Token]>,
    is_retried: bool,
}

impl Splits {
    /// Returns whether the caller has gone on beyond its deadline.
    pub(super) const fn is_retried(&self) -> bool {
        self.is_retried
    }

    /// Takes a [split vote](crate::op::Response::Split). Returns whether the lock is busy, because
    /// the tokens that have stayed since the last one leave no quorum.
    pub(super) fn shows_holder(&mut self, tokens: Box<[Token]>, spare: usize) -> bool {
        let lasting = tokens.iter().filter(|token| self.tokens.contains(token)).count();
        self.tokens = tokens;
        lasting > spare
    }

    /// Returns the mean of the random pause before another vote; `None` if there is no time for
    /// one. The last vote `took` that long, and the caller has the time `left`.
    pub(super) fn retry(&mut self, took: Duration, left: Duration) -> Option<Duration> {
        // A member gets a third of the time that is left, and a vote with its rollback takes two
        // round trips.
        let spare = left.saturating_sub(took.saturating_mul(3) / 2);
        let pause = took.saturating_mul(3).min(spare / 4).max(MIN_PAUSE);
        self.is_retried = true;
        (pause * 2 <= spare).then_some(pause)
    }
}
