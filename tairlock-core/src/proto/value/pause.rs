//! The pauses of an update between a conflict and the next attempt.

use std::time::Duration;

use crate::{ConfigError, Error, Key, op::Claim, proto::Backoff, time::Timestamp};

/// The upper bounds of the first pause and of the later ones.
const FIRST_PAUSE: Duration = Duration::from_millis(24);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_millis(48);
/// The number of attempts after which an update of a single value pauses, at the latest.
///
/// Its other attempts must last until its time slice.
pub(super) const ATTEMPTS_BEFORE_PAUSE: u32 = 24;
/// The number of attempts after which an update that pauses makes a claim.
pub(super) const ATTEMPTS_BEFORE_CLAIM: u32 = 4;
/// The life of the claim of an update that waits for no slice: for each conflict, and at most.
///
/// Without this claim, updates of the single value would leave it no gap. A frequent writer that
/// finds the claim waits for its end. A limit of 64 ms halves that wait, but more multi-key updates
/// are exhausted.
const NOTICE_PER_CONFLICT: Duration = Duration::from_millis(4);
const LONGEST_NOTICE: Duration = Duration::from_millis(128);

/// The pauses between the attempts of one update.
///
/// A pause of a random length follows every second conflict. The reply to a conflict carries the
/// current value, so a client that paused after each one would lose to every client that does not.
#[derive(Clone, Debug)]
pub(super) struct ConflictPauses {
    jitter: Backoff,
    conflicts: u32,
}

impl ConflictPauses {
    /// Creates the pauses from a seed, because a run must replay.
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            jitter: Backoff::new(seed, Duration::ZERO, FIRST_PAUSE, LONGEST_PAUSE),
            conflicts: 0,
        }
    }

    /// Returns the pause after one more conflict.
    pub(super) fn after_conflict(&mut self) -> Duration {
        self.conflicts += 1;
        if self.conflicts.is_multiple_of(2) {
            self.jitter.next().unwrap_or_default()
        } else {
            Duration::ZERO
        }
    }
}

/// The budget and the pauses of a body that runs again after a conflict.
#[derive(Clone, Debug)]
pub struct RetryBudget {
    pauses: ConflictPauses,
    attempts: u32,
    conflicts: u32,
    began: Timestamp,
    deadline: Timestamp,
}

impl RetryBudget {
    /// Creates the budget of a body that may run `attempts` times within `timeout`.
    ///
    /// # Errors
    /// [`ConfigError::ZeroAttempts`], [`ConfigError::ZeroTimeout`].
    pub fn try_new(
        attempts: u32,
        timeout: Duration,
        seed: u64,
        now: Timestamp,
    ) -> Result<Self, ConfigError> {
        if attempts == 0 {
            return Err(ConfigError::ZeroAttempts);
        }
        if timeout.is_zero() {
            return Err(ConfigError::ZeroTimeout { what: "update" });
        }
        let pauses = ConflictPauses::new(seed);
        Ok(Self { pauses, attempts, conflicts: 0, began: now, deadline: now + timeout })
    }

    /// Returns the claim that makes updates of a single value pause, if this body keeps losing.
    ///
    /// Its slice is as short as can be, so that a crowd of such bodies adds little to the key's TTL.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let notice = (NOTICE_PER_CONFLICT * self.conflicts).min(LONGEST_NOTICE);
        (self.conflicts >= ATTEMPTS_BEFORE_CLAIM)
            .then_some(Claim { notice, length: Duration::ZERO })
    }

    /// Records a conflict of `key`, and returns the time of the next run.
    ///
    /// # Errors
    /// [`Error::Exhausted`] if no attempt or no time is left.
    pub fn after_conflict(&mut self, now: Timestamp, key: Option<Key>) -> Result<Timestamp, Error> {
        self.conflicts += 1;
        let again = now + self.pauses.after_conflict();
        if self.conflicts < self.attempts && again < self.deadline {
            Ok(again)
        } else {
            let (attempts, elapsed) = (self.conflicts, now.since(self.began));
            Err(Error::Exhausted { key, attempts, elapsed })
        }
    }
}
