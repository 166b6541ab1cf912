//! Values: callers raise numbers, and write with fences.

use std::time::Duration;

use tairlock::Error;
use tairlock_tests::driver::{LockOptions, ValueOptions};

use super::caller::Caller;
use crate::history::{Action, Event, Outcome, now};

/// The time for an update, with all its retries.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(1);

impl Caller<'_> {
    /// Raises a number that all callers share to the time. A count would come back after a loss of data, and hide an old copy.
    pub(super) fn update(&mut self) {
        let key = self.random.pick(&["value:0", "value:1"]);
        let options = ValueOptions { timeout: UPDATE_TIMEOUT, ..ValueOptions::new(key) };
        let value = self.clients[0].value(&options);
        let call = self.journal.begin(Action::Update, key, self.limit(UPDATE_TIMEOUT));
        let (mut read, mut written) = (0, 0);
        let updated = value.update_or(b"0", &mut |number: &mut Vec<u8>| {
            let text = std::str::from_utf8(number).expect("digits");
            read = text.parse().expect("a number");
            written = now().max(read + 1);
            *number = written.to_string().into_bytes();
            Ok(())
        });
        let outcome = match updated {
            Ok(()) => Outcome::Updated { read, written },
            Err(error) => Outcome::failed(&error),
        };
        self.journal.record(call, Event::Returns(outcome));
    }

    /// Writes to a store that rejects the fences of earlier holders.
    pub(super) fn fenced_write(&mut self) {
        let options = LockOptions::new("fenced:0").ttl(900).wait(500).fenced();
        let Some(held) = self.acquire(options) else { return };
        let fence = held.guard().fence().expect("a fence was asked for");
        // Late writers are what fences are for.
        let delay = if self.random.chance(50) { self.random.ms(0, 2_000) } else { Duration::ZERO };
        held.rely_for(delay);
        let limit = self.limit(Duration::ZERO);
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
