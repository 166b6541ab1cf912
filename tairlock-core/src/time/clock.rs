//! [`Clock`] with the feature `test-util`: the lease clock of the process, or one that a test moves.

use std::{
    fmt::Debug,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use event_listener::EventListener;

use super::{
    Sleep, Timestamp,
    machine::Machine,
    participant::{self, Participant},
    virtual_clock::VirtualClock,
};

/// The clock of a client, and of its leases. Defaults to the lease clock of the process ([`now`](super::now)).
#[derive(Clone, Debug, Default)]
pub struct Clock(Source);

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    System,
    Test(Arc<VirtualClock>, Option<Arc<Machine>>),
    Simulated(Arc<dyn SimulatedClock>),
}

/// The clock of one machine in a simulation. One thread polls all tasks there, so nothing waits for an [`Activity`].
pub trait SimulatedClock: Debug + Send + Sync {
    /// Returns the current time.
    fn now(&self) -> Timestamp;

    /// Returns the future that ends at `at`.
    fn sleep_until(&self, at: Timestamp) -> Sleep;

    /// Returns the next random bits.
    fn random(&self) -> u128;

    /// Returns the count of the locks that were granted on this machine.
    fn grants(&self) -> &super::Grants;
}

/// A call or a background task of a client. A clock that a test moves waits for it.
#[derive(Debug)]
pub struct Activity(Option<Participant>);

impl Clock {
    /// Returns the lease clock of the process.
    #[must_use]
    pub const fn system() -> Self {
        Self(Source::System)
    }

    /// Returns a clock that moves with `clock`.
    #[must_use]
    pub const fn of_test(clock: Arc<VirtualClock>) -> Self {
        Self(Source::Test(clock, None))
    }

    /// As [`Clock::of_test`], for a new machine called `name`, which the test can crash.
    #[must_use]
    pub fn of_machine(clock: Arc<VirtualClock>, name: &str) -> Self {
        Self(Source::Test(clock, Some(Machine::new(name))))
    }

    /// Returns the clock of a simulated machine.
    #[must_use]
    pub const fn simulated(clock: Arc<dyn SimulatedClock>) -> Self {
        Self(Source::Simulated(clock))
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        match &self.0 {
            Source::System => super::now(),
            Source::Test(clock, _) => clock.now(),
            Source::Simulated(clock) => clock.now(),
        }
    }

    /// Returns the count of the locks that were granted on this clock.
    #[must_use]
    pub fn grants(&self) -> &super::Grants {
        match &self.0 {
            Source::System => &super::grants::OF_PROCESS,
            Source::Test(clock, _) => &clock.grants,
            Source::Simulated(clock) => clock.grants(),
        }
    }

    /// Returns the wall clock's time in microseconds since 1970.
    #[must_use]
    pub fn unix_micros(&self) -> u64 {
        match &self.0 {
            Source::System => super::unix_micros(),
            Source::Test(clock, _) => clock.unix_micros(),
            Source::Simulated(clock) => clock.now().0 / 1_000,
        }
    }

    /// Returns whether a test moves the clock, and its run must replay.
    pub(crate) const fn is_virtual(&self) -> bool {
        !matches!(self.0, Source::System)
    }

    /// Returns random bits for a run that replays; `None` if the operating system provides them.
    #[must_use]
    pub fn random(&self) -> Option<u128> {
        match &self.0 {
            Source::System => None,
            Source::Test(clock, _) => Some(clock.random()),
            Source::Simulated(clock) => Some(clock.random()),
        }
    }

    /// Returns the future that ends at `at`, by the timers of `system` unless a test moves the clock.
    pub fn sleep_until<T: From<Sleep>>(
        &self,
        at: Timestamp,
        system: impl FnOnce(Timestamp) -> T,
    ) -> T {
        match &self.0 {
            Source::System => system(at),
            Source::Test(clock, _) => T::from(VirtualClock::sleep_until(clock, at)),
            Source::Simulated(clock) => T::from(clock.sleep_until(at)),
        }
    }

