//! [`Turns`]: the order in which one client's updates of several values, or under a guard, read and commit.
//!
//! Without turns, a crowd of transfers to one account would all read the same version, and all but one would meet a conflict. So an
//! update joins a FIFO line at each of its keys, and begins when it is the first in all of them. Every line has the order of arrival,
//! so no two updates wait for each other.
//!
//! A turn is only an optimisation: the server compares the versions in any case. So a turn may lapse, and its holder goes on
//! without it.

use std::{collections::BTreeSet, sync::Arc, task::Waker, time::Duration};

use foldhash::HashMap;

use super::update::queue::{CHECK, CHECKERS};
use crate::{Key, time::Timestamp};

/// The lines of one client. An update is identified by its number in the order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    next_id: u64,
    updates: HashMap<u64, Entry>,
    lines: HashMap<Key, Line>,
    /// The time at which each turn lapses.
    ends: BTreeSet<(Timestamp, u64)>,
    /// The callers to wake once the lock of the turns is released.
    pub(super) woken: Vec<Waker>,
}

#[derive(Debug)]
struct Entry {
    keys: Arc<[Key]>,
    state: State,
}

#[derive(Debug)]
enum State {
    Waiting(Waker),
    /// The update has the turn until this time.
    Holding(Timestamp),
}

/// The updates of one key. The line ends with the last of them.
#[derive(Debug, Default)]
struct Line {
    holders: usize,
    waiters: BTreeSet<u64>,
    usage: Usage,
}

/// What the updates in a line have done to its value so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    #[default]
    Unknown,
    /// They have left it unchanged, as transfers do with a table of fees. They cannot conflict there, so nobody waits.
    Compared,
    Written,
}

impl Line {
    fn admits(&self, id: u64) -> bool {
        self.usage == Usage::Compared || self.holders == 0 && self.waiters.first() == Some(&id)
    }
}

impl Turns {
    /// Returns the number of an update that arrives now. It keeps this place for all of its attempts.
    pub(crate) const fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Lets the updates of `keys` begin one at a time, for as long as their lines last. An update must then be enqueued.
    pub(crate) fn forbid_sharing(&mut self, keys: &[Key]) {
        for key in keys {
            self.lines.entry(key.clone()).or_default().usage = Usage::Written;
        }
    }

    /// Puts an update into the lines of its `keys`. It gives up the turn that it may have.
    pub(crate) fn enqueue(&mut self, id: u64, keys: &Arc<[Key]>, now: Timestamp) {
        self.remove(id);
        for key in keys.iter() {
            self.lines.entry(key.clone()).or_default().waiters.insert(id);
        }
        let state = State::Waiting(Waker::noop().clone());
        self.updates.insert(id, Entry { keys: Arc::clone(keys), state });
        self.offer(id, now);
        self.advance(keys, now);
    }

    /// Returns `Ok` if it is the update's turn. The update must then [extend](Self::extend) it.
    ///
    /// # Errors
    /// The time after which the update must ask again, so that overdue turns lapse. It is woken earlier if its turn comes.
    pub(crate) fn poll(
        &mut self,
        id: u64,
        keys: &Arc<[Key]>,
        now: Timestamp,
        waker: &Waker,
    ) -> Result<(), Duration> {
        while let Some(&(end, holder)) = self.ends.first()
            && end <= now
            && holder != id
        {
            self.leave(holder, now);
        }
        if !self.updates.contains_key(&id) {
            // It was not polled when its turn came, and takes its place again.
            self.enqueue(id, keys, now);
        }
        let Some(Entry { state: State::Waiting(stored), .. }) = self.updates.get_mut(&id) else {
            return Ok(());
        };
        stored.clone_from(waker);
        // Any waiter may be the only one that is polled. If all of them checked often, thousands would leave no time for work.
        let lengths = keys.iter().filter_map(|key| Some(self.lines.get(key)?.waiters.len()));
        let intervals = lengths.max().unwrap_or_default() / CHECKERS + 1;
        Err(CHECK * u32::try_from(intervals).unwrap_or(u32::MAX))
    }

