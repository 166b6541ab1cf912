//! Locks of every kind: callers acquire, hold and release them.

use std::{
    pin::pin,
    sync::Arc,
    task::{Context, Wake, Waker},
    thread,
    time::Duration,
};

use tairlock_tests::driver::{ElectionOptions, LockOptions, Part};

use super::{
    MAX_TTL,
    caller::{Caller, Reliance},
};
use crate::history::{Action, Event, Journal, Outcome, now, span};

/// A waker that panics, on whichever thread reports the end of a lease.
struct PanickingWaker(&'static Journal);

impl Wake for PanickingWaker {
    fn wake(self: Arc<Self>) {
        // A second panic would end the process, whoever catches the first.
        if !thread::panicking() {
            self.0.record(0, Event::fault("waker panics", ""));
            panic!("on purpose");
        }
    }
}

impl Caller<'_> {
    fn options(&mut self, key: &str) -> LockOptions {
        let options = LockOptions::new(key)
            .ttl(self.random.pick(&[500, 900, 1_500]))
            .wait(self.random.pick(&[0, 0, 50, 500, 2_000]));
        LockOptions { renew: self.random.chance(900), ..options }
    }

    fn use_lock(&mut self, options: LockOptions) {
        let Some(held) = self.acquire(options) else { return };
        // Mostly short. Sometimes for several renewals, and sometimes beyond the end of a lease without renewal.
        let duration =
            if self.random.chance(30) { self.random.ms(0, 2_500) } else { self.random.ms(0, 20) };
        let lease = held.guard().lease().clone();
        let mut lost = pin!(lease.lost());
        if self.random.chance(100) {
            let waker = Waker::from(Arc::new(PanickingWaker(self.journal)));
            _ = lost.as_mut().poll(&mut Context::from_waker(&waker));
        }
        held.rely_for(duration);
        if self.random.chance(50) {
            let call = self.journal.begin(Action::Extend, &held.key, self.limit(Duration::ZERO));
            let extended = held.guard().extend(MAX_TTL);
            let outcome = extended.map_or_else(|error| Outcome::failed(&error), |_| Outcome::Done);
            self.journal.record(call, Event::Returns(outcome));
            self.journal.record(held.call, Event::holds(held.guard().lease()));
        }
        if held.part == Part::Write && self.random.chance(200) {
            self.downgrade(held);
        } else {
            self.end(held);
        }
    }

    pub(super) fn lock(&mut self) {
        let key = self.random.pick(&["lock:0", "lock:1"]);
        let mut options = self.options(key);
        match self.random.below(20) {
            0 => options = options.min_hold(100),
            1 => options = options.ttl(500).max_hold(700),
            2 if !self.job.is_quorum => options = options.fenced(),
            _ => {}
        }
        self.use_lock(options);
    }

    /// A lock that no other caller uses, so that it is busy for a reason that is known.
    pub(super) fn own_lock(&mut self) {
        let key = format!("own:{}:{}", self.job.number, self.number);
        let options = self.options(&key);
        self.use_lock(options);
    }

    pub(super) fn read_or_write_lock(&mut self) {
        let part = if self.random.chance(700) { Part::Read } else { Part::Write };
        let options = self.options("rw:0").part(part);
        self.use_lock(options);
    }

    pub(super) fn permits(&mut self) {
        let count = self.random.pick(&[1, 1, 1, 2, 3]);
        let options = self.options("permits:0").part(Part::Permits { of: 3, count });
        self.use_lock(options);
    }

    pub(super) fn lead(&mut self) {
        let wait = self.random.ms(0, 1_500);
        let options = ElectionOptions { ttl: MAX_TTL, ..ElectionOptions::new("election:0") };
        let options = options.wait(wait);
        let is_confirmed = self.job.confirm;
        let action = Action::Acquire { units: 1, of: 1, ttl: span(MAX_TTL), is_confirmed };
        let call = self.journal.begin(action, "election:0", self.limit(wait));
        let term = self.clients[0].campaign(&options);
        self.granted(call, term.as_ref().map(|term| term.term().lease()));
        if let Ok(term) = term {
            let duration = self.random.ms(0, 200);
            let lease =
                Reliance { journal: self.journal, call, lease: term.term().lease().clone() };
            lease.last_for(duration);
            drop(lease);
            _ = term.resign();
        }
    }

    /// Both plain locks together, or none.
    pub(super) fn several_locks(&mut self) {
        let keys = ["lock:0", "lock:1"];
        let options = self.options("");
        let action = Action::Acquire {
            units: 1,
            of: 1,
            ttl: span(options.ttl),
            is_confirmed: self.job.confirm,
        };
        let limit = self.limit(options.wait);
        let calls = keys.map(|key| self.journal.begin(action, key, limit));
        let locks = keys.map(|key| LockOptions { key: key.into(), ..options.clone() });
        match self.clients[0].acquire_all(&locks) {
            Ok(guards) => {
                let leases = || calls.iter().zip(guards.leases().iter());
                leases().for_each(|(call, lease)| self.granted(*call, Ok(lease)));
                leases().for_each(|(call, lease)| self.journal.record(*call, Event::ends(lease)));
                _ = guards.release();
            }
            Err(error) => calls.iter().for_each(|call| self.granted(*call, Err(&error))),
        }
    }

    /// Hundreds of guards that are dropped at once.
    pub(super) fn many_guards(&mut self) {
        let healed = self.job.healed();
        let guards: Vec<_> = (0..300)
            // On a busy machine, the remaining confirmed acquires would take longer than a process has for its end.
            .take_while(|_| !healed.exists())
            .map_while(|number| {
                let key = format!("many:{}:{}:{number}", self.job.number, self.number);
                self.acquire(LockOptions::new(key).ttl(1_500))
            })
            .collect();
        self.journal.record(0, Event::fault("guards dropped together", guards.len().to_string()));
    }

    /// A future that is polled once, kept, and dropped.
    pub(super) fn unpolled_acquire(&mut self) {
        let key = self.random.pick(&["lock:0", "lock:1"]);
        let options = self.options(key).wait(5_000);
        let future = self.clients[0].poll_acquire_once(&options, Waker::noop());
        if future.is_some() {
            self.journal.record(0, Event::fault("future kept unpolled", key));
            thread::park_timeout(self.random.ms(0, 500));
        }
    }

    pub(super) fn blocked_executor(&mut self) {
        let (since, duration) = (now(), self.random.ms(50, 1_500));
        self.driver.block_executor(duration);
        self.journal.record(0, Event::fault("executor blocked", format!("{duration:?}")));
        thread::park_timeout(duration);
        self.journal.record(0, Event::Stalled { since });
    }
}