    /// As [`Clock::sleep_until`], for a task that waits for something else. A test need not move
    /// its clock for it.
    pub(crate) fn alarm_at(
        &self,
        at: Timestamp,
        system: fn(Timestamp) -> Option<Sleep>,
    ) -> Option<Sleep> {
        match self.of_test_kit() {
            Some(clock) => Some(VirtualClock::alarm_at(clock, at)),
            None => self.sleep_until(at, system),
        }
    }

    /// Blocks the thread until the notification, and not beyond `deadline`.
    pub fn wait(&self, notified: EventListener, deadline: Timestamp) {
        match self.of_test_kit() {
            Some(clock) => participant::wait(clock, self.machine(), notified, deadline),
            None => super::wait(notified, deadline),
        }
    }

    /// Lets the background tasks run that were woken, if a test moves the clock. Call it without any lock.
    pub(crate) fn run_background(&self) {
        if let Some(clock) = self.of_test_kit() {
            clock.wait_for_background();
        }
    }

    /// Begins a call, which runs until it waits.
    #[must_use]
    pub fn begin(&self) -> Activity {
        self.activity(false, Participant::run)
    }

    /// Begins a background task, which runs until it waits.
    #[must_use]
    pub fn begin_background(&self) -> Activity {
        self.activity(true, Participant::run)
    }

    /// Returns the activity of a task that runs only while it is polled.
    #[must_use]
    pub fn watch(&self) -> Activity {
        self.activity(false, |_| ())
    }

    /// Crashes the machine of this clock.
    pub(crate) fn crash(&self) {
        self.machine().inspect(|machine| machine.crash());
    }

    /// Returns whether a test has crashed the machine of this clock.
    pub(crate) fn has_crashed(&self) -> bool {
        self.machine().is_some_and(|machine| machine.has_crashed())
    }

    /// Calls `send`, unless the machine of this clock has crashed. A crash waits for it.
    pub(crate) fn unless_crashed<T>(&self, send: impl FnOnce() -> T) -> Option<T> {
        match self.machine() {
            Some(machine) => machine.unless_crashed(send),
            None => Some(send()),
        }
    }

    /// Stops the caller if a test has crashed its machine. Otherwise a crash wakes `task`.
    ///
    /// # Panics
    /// After the crash.
    pub fn stop_if_crashed(&self, task: Option<&Waker>) {
        self.machine().inspect(|machine| machine.stop_if_crashed(task));
    }

    const fn machine(&self) -> Option<&Arc<Machine>> {
        match &self.0 {
            Source::Test(_, machine) => machine.as_ref(),
            Source::System | Source::Simulated(_) => None,
        }
    }

    const fn of_test_kit(&self) -> Option<&Arc<VirtualClock>> {
        match &self.0 {
            Source::Test(clock, _) => Some(clock),
            Source::System | Source::Simulated(_) => None,
        }
    }

    fn activity(&self, is_background: bool, begin: impl FnOnce(&Participant)) -> Activity {
        Activity(self.of_test_kit().map(|clock| {
            let participant = Participant::new(Arc::clone(clock), self.machine(), is_background);
            begin(&participant);
            participant
        }))
    }
}

impl Activity {
    /// Polls the call or task by `poll`. It rests if that is pending, until it is woken.
    pub fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        match &self.0 {
            Some(participant) => participant.poll(cx, poll),
            None => poll(cx),
        }
    }

    /// Runs the call or task by `run`, on this thread. It rests during [`Clock::wait`].
    pub fn run<T>(&self, run: impl FnOnce() -> T) -> T {
        match &self.0 {
            Some(participant) => participant.run_blocking(run),
            None => run(),
        }
    }

    /// Marks that the call or task rests until it is polled again.
    pub fn rest(&self) {
        if let Some(participant) = &self.0 {
            participant.rest();
        }
    }
}
