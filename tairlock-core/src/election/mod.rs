//! Elections: a lock whose holder is a leader, with a payload in the token and the fence as the term's number.
//!
//! The token carries the payload, so both are stored in the same step and end together. The lock's key has no other form
//! than that of any lock.

mod candidacy;
mod leader;
mod term;

pub use candidacy::Candidacy;
pub use leader::{Leader, Leadership};
pub use term::Term;

use std::time::Duration;

use crate::{
    BackendError, ConfigError, Key, Label,
    key::slot::fence_key,
    lease::fence::decode_record,
    op::{KeyState, Op, Response},
    options::LockOptions,
    token::PAYLOAD,
};

/// The longest payload in bytes: a label without its beginning.
pub(crate) const MAX_PAYLOAD: usize = Label::MAX_LEN - PAYLOAD.len();

/// Returns the options of a campaign for the lock `key`: with a fence, and without an end of the wait.
#[must_use]
pub fn campaign(key: Key) -> LockOptions {
    // The TTL does not grow, so that a leader that crashes is replaced soon.
    LockOptions {
        wait: Duration::MAX,
        has_default_wait: false,
        fence: true,
        has_default_ttl: false,
        ..LockOptions::new(key)
    }
}

/// Returns the label of the tokens of a candidate with this payload.
///
/// # Errors
/// [`ConfigError::BadPayload`].
pub fn payload_label(payload: &str) -> Result<Label, ConfigError> {
    let label = Label::new(&format!("{PAYLOAD}{payload}")).ok().filter(|_| !payload.is_empty());
    label.ok_or(ConfigError::BadPayload { len: payload.len(), max: MAX_PAYLOAD })
}

/// The number of reads in a row that may show a lock and the fence of another holder.
const MAX_MISMATCHES: u32 = 3;

/// The content of an election's keys: the lock, and the record of its last fence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderState {
    /// The lock's key.
    pub lock: KeyState,
    /// The term's number; `None` if the record belongs to another holder.
    pub term: Option<u64>,
}

impl LeaderState {
    /// Returns the operation that reads the keys.
    #[must_use]
    pub fn request(key: &Key) -> Op {
        Op::InspectLeader(key.clone())
    }

    /// Returns the same read as plain commands, for a connection that tracks keys or that leads to the primary for certain.
    pub(crate) fn direct_request(key: &Key) -> Op {
        Op::InspectBatch { keys: vec![key.clone(), fence_key(key)], needs_ttl: true }
    }

    /// Returns the leader's state from the reply to [`LeaderState::request`]; `None` without a leader.
    ///
    /// # Errors
    /// The error of the server, for example if the key is no lock.
    pub fn from_reply(reply: Result<Response, BackendError>) -> Result<Option<Self>, BackendError> {
        let mut replies = Response::split_batch(reply, 2).into_iter();
        let lock = match replies.next().transpose()? {
            Some(Response::Holder(lock)) => lock,
            _ => return Ok(None),
        };
        let term = match replies.next() {
            Some(Ok(Response::Holder(record))) => term_of(&record, &lock),
            _ => None,
        };
        Ok(Some(Self { lock, term }))
    }

    /// Returns whether the state counts after `reads` reads in a row.
    ///
    /// Without a term, the leader may have changed between the two keys, or the holder is another program.
    #[must_use]
    pub(crate) const fn is_certain(&self, reads: u32) -> bool {
        self.term.is_some() || reads > MAX_MISMATCHES
    }
}

/// Returns the fence in `record`, if it was issued to the holder of `lock`.
fn term_of(record: &KeyState, lock: &KeyState) -> Option<u64> {
    let (digits, owner) = decode_record(record.token.as_bytes())?;
    let is_holder = owner == lock.token.as_bytes();
    str::from_utf8(digits).ok().filter(|_| is_holder)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Token, lease::fence::encode_record};

    fn state(token: Token) -> Result<Response, BackendError> {
        Ok(Response::Holder(KeyState { token, ttl: None }))
    }

    #[test]
    fn term_belongs_to_the_holder_that_has_the_fence() {
        let (new, old) = (Token::from_bytes("new"), Token::from_bytes("old"));
        for (owner, term) in [(&new, Some(7)), (&old, None)] {
            let batch = vec![state(new.clone()), state(encode_record(7, owner))];
            let leader = LeaderState::from_reply(Ok(Response::Batch(batch))).unwrap().unwrap();
            assert_eq!((leader.term, leader.lock.token), (term, new.clone()));
        }
        let vacant = vec![Ok(Response::KeyMissing), state(encode_record(7, &old))];
        assert_eq!(LeaderState::from_reply(Ok(Response::Batch(vacant))), Ok(None));
    }

    #[test]
    fn payload_fits_into_a_label() {
        assert!(payload_label("p").is_ok());
        let longest = "p".repeat(MAX_PAYLOAD);
        assert_eq!(payload_label(&longest).unwrap().text().unwrap().len(), Label::MAX_LEN);
        for payload in ["", "a\nb", &format!("{longest}p")] {
            let error = payload_label(payload).unwrap_err();
            let len = payload.len();
            assert_eq!(error, ConfigError::BadPayload { len, max: MAX_PAYLOAD });
        }
    }

    #[test]
    fn leader_without_a_term_is_read_again() {
        let lock = KeyState { token: Token::from_bytes("t"), ttl: None };
        let state = |term| LeaderState { lock: lock.clone(), term };
        assert!(state(Some(7)).is_certain(1));
        assert!(!state(None).is_certain(MAX_MISMATCHES));
        assert!(state(None).is_certain(MAX_MISMATCHES + 1));
    }

    #[test]
    fn campaign_has_a_fence_and_waits_without_end() {
        let options = campaign(Key::new("k").unwrap());
        assert_eq!((options.fence, options.wait), (true, Duration::MAX));
    }
}