    /// Lets the turn of an update lapse at `until`, unless it has lapsed.
    pub(crate) fn extend(&mut self, id: u64, until: Timestamp) {
        if let Some(Entry { state: State::Holding(end), .. }) = self.updates.get_mut(&id) {
            self.ends.remove(&(*end, id));
            self.ends.insert((until, id));
            *end = until;
        }
    }

    /// Records what an update does to the value of `key`.
    pub(crate) fn record(&mut self, key: &Key, usage: Usage, now: Timestamp) {
        let Some(line) = self.lines.get_mut(key).filter(|line| line.usage < usage) else { return };
        line.usage = usage;
        if usage == Usage::Compared {
            line.waiters.clone().into_iter().for_each(|id| self.offer(id, now));
        }
    }

    /// Takes an update out of its lines, and lets the next ones begin.
    pub(crate) fn leave(&mut self, id: u64, now: Timestamp) {
        if let Some(keys) = self.remove(id) {
            self.advance(&keys, now);
        }
    }

    /// Wakes all waiters, in their order.
    pub(super) fn wake_all(&mut self) {
        for id in self.updates.keys().collect::<BTreeSet<_>>() {
            if let State::Waiting(waker) = &self.updates[id].state {
                self.woken.push(waker.clone());
            }
        }
    }

    fn remove(&mut self, id: u64) -> Option<Arc<[Key]>> {
        let Entry { keys, state } = self.updates.remove(&id)?;
        let was_holder = matches!(state, State::Holding(end) if self.ends.remove(&(end, id)));
        for key in keys.iter() {
            if let Some(line) = self.lines.get_mut(key) {
                line.waiters.remove(&id);
                line.holders -= usize::from(was_holder);
            }
        }
        Some(keys)
    }

    /// Offers a turn to the first waiter at each of `keys`, and drops the lines that have ended.
    fn advance(&mut self, keys: &[Key], now: Timestamp) {
        for key in keys {
            match self.lines.get(key).map(|line| (line.waiters.first().copied(), line.holders)) {
                Some((Some(first), _)) => self.offer(first, now),
                Some((None, 0)) => _ = self.lines.remove(key),
                _ => {}
            }
        }
    }

    /// Gives a waiter the turn if all of its lines admit it. The turn lapses soon if the waiter is not polled.
    fn offer(&mut self, id: u64, now: Timestamp) {
        let Some(Entry { keys, state }) = self.updates.get_mut(&id) else { return };
        let State::Waiting(waker) = state else { return };
        if !keys.iter().all(|key| self.lines.get(key).is_some_and(|line| line.admits(id))) {
            return;
        }
        for key in keys.iter() {
            if let Some(line) = self.lines.get_mut(key) {
                line.waiters.remove(&id);
                line.holders += 1;
            }
        }
        self.woken.push(waker.clone());
        self.ends.insert((now + CHECK, id));
        *state = State::Holding(now + CHECK);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::random::SplitMix64;

    #[test]
    fn random_updates_leave_no_admitted_waiter_and_no_line() {
        const UPDATES: u64 = 15;
        let key = |bit: u64| Key::new(bit.to_string()).unwrap();
        for seed in 0..50 {
            let (mut turns, mut random) = (Turns::default(), SplitMix64(seed));
            let mut now = Timestamp::from_nanos(0);
            for _ in 0..200 {
                let id = random.next() % UPDATES + 1;
                let keys: Arc<[Key]> = (0..4).filter(|bit| (id >> bit) & 1 == 1).map(key).collect();
                now = now + Duration::from_millis(1);
                match random.next() % 7 {
                    0 => turns.enqueue(id, &keys, now),
                    1 => _ = turns.poll(id, &keys, now, Waker::noop()),
                    2 => turns.extend(id, now + CHECK),
                    3 => turns.record(&keys[0], Usage::Compared, now),
                    4 => turns.record(&keys[0], Usage::Written, now),
                    _ => turns.leave(id, now),
                }
                for (id, Entry { keys, state }) in &turns.updates {
                    let is_admitted = keys.iter().all(|key| turns.lines[key].admits(*id));
                    assert!(!is_admitted || matches!(state, State::Holding(_)), "seed {seed}");
                }
            }
            (1..=UPDATES).for_each(|id| turns.leave(id, now));
            assert!(turns.lines.is_empty() && turns.ends.is_empty(), "seed {seed}: {turns:?}");
        }
    }
}
