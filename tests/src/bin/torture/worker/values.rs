//! Values: callers append unique ids to lists, read, replace and remove them, and write with fences.

use std::time::Duration;

use tairlock::{Error, Snapshot};
use tairlock_tests::driver::{LockOptions, Value, ValueOptions};

use super::{RESPONSE_TIMEOUT, caller::Caller};
use crate::history::{Action, Event, List, Outcome, now};

/// The time for an update, with all its retries.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(1);

/// The time for which a fenced write is repeated while too few replicas acknowledge it.
const FENCED_REPEATS: Duration = Duration::from_secs(5);

impl Caller<'_> {
    /// Uses a value that all callers share.
    pub(super) fn use_value(&mut self) {
        let key = self.random.pick(&["value:0", "value:1"]);
        let by_attribute = self.random.chance(500);
        let options =
            ValueOptions { timeout: UPDATE_TIMEOUT, by_attribute, ..ValueOptions::new(key) };
        let value = &*self.clients[0].value(&options);
        match self.random.below(20) {
            0..12 => self.update(key, value, false),
            12..14 => self.update(key, value, true),
            14..16 => _ = self.read(key, value),
            16 => self.write(key, Action::Create, b"", |id| value.create(id)),
            choice => {
                let read_at = now();
                let Some(Snapshot { value: base, version, .. }) = self.read(key, value) else {
                    return;
                };
                if choice == 17 {
                    self.write(key, Action::Remove { read_at }, &base, |_| value.remove(version));
                } else {
                    let action = Action::CompareAndSet { read_at };
                    self.write(key, action, &base, |id| value.compare_and_set(id, version));
                }
            }
        }
    }

    /// Appends the call's id to the list. A body that `fails` returns an error after that.
    fn update(&self, key: &str, value: &dyn Value, fails: bool) {
        // A slow server extends an update by the timeouts of two replies: those of its read and of its write.
        let limit = self.limit(UPDATE_TIMEOUT + RESPONSE_TIMEOUT);
        let call = self.journal.begin(Action::Update, key, limit);
        let mut seen = None;
        let updated = value.update_or(b"", &mut |list: &mut Vec<u8>| {
            seen = List::of(list);
            let base = list.len();
            list.extend(List::id(call));
            if fails {
                return Err(Error::NoDefaultClient);
            }
            self.journal.record(call, Event::proposes(&list[..base], list));
            Ok(())
        });
        let outcome = match updated {
            Err(Error::NoDefaultClient) => Outcome::Saw(seen),
            updated => Outcome::written(updated),
        };
        self.journal.record(call, Event::Returns(outcome));
    }

    fn read(&self, key: &str, value: &dyn Value) -> Option<Snapshot<Vec<u8>>> {
        let call = self.journal.begin(Action::Read, key, self.limit(UPDATE_TIMEOUT));
        let read = value.read();
        let outcome = match &read {
            Ok(read) => Outcome::Saw(read.as_ref().and_then(|read| List::of(&read.value))),
            Err(error) => Outcome::failed(error),
        };
        self.journal.record(call, Event::Returns(outcome));
        read.ok()?
    }

    /// Replaces `base` by a list of the call's id, or removes it.
    fn write<T>(
        &self,
        key: &str,
        action: Action,
        base: &[u8],
        send: impl FnOnce(&[u8]) -> Result<T, Error>,
    ) {
        let call = self.journal.begin(action, key, self.limit(UPDATE_TIMEOUT));
        let id = List::id(call);
        let new = if matches!(action, Action::Remove { .. }) { &[][..] } else { &id };
        self.journal.record(call, Event::proposes(base, new));
        self.journal.record(call, Event::Returns(Outcome::written(send(new))));
    }

    /// Writes to a store that rejects the fences of earlier holders.
    pub(super) fn fenced_write(&mut self) {
        let options = LockOptions::new("fenced:0").ttl(900).wait(500).fenced();
        let Some(held) = self.acquire(options) else { return };
        let fence = held.guard().fence().expect("a fence was asked for");
        // Late writers are what fences are for.
        let delay = if self.random.chance(50) { self.random.ms(0, 2_000) } else { Duration::ZERO };
        held.rely_for(delay);
        let limit = self.limit(if self.job.confirm { FENCED_REPEATS } else { Duration::ZERO });
        let call = self.journal.begin(Action::Write { fence }, "store:0", limit);
        let written = self.clients[0].fenced_set(b"store:0", b"value", fence);
        let outcome = match written {
            Ok(()) => Outcome::Done,
            Err(Error::StaleFence { .. }) => Outcome::Busy,
            Err(error) => Outcome::failed(&error),
        };
        self.journal.record(call, Event::Returns(outcome));
        self.end(held);
    }
}
