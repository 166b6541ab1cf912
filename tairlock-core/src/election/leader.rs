//! [`Leader`]: the leader of an election as its lock shows it, and [`Leadership`], which observers receive.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::LeaderState;
use crate::{
    BackendError, Error, Holder, Key, Operation,
    op::{KeyState, Response},
};

/// The leader of an election, as the server showed it.
#[derive(Clone, Debug)]
pub struct Leader {
    holder: Holder,
    term: Option<u64>,
}

impl Leader {
    /// Returns the leader of the election `key`; `is_own` is whether the observing client leads.
    ///
    /// # Errors
    /// [`Error::Backend`].
    #[doc(hidden)]
    pub fn new(key: Key, state: LeaderState, is_own: bool) -> Result<Option<Self>, Error> {
        let LeaderState { lock: KeyState { token, ttl }, term } = state;
        let reply = Ok(Response::Holder(KeyState { token, ttl }));
        let holder = Holder::from_reply(key, Operation::Inspect, reply, |_| is_own)?;
        Ok(holder.map(|holder| Self { holder, term }))
    }

    /// Returns the payload that the leader set before its campaign, for example its address.
    #[must_use]
    pub fn payload(&self) -> Option<&str> {
        self.holder.payload()
    }

    /// Returns the label of the leader's client, `host:pid` by default; `None` if the leader has a payload instead, or if
    /// labels are off.
    #[must_use]
    pub fn label(&self) -> Option<&str> {
        self.holder.label().filter(|_| self.payload().is_none())
    }

    /// Returns the term's number. `None` if the key's holder did not get it by an election, for example another program.
    #[must_use]
    pub const fn term(&self) -> Option<u64> {
        self.term
    }

    /// Returns when the term began, by the server's clock; `None` without a [`term`](Self::term).
    #[must_use]
    pub fn since(&self) -> Option<SystemTime> {
        // A fence is the server's time in microseconds.
        UNIX_EPOCH.checked_add(Duration::from_micros(self.term?))
    }

    /// Returns the time until the leader's lock expires without a renewal; `None` if it never expires.
    #[must_use]
    pub const fn remaining(&self) -> Option<Duration> {
        self.holder.remaining()
    }

    /// Returns whether the observing client leads.
    #[must_use]
    pub const fn is_own(&self) -> bool {
        self.holder.is_own()
    }
}

/// The result of an election at one moment, as its observers receive it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Leadership {
    /// A candidate leads.
    Leader(Leader),
    /// No candidate leads.
    Vacant,
    /// The server cannot be read, with the error. The last leader may lead on, or another one.
    Unknown(Error),
}

impl Leadership {
    /// Returns the leader, if there is one and it is known.
    #[must_use]
    pub const fn leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            Self::Vacant | Self::Unknown(_) => None,
        }
    }

    /// Returns the result of the election `key`; `is_own` is whether the observing client leads.
    #[doc(hidden)]
    #[must_use]
    pub fn new(
        key: &Key,
        state: Result<Option<LeaderState>, BackendError>,
        is_own: impl FnOnce(&LeaderState) -> bool,
    ) -> Self {
        let leader = match state {
            Ok(None) => return Self::Vacant,
            Ok(Some(state)) => {
                let is_own = is_own(&state);
                Leader::new(key.clone(), state, is_own)
            }
            Err(error) => {
                let (key, operation) = (Some(key.clone()), Operation::Inspect);
                Err(Error::Backend { key, operation, error })
            }
        };
        match leader {
            Ok(Some(leader)) => Self::Leader(leader),
            Ok(None) => Self::Vacant,
            Err(error) => Self::Unknown(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Label, Token, election::payload_label};

    const TTL: Option<Duration> = Some(Duration::from_secs(3));

    fn observe(label: &Label, term: Option<u64>, is_own: bool) -> Leader {
        let state =
            LeaderState { lock: KeyState { token: Token::generate(label), ttl: TTL }, term };
        let leadership = Leadership::new(&Key::new("k").unwrap(), Ok(Some(state)), |_| is_own);
        leadership.leader().unwrap().clone()
    }

    #[test]
    fn elected_leader_shows_its_payload_and_term() {
        let leader = observe(&payload_label("10.0.0.1:80").unwrap(), Some(7_000_000), true);
        assert_eq!((leader.payload(), leader.label()), (Some("10.0.0.1:80"), None));
        assert_eq!((leader.term(), leader.remaining()), (Some(7_000_000), TTL));
        assert_eq!(leader.since(), Some(UNIX_EPOCH + Duration::from_secs(7)));
        assert!(leader.is_own());
    }

    #[test]
    fn plain_holder_shows_its_label_and_no_term() {
        let leader = observe(&Label::new("host:1").unwrap(), None, false);
        assert_eq!((leader.payload(), leader.label()), (None, Some("host:1")));
        assert_eq!((leader.term(), leader.since(), leader.is_own()), (None, None, false));
    }
}
