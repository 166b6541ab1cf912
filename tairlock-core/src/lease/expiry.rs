//! The timers of a holder's task: for the end of its lease, and for a limit on its work.

use std::{
    cell::Cell,
    fmt,
    task::{Context, Poll, ready},
    time::Duration,
};

use super::Lease;
use crate::time::{Activity, Clock, Sleep, Timestamp};

/// The time in which one wake-up can cause further polls, as `FuturesUnordered` does.
const ECHO: Duration = Duration::from_millis(20);

thread_local! {
    /// Whether one of these timers has ended in the present poll, and so explains its wake-up.
    static HAS_RUNG: Cell<bool> = const { Cell::new(false) };
}

/// The clock of a lease, and the timers for the tasks that wait for its end.
#[derive(Clone)]
pub struct Timers {
    /// The timers of the runtime that calls it; `None` outside of all runtimes.
    pub sleep_until: fn(Timestamp) -> Option<Sleep>,
    /// The clock of the client.
    pub clock: Clock,
}

impl Default for Timers {
    fn default() -> Self {
        Self { sleep_until: |_| None, clock: Clock::system() }
    }
}

impl Timers {
    /// Returns a future that ends at `at`; `None` outside of all runtimes.
    fn sleep_until(&self, at: Timestamp) -> Option<Sleep> {
        self.clock.sleep_until(at, self.sleep_until)
    }
}

impl fmt::Debug for Timers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Timers")
    }
}

/// A timer until the end of a lease, which renewals postpone.
///
/// With it, a task learns of the loss even if the thread that renews the lease is blocked.
#[derive(Default)]
pub(super) struct ExpiryTimer(Option<Sleep>);

impl ExpiryTimer {
    /// Is ready when `lease` has ended, or was renewed since the timer was set.
    pub(super) fn poll(&mut self, lease: &Lease, cx: &mut Context<'_>) -> Poll<()> {
        if self.0.is_none() {
            self.0 = lease.expires_at().and_then(|at| lease.0.timers.sleep_until(at));
        }
        let Some(sleep) = &mut self.0 else { return Poll::Pending };
        ready!(sleep.as_mut().poll(cx));
        HAS_RUNG.set(true);
        self.0 = None;
        Poll::Ready(())
    }
}

/// A time limit for the work under a lease, on the clock of that lease.
pub struct Alarm {
    timers: Timers,
    activity: Activity,
    limit: Duration,
    at: Timestamp,
    sleep: Option<Sleep>,
    /// The time from which each wake-up of the work restarts it.
    restarts_from: Timestamp,
}

impl Alarm {
    /// Returns the alarm that is due after `limit`.
    #[must_use]
    pub fn new(lease: &Lease, limit: Duration) -> Self {
        let timers = lease.0.timers.clone();
        let at = timers.clock.now() + limit;
        Self {
            activity: timers.clock.watch(),
            timers,
            limit,
            at,
            sleep: None,
            restarts_from: Timestamp::NEVER,
        }
    }

    /// Returns the alarm that is due when nothing has woken the work [`during`](Self::during) `limit`.
    pub(crate) fn of_idleness(lease: &Lease, limit: Duration) -> Self {
        Self { restarts_from: lease.clock().now(), ..Self::new(lease, limit) }
    }

    /// Runs one `poll` of the work, which learns whether the time is over.
    pub fn during<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(bool, &mut Context<'_>) -> T,
    ) -> T {
        HAS_RUNG.set(false);
        let polled = poll(self.poll(cx).is_ready(), cx);
        let now = self.timers.clock.now();
        // If our own timers counted, a hung body that also awaits `lost` would never end.
        if HAS_RUNG.get() {
            self.restarts_from = self.restarts_from.max(now + ECHO);
        } else if now >= self.restarts_from {
            self.restart();
            // Otherwise the old timer could ring together with the work's next wake-up, and hide it.
            self.sleep = None;
            _ = self.poll(cx);
        }
        polled
    }

    /// Lets the limit count from now on.
    pub fn restart(&mut self) {
        self.at = self.timers.clock.now() + self.limit;
    }

    /// Is ready when the time is over.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Timers { clock, sleep_until } = &self.timers;
        self.activity.poll(cx, |cx| {
            while clock.now() < self.at {
                if self.sleep.is_none() {
                    self.sleep = clock.alarm_at(self.at, *sleep_until);
                }
                let Some(sleep) = &mut self.sleep else { return Poll::Pending };
                ready!(sleep.as_mut().poll(cx));
                HAS_RUNG.set(true);
                self.sleep = None;
            }
            Poll::Ready(())
        })
    }
}

impl fmt::Debug for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Alarm").field("at", &self.at).finish_non_exhaustive()
    }
}
