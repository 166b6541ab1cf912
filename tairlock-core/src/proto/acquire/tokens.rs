//! [`Tokens`]: the token that an acquisition uses, and those that it may have left on the server.

use crate::{Token, time::Timestamp};

/// The tokens of one acquisition.
///
/// A token is never used again while a release for it may still arrive. Otherwise: the release is
/// late, the next attempt is granted, the release arrives and deletes the key, and another client
/// gets the lock beside this one.
#[derive(Debug)]
pub(super) struct Tokens {
    first: Token,
    current: Token,
    replaced: usize,
    abandoned: Vec<Token>,
    /// The send time of the first request with the current token whose effect is unknown.
    ambiguous_since: Option<Timestamp>,
    /// Whether the server has said that the current token is in its queue or holds the lock.
    is_stored: bool,
    /// Whether the current token may have been in the queue. Then "the key holds my token" may mean an offer, which ends after
    /// 250 ms, so the token is never sent with a command that answers only that.
    was_queued: bool,
    /// The time until which an abandoned token may be what keeps the lock busy.
    own_key_until: Timestamp,
    /// The number of abandoned tokens, from the first one on, whose releases were acknowledged after a later reply.
    swept: usize,
}

impl Tokens {
    pub(super) fn new(token: Token) -> Self {
        Self {
            first: token.clone(),
            current: token,
            replaced: 0,
            abandoned: Vec::new(),
            ambiguous_since: None,
            is_stored: false,
            was_queued: false,
            own_key_until: Timestamp::default(),
            swept: 0,
        }
    }

    pub(super) const fn current(&self) -> &Token {
        &self.current
    }

    pub(super) const fn ambiguous_since(&self) -> Option<Timestamp> {
        self.ambiguous_since
    }

    pub(super) const fn was_queued(&self) -> bool {
        self.was_queued
    }

    /// Returns whether the server may have the current token.
    pub(super) const fn may_remain(&self) -> bool {
        self.is_stored || self.ambiguous_since.is_some()
    }

    /// Returns whether a request that was sent at `sent` may have met a key of this acquisition.
    pub(super) fn may_have_blocked(&self, sent: Timestamp) -> bool {
        sent < self.own_key_until
    }

    /// Records that the server has the token. `is_enter` is whether the request was *enter*.
    pub(super) const fn record_stored(&mut self, is_enter: bool) {
        self.is_stored = true;
        self.was_queued |= is_enter;
    }

    /// Records that a request which was sent at `sent` may have stored the token, or may still do so.
    pub(super) fn record_ambiguous(&mut self, is_enter: bool, sent: Timestamp) {
        self.ambiguous_since.get_or_insert(sent);
        self.was_queued |= is_enter;
    }

    /// Records that the server has removed the token. An earlier request may still store it.
    pub(super) const fn record_removed(&mut self) {
        self.is_stored = false;
    }

    /// Records that the token belongs to a lease. A late request finds it stored, and shortens nothing.
    pub(super) const fn record_grant(&mut self) {
        (self.is_stored, self.ambiguous_since) = (false, None);
    }

    /// Goes on with another token. The current one is released in the end if the server may have it.
    pub(super) fn replace(&mut self) {
        if self.may_remain() {
            self.abandoned.push(self.current.clone());
        }
        self.replaced += 1;
        self.current = self.first.derive(self.replaced);
        (self.ambiguous_since, self.is_stored, self.was_queued) = (None, false, false);
    }

    /// Replaces a token that may keep the lock busy.
    ///
    /// Its TTL cannot be counted from now. Otherwise: a frozen server stores the token more than
    /// a TTL later, and the caller takes its own key for another holder's.
    pub(super) fn replace_blocking(&mut self) {
        self.own_key_until = Timestamp::NEVER;
        self.replace();
    }

    /// Records that the lock is busy. If an abandoned token is the reason, its key is stored
    /// already, and expires by `key_ends`.
    pub(super) fn record_busy(&mut self, key_ends: Timestamp) {
        self.own_key_until = self.own_key_until.min(key_ends);
    }

    /// Returns the abandoned tokens that may keep the lock busy.
    pub(super) fn unswept(&self) -> &[Token] {
        &self.abandoned[self.swept..]
    }

    /// Records that the server has released those tokens, so that a busy lock has another holder.
    pub(super) fn record_swept(&mut self) {
        (self.swept, self.own_key_until) = (self.abandoned.len(), Timestamp::default());
    }

    /// Adds the token of another caller's lease, which must be released.
    pub(super) fn abandon(&mut self, token: Token) {
        self.abandoned.push(token);
    }

    pub(super) fn abandoned(&self) -> &[Token] {
        &self.abandoned
    }
}
