//! [`Replica`]: the copy of a primary's keys, and the writes on their way to it.

use std::{
    collections::{HashMap, VecDeque},
    ops::Range,
    time::Duration,
};

use tairlock_offline::world::now;

use super::{entry::Entry, resp::Bytes};
use crate::ms;

pub struct Replica {
    /// The time from a write to its acknowledgement.
    pub distance: Duration,
    /// Until then it is listed, but waits for its copy and acknowledges nothing.
    pub loads_until: Duration,
    /// The start of its process; `None` if that was long before the run.
    pub(super) started: Option<Duration>,
    pub(super) port: u32,
    pub(super) keys: HashMap<Bytes, Entry>,
    pub(super) offset: u64,
    paused: Range<Duration>,
    /// Each write has the time of its arrival.
    stream: VecDeque<(Duration, Bytes, Entry)>,
}

impl Replica {
    pub const NEAR: Duration = ms(1);

    pub(super) fn new(port: u32, keys: HashMap<Bytes, Entry>, offset: u64) -> Self {
        Self {
            distance: Self::NEAR,
            loads_until: Duration::ZERO,
            started: None,
            port,
            keys,
            offset,
            paused: Range::default(),
            stream: VecDeque::new(),
        }
    }

    pub(super) fn is_loading(&self) -> bool {
        now() < self.loads_until
    }

    /// Returns whether it has every write of `key`.
    #[cfg(test)]
    pub fn has(&self, key: &str) -> bool {
        self.stream.iter().all(|it| it.0 <= now() || it.1 != key.as_bytes())
    }

    pub fn pause(&mut self, time: Duration) {
        self.paused = now() - self.silence()..self.paused.end.max(now() + time);
    }

    /// Returns the time since its last sign of life.
    pub fn silence(&self) -> Duration {
        if self.paused.contains(&now()) { now() - self.paused.start } else { Duration::ZERO }
    }

    pub(super) fn send(&mut self, key: &[u8], entry: &Entry) {
        let last = self.stream.back().map_or(Duration::ZERO, |it| it.0);
        let arrival = last.max(now() + self.distance).max(self.paused.end);
        self.stream.push_back((arrival, key.to_vec(), entry.clone()));
    }

    /// Applies the writes that have arrived.
    pub(super) fn catch_up(&mut self) {
        let arrived = self.stream.partition_point(|it| it.0 <= now());
        self.keys.extend(self.stream.drain(..arrived).map(|(_, key, entry)| (key, entry)));
        self.offset += arrived as u64;
    }

    /// Returns the time at which it acknowledges `offset`.
    pub(super) fn acknowledges_at(&self, offset: u64) -> Duration {
        let behind = offset.checked_sub(self.offset + 1);
        behind.map_or(Duration::ZERO, |it| self.stream[it as usize].0).max(self.loads_until)
    }
}
