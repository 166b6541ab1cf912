//! [`Clock`] without the feature `test-util`: the lease clock of the process.

use std::task::{Context, Poll};

use event_listener::EventListener;

use super::{Sleep, Timestamp};

/// The clock of a client, and of its leases. Always the lease clock of the process ([`now`](super::now)).
#[derive(Clone, Debug, Default)]
pub struct Clock;

/// A call or a background task of a client.
#[derive(Debug)]
pub struct Activity;

const _: () = assert!(size_of::<Clock>() + size_of::<Activity>() == 0, "the seam costs nothing");

impl Clock {
    /// Returns the lease clock of the process.
    #[must_use]
    pub const fn system() -> Self {
        Self
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        super::now()
    }

    /// Returns the count of the locks that were granted on this clock.
    #[must_use]
    pub fn grants(&self) -> &super::Grants {
        &super::grants::OF_PROCESS
    }

    /// Returns the wall clock's time in microseconds since 1970.
    #[must_use]
    pub fn unix_micros(&self) -> u64 {
        super::unix_micros()
    }

    /// Returns whether a test moves the clock, and its run must replay.
    pub(crate) const fn is_virtual(&self) -> bool {
        false
    }

    /// Returns whether a test has crashed the machine of this clock.
    #[expect(clippy::unused_self, reason = "the clock of a test has the same method")]
    pub(crate) const fn has_crashed(&self) -> bool {
        false
    }

    /// Stops the caller if a test has crashed its machine.
    pub const fn stop_if_crashed(&self, _task: Option<&std::task::Waker>) {}

    /// Returns random bits for a run that replays; `None` if the operating system provides them.
    #[must_use]
    pub const fn random(&self) -> Option<u128> {
        None
    }

    /// Returns the future that ends at `at`, by the timers of `system`.
    pub fn sleep_until<T: From<Sleep>>(
        &self,
        at: Timestamp,
        system: impl FnOnce(Timestamp) -> T,
    ) -> T {
        system(at)
    }

    /// As [`Clock::sleep_until`], for a task that waits for something else. A test need not move
    /// its clock for it.
    pub(crate) fn alarm_at(
        &self,
        at: Timestamp,
        system: fn(Timestamp) -> Option<Sleep>,
    ) -> Option<Sleep> {
        self.sleep_until(at, system)
    }

    /// Blocks the thread until the notification, and not beyond `deadline`.
    pub fn wait(&self, notified: EventListener, deadline: Timestamp) {
        super::wait(notified, deadline);
    }

    /// Lets the background tasks run that were woken, if a test moves the clock. Call it without any lock.
    pub(crate) const fn run_background(&self) {}

    /// Begins a call, which runs until it waits.
    #[must_use]
    pub const fn begin(&self) -> Activity {
        Activity
    }

    /// Begins a background task, which runs until it waits.
    #[must_use]
    pub const fn begin_background(&self) -> Activity {
        Activity
    }

    /// Returns the activity of a task that runs only while it is polled.
    #[must_use]
    pub const fn watch(&self) -> Activity {
        Activity
    }
}

impl Activity {
    /// Polls the call or task by `poll`. It rests if that is pending, until it is woken.
    pub fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        poll(cx)
    }

    /// Runs the call or task by `run`, on this thread. It rests during [`Clock::wait`].
    pub fn run<T>(&self, run: impl FnOnce() -> T) -> T {
        run()
    }

    /// Marks that the call or task rests until it is polled again.
    pub const fn rest(&self) {}
}
