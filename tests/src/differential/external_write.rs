//! Writes of other programs to the keys, as commands for the server and as calls for the store.

use std::time::Duration;

use proptest::{prelude::*, sample::select};
use tairlock::{Key, Token};
use tairlock_core::memory::Store;
use tairlock_core::{dialect::Command, time::Timestamp};

use super::{fence, op_generator::tokens, value};

/// A write of another program, or of an operator.
#[derive(Clone, Debug)]
pub enum ExternalWrite {
    /// Writes a string that never expires.
    Put(Key, Token),
    /// Writes a value of another type that never expires.
    PutOther(Key, ForeignType),
    /// Deletes the key.
    Delete(Key),
    /// Sets the time to live of the key.
    Expire(Key, Duration),
}

/// A type of value that is no lock.
#[derive(Clone, Copy, Debug)]
pub enum ForeignType {
    /// A hash.
    Hash,
    /// A list.
    List,
    /// A set.
    Set,
    /// A stream.
    Stream,
    /// A TairString, or a sorted set if the server has no TairStrings.
    TairString,
}

/// Any write to any of `keys`.
pub(super) fn external_write(keys: &[Key]) -> impl Strategy<Value = ExternalWrite> + use<> {
    let key = || select(keys.to_vec());
    let fence_key = || select(fence::fence_keys(keys));
    let other = [
        ForeignType::Hash,
        ForeignType::List,
        ForeignType::Set,
        ForeignType::Stream,
        ForeignType::TairString,
    ];
    let ends = [600_000, 1_049_000, 7_200_000].map(Duration::from_millis);
    prop_oneof![
        4 => (key(), select(texts())).prop_map(|(key, text)| ExternalWrite::Put(key, text)),
        2 => (key(), select(other.to_vec())).prop_map(|(key, other)| ExternalWrite::PutOther(key, other)),
        3 => key().prop_map(ExternalWrite::Delete),
        2 => (fence_key(), select(fence::fence_records())).prop_map(|(key, text)| ExternalWrite::Put(key, text)),
        1 => fence_key().prop_map(ExternalWrite::Delete),
        1 => fence_key().prop_map(|key| ExternalWrite::PutOther(key, ForeignType::Hash)),
        3 => (key(), select(ends.to_vec())).prop_map(|(key, end)| ExternalWrite::Expire(key, end)),
    ]
}

/// Texts that look like replies, texts that servers encode specially, and our tokens.
fn texts() -> Vec<Token> {
    let foreign: [&[u8]; 11] = [
        b"OK",
        b"",
        b"0",
        b"1",
        b"-1",
        b"42",
        b"nil",
        b"QUEUED",
        b"+OK\r\n",
        b"\xff\0\r\n",
        b"W@1/5F0C/",
    ];
    foreign.map(Token::from_bytes).into_iter().chain(tokens()).collect()
}

impl ExternalWrite {
    pub(super) const fn key(&self) -> &Key {
        match self {
            Self::Put(key, _) | Self::PutOther(key, _) => key,
            Self::Delete(key) | Self::Expire(key, _) => key,
        }
    }

    /// Applies the write to the store. With `is_value` this dialect reads a TairString as a versioned value.
    pub(super) fn play(&self, store: &mut Store, now: Timestamp, is_value: bool) {
        match self {
            Self::Put(key, text) => store.put(key.clone(), text.clone()),
            Self::PutOther(key, ForeignType::TairString) if is_value => {
                store.put_stored(key.clone(), value::foreign());
            }
            Self::PutOther(key, _) => store.put_foreign(key.clone()),
            Self::Delete(key) => {
                store.delete(key, now);
            }
            Self::Expire(key, end) => {
                store.expire(key, now + *end, now);
            }
        }
    }

    /// Returns the commands. The server replies to each, without an error.
    pub(super) fn commands(&self, has_tairstring: bool) -> Vec<Command> {
        match self {
            Self::Put(key, text) => vec![on("SET", key).arg(text.as_bytes())],
            Self::PutOther(key, other) => {
                vec![on("DEL", key), other.commands(key, has_tairstring)]
            }
            Self::Delete(key) => vec![on("DEL", key)],
            Self::Expire(key, end) => vec![expire(key, *end)],
        }
    }
}

impl ForeignType {
    fn commands(self, key: &Key, has_tairstring: bool) -> Command {
        match self {
            Self::Hash => on("HSET", key).arg("value").arg("1"),
            Self::List => on("RPUSH", key).arg("1"),
            Self::Set => on("SADD", key).arg("1"),
            Self::Stream => on("XADD", key).arg("*").arg("value").arg("1"),
            Self::TairString if has_tairstring => on("EXSET", key).arg("1"),
            Self::TairString => on("ZADD", key).arg("1").arg("1"),
        }
    }
}

/// `name key …`
pub(super) fn on(name: &'static str, key: &Key) -> Command {
    Command::new(name).arg(key.as_bytes())
}

/// Returns the command that moves the ends of the leases of a lock with permits, as if the time had passed.
pub(super) fn age_permits(key: &Key, by: Duration) -> Command {
    let script = "if redis.call('TYPE', KEYS[1]).ok ~= 'hash' then return 0 end
        if redis.call('HEXISTS', KEYS[1], 'state') == 0 then return 0 end
        local fields = redis.call('HGETALL', KEYS[1])
        local clock = redis.call('TIME')
        local now, is_held = clock[1] * 1000000 + clock[2], false
        for i = 1, #fields, 2 do
          local head, time = string.match(fields[i + 1], '^(.*) (%d+)$')
          redis.call('HSET', KEYS[1], fields[i], head .. ' ' .. string.format('%.0f', time - ARGV[1]))
          is_held = is_held or fields[i] ~= 'state' and time - ARGV[1] > now
        end
        if not is_held then redis.call('DEL', KEYS[1]) end
        return 1";
    let micros = u64::try_from(by.as_micros()).expect("a time to live");
    let command = Command::new("EVAL").arg(script).arg(1_u64);
    command.arg(key.as_bytes()).arg(micros)
}

/// Returns the command that sets the time to live of a key.
pub(super) fn expire(key: &Key, after: Duration) -> Command {
    let ms = u64::try_from(after.as_millis()).expect("a time to live");
    on("PEXPIRE", key).arg(ms)
}
