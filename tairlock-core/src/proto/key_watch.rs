//! [`KeyWatch`]: when to read a key on the tracking connection, so that the server reports its next change.

use std::time::Duration;

use super::{RequestId, listener::REFUSED_PAUSE, throttle::Throttle};
use crate::{BackendError, time::Timestamp};

/// The time after which a key is read again. A listener can be lost without a sign.
const ARMED_FOR: Duration = Duration::from_secs(2);
/// The pause after a failed read. A listener that connects ends it by an invalidation.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The tracking of one key. Each invalidation ends it, and a read begins it again.
#[derive(Debug, Default)]
pub(super) struct KeyWatch {
    state: State,
    throttle: Throttle,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unarmed,
    Reading(RequestId),
    Armed {
        until: Timestamp,
    },
    Failed {
        until: Timestamp,
    },
}

impl KeyWatch {
    pub(super) fn needs_read(&self, now: Timestamp) -> bool {
        match self.state {
            State::Unarmed => true,
            State::Reading(_) => false,
            State::Armed { until } | State::Failed { until } => now >= until,
        }
    }

    /// Returns whether a change would go unnoticed until the next attempt to read.
    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed { .. })
    }

    /// Makes an armed watch read again, because its owner needs the reply.
    pub(super) const fn disarm(&mut self) {
        if let State::Armed { .. } = self.state {
            self.state = State::Unarmed;
        }
    }

    pub(super) const fn on_sent(&mut self, id: RequestId) {
        self.state = State::Reading(id);
    }

    /// Takes the outcome of a request. Returns `false` if it is not the last read, or if the key has changed since.
    pub(super) fn on_read(
        &mut self,
        id: RequestId,
        error: Option<&BackendError>,
        now: Timestamp,
    ) -> bool {
        if self.state != State::Reading(id) {
            return false;
        }
        self.state = match error {
            None => State::Armed { until: now + ARMED_FOR },
            Some(error) if error.is_denied() => State::Failed { until: now + REFUSED_PAUSE },
            Some(_) => State::Failed { until: now + ERROR_PAUSE },
        };
        true
    }

    /// Takes an invalidation, and returns whether the owner may follow it at once.
    pub(super) fn on_invalidation(&mut self, now: Timestamp) -> bool {
        self.state = State::Unarmed;
        self.throttle.try_take(now)
    }
}
