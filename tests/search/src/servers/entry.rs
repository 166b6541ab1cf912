//! [`Entry`]: one key, with the commands that the dialects and their scripts use on it.

use std::collections::BTreeMap;

use super::resp::{
    Bytes, Resp,
    Resp::{Bulk, Int, List, Nil},
    number,
};

/// Returns whether a replica refuses the command `name`.
pub fn is_write(name: &str) -> bool {
    matches!(name, "SET" | "DEL" | "DELIFEQ" | "PEXPIRE" | "PEXPIREAT" | "PERSIST")
        || matches!(name, "HSET" | "HDEL" | "HINCRBY" | "ZADD" | "ZREM")
}

/// A string has one field without a name, a sorted set has its scores as values, and a missing key has no field.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entry {
    kind: &'static str,
    fields: BTreeMap<Bytes, Bytes>,
    /// In milliseconds since 1970, as are all times here.
    expiry: Option<i64>,
}

impl Entry {
    pub fn expire(&mut self, now: i64) {
        if self.fields.is_empty() || self.expiry.is_some_and(|it| it <= now) {
            *self = Self::default();
        }
    }

    pub const fn expires(&self) -> bool {
        self.expiry.is_some()
    }

    /// Executes the command `name`, whose `words` follow the key.
    pub fn execute(&mut self, name: &str, words: &[Bytes], now: i64) -> Resp {
        let exists = !self.fields.is_empty();
        let has = |option: &[u8]| words[1..].iter().any(|it| it == option);
        let kind = match name.as_bytes() {
            [b'H', ..] => "hash",
            [b'Z', ..] => "zset",
            b"GET" | b"SET" | b"DELIFEQ" => "string",
            _ => self.kind,
        };
        if exists && kind != self.kind && (name != "SET" || has(b"GET")) {
            return Resp::error("WRONGTYPE the key has another type");
        }
        let reply = match name {
            "GET" => self.get(b""),
            "SET" if has(b"IFEQ") => return Resp::error("ERR syntax error"),
            "SET" if exists && has(b"NX") => return if has(b"GET") { self.get(b"") } else { Nil },
            "SET" => {
                let reply = if has(b"GET") { self.get(b"") } else { Resp::ok() };
                let ttl = words.windows(2).find(|it| it[0] == b"PX");
                self.expiry = ttl.map(|it| now + number(&it[1]));
                self.fields = [(Vec::new(), words[0].clone())].into();
                reply
            }
            "DELIFEQ" if self.fields.get(&b""[..]) != words.first() => Int(0),
            "DEL" | "DELIFEQ" => {
                self.fields.clear();
                Int(exists.into())
            }
            "EXISTS" => Int(exists.into()),
            "TYPE" => Resp::Status(if exists { kind } else { "none" }.into()),
            "PTTL" => Int(if exists { self.expiry.map_or(-1, |it| it - now) } else { -2 }),
            "PERSIST" => Int(self.expiry.take().is_some().into()),
            "PEXPIRE" | "PEXPIREAT" => {
                self.expiry = Some(number(&words[0]) + if name == "PEXPIRE" { now } else { 0 });
                Int(exists.into())
            }
            _ => self.on_fields(name, words),
        };
        self.kind = kind;
        self.expire(now);
        reply
    }

    fn on_fields(&mut self, name: &str, words: &[Bytes]) -> Resp {
        let mut add = |field: &Bytes, value: &Bytes| {
            i64::from(self.fields.insert(field.clone(), value.clone()).is_none())
        };
        match name {
            "HSET" => Int(words.chunks(2).map(|it| add(&it[0], &it[1])).sum()),
            "HGET" => self.get(&words[0]),
            "HMGET" => List(words.iter().map(|it| self.get(it)).collect()),
            "HEXISTS" => Int(self.fields.contains_key(&words[0]).into()),
            "HLEN" | "ZCARD" => Int(self.fields.len() as i64),
            "HGETALL" => Resp::list(self.fields.iter().flat_map(<[_; 2]>::from)),
            "HDEL" | "ZREM" => {
                Int(words.iter().filter_map(|it| self.fields.remove(it)).count() as i64)
            }
            "HINCRBY" => {
                let sum = self.fields.get(&words[0]).map_or(0, |it| number(it)) + number(&words[1]);
                self.fields.insert(words[0].clone(), sum.to_string().into());
                Int(sum)
            }
            "ZADD" => {
                assert_eq!(words[0], b"NX", "the model has no other form of ZADD");
                let is_new = !self.fields.contains_key(&words[2]);
                self.fields.entry(words[2].clone()).or_insert_with(|| words[1].clone());
                Int(is_new.into())
            }
            "ZRANK" => {
                self.ranked().position(|it| *it.0 == words[0]).map_or(Nil, |it| Int(it as i64))
            }
            "ZRANGE" => {
                assert_eq!(words[0], b"0", "the model has no other form of ZRANGE");
                let first = self.ranked().take(number(&words[1]) as usize + 1);
                let columns = if words.len() > 2 { 2 } else { 1 };
                Resp::list(first.flat_map(|it| <[_; 2]>::from(it).into_iter().take(columns)))
            }
            _ => Resp::unknown_command(name),
        }
    }

    fn get(&self, field: &[u8]) -> Resp {
        self.fields.get(field).cloned().map_or(Nil, Bulk)
    }

    fn ranked(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let mut all: Vec<_> = self.fields.iter().collect();
        all.sort_by_cached_key(|(_, score)| number(score));
        all.into_iter()
    }
}
