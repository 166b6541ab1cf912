//! [`VirtualClock`]: a clock that a test moves, and the calls and tasks that run on it.

use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock},
    task::{Context, Poll, Waker},
    time::Duration,
};

use event_listener::{Event, EventListener, Listener};

use super::{Grants, Sleep, Timestamp};
use crate::sync::lock_ignoring_poison;

/// The start of the clock. A lease may have begun before, so it is not zero.
const ORIGIN: Timestamp = Timestamp::from_nanos(3_600_000_000_000);

/// The wall clock's time at the start, in microseconds since 1970: 2026-01-01 in UTC. A fixed one makes runs equal.
const UNIX_ORIGIN: u64 = 1_767_225_600_000_000;

/// The beginning of the names of all background threads.
const BACKGROUND: &str = "tairlock-";

/// The real time after which a call that does nothing counts as stuck.
pub const STUCK_AFTER: Duration = Duration::from_secs(10);

/// The message of a call that waits in vain.
pub(super) const ABANDONED: &str = "a call waits for the clock of its `TestStore`, which the test has not moved for 10 s; \
    make the call in a task or thread of its own, and move the clock by `advance`";

/// A clock that stands still until a test moves it.
///
/// The clock knows the calls and tasks of its clients. A test can therefore wait until everything that was due has
/// happened, without a sleep.
pub struct VirtualClock {
    state: Mutex<State>,
    /// Notified when a call or task starts or rests, and when a timer is set.
    changed: Event,
    random: Box<dyn Fn() -> u128 + Send + Sync>,
    source: OnceLock<Source>,
    pub(super) grants: Grants,
}

/// Returns the time of the clock that this one follows; `None` on threads that do not have it.
type Source = Box<dyn Fn() -> Option<Timestamp> + Send + Sync>;

struct State {
    now: Timestamp,
    /// The number of times that the clock was moved.
    moves: u64,
    /// Whether the clock was given up, because nobody moves it.
    is_abandoned: bool,
    timers: BTreeMap<(Timestamp, u64), Timer>,
    /// The calls and tasks that run, or that were woken and have yet to run.
    running: BTreeMap<u64, Running>,
    next: u64,
}

struct Timer {
    waker: Waker,
    /// Whether it belongs to a call, and not to a background task.
    is_call: bool,
}

/// A call or task that runs, or that was woken.
pub(super) struct Running {
    pub(super) is_background: bool,
    /// The waker of the task that was woken, and has yet to poll the call.
    pub(super) woken: Option<Waker>,
}

impl VirtualClock {
    /// Creates a clock whose clients draw their tokens and seeds from `random`.
    #[must_use]
    pub fn new(random: impl Fn() -> u128 + Send + Sync + 'static) -> Arc<Self> {
        let (timers, running) = (BTreeMap::new(), BTreeMap::new());
        let state = State { now: ORIGIN, moves: 0, is_abandoned: false, timers, running, next: 0 };
        let state = Mutex::new(state);
        let (changed, random, source) = (Event::new(), Box::new(random), OnceLock::new());
        Arc::new(Self { state, changed, random, source, grants: Grants::default() })
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        let source = self.source.get().and_then(|source| source());
        self.with(|state| {
            state.now = state.now.max(source.unwrap_or_default());
            state.now
        })
    }

    /// Lets the clock follow another one, which `source` reads. The caller also calls [`VirtualClock::step`] when a timer is
    /// due there.
    pub fn follow(&self, source: impl Fn() -> Option<Timestamp> + Send + Sync + 'static) {
        _ = self.source.set(Box::new(source));
    }

    /// Returns whether the clock follows another one, so that a test cannot move it.
    #[must_use]
    pub fn is_following(&self) -> bool {
        self.source.get().is_some()
    }

    /// Returns the time since the clock's start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.now().since(ORIGIN)
    }

    /// Returns the wall clock's time in microseconds since 1970.
    #[must_use]
    pub fn unix_micros(&self) -> u64 {
        UNIX_ORIGIN + u64::try_from(self.elapsed().as_micros()).unwrap_or(u64::MAX / 2)
    }

    /// Returns the next random bits.
    #[must_use]
    pub fn random(&self) -> u128 {
        (self.random)()
    }

    /// Returns the future that ends at `at`.
    pub fn sleep_until(this: &Arc<Self>, at: Timestamp) -> Sleep {
        let id = this.next_id();
        Box::pin(VirtualSleep { clock: Arc::clone(this), at, id, is_alarm: false })
    }

    /// As [`VirtualClock::sleep_until`], for a task that waits for something else.
    pub fn alarm_at(this: &Arc<Self>, at: Timestamp) -> Sleep {
        let id = this.next_id();
        Box::pin(VirtualSleep { clock: Arc::clone(this), at, id, is_alarm: true })
    }

    /// Returns the time of the next timer.
    #[must_use]
    pub fn next_timer(&self) -> Option<Timestamp> {
        self.with(|state| state.timers.first_key_value().map(|(&(at, _), _)| at))
    }

    /// Moves the time to the next timer, or to `end` if that is earlier, and wakes what is due. Returns whether nothing is
    /// due up to `end` any more.
    pub fn step(&self, end: Timestamp) -> bool {
        let (due, is_last) = self.with(|state| {
            let next = state.timers.first_key_value().map(|(&(at, _), _)| at);
            let next = next.filter(|at| *at <= end);
            state.now = state.now.max(next.unwrap_or(end));
            state.moves += 1;
            let later = state.timers.split_off(&(state.now + Duration::from_nanos(1), 0));
            (std::mem::replace(&mut state.timers, later), next.is_none())
        });
        due.into_values().for_each(|timer| timer.waker.wake());
        is_last
    }

    /// Returns whether a call waits for the clock, and not only background tasks.
    #[must_use]
    pub fn has_waiting_call(&self) -> bool {
        self.with(|state| state.timers.values().any(|timer| timer.is_call))
    }

    /// Returns how often the clock was moved.
    #[must_use]
    pub fn moves(&self) -> u64 {
        self.with(|state| state.moves)
    }

    /// Ends the calls that wait for the clock with a panic, because nobody has moved it since `moves`.
    pub fn abandon(&self, moves: u64) {
        let waiting: Vec<Waker> = self.with(|state| {
            let calls = state.timers.values().filter(|timer| timer.is_call);
            let waiting: Vec<_> = calls.map(|timer| timer.waker.clone()).collect();
            state.is_abandoned = state.moves == moves && !waiting.is_empty();
            if state.is_abandoned { waiting } else { Vec::new() }
        });
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Returns whether a call or task runs, apart from calls that only `task` itself can poll.
    #[must_use]
    pub fn is_busy(&self, task: &Waker) -> bool {
        self.with(|state| state.running.values().any(|running| !running.waits_for(task)))
    }

    /// Returns whether `task` was woken for a call that it has yet to poll.
    #[must_use]
    pub fn has_unpolled(&self, task: &Waker) -> bool {
        self.with(|state| state.running.values().any(|running| running.waits_for(task)))
    }

    /// Returns whether a call or background task runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.with(|state| !state.running.is_empty())
    }

    /// Returns whether a background task runs.
    #[must_use]
    pub fn is_background_busy(&self) -> bool {
        self.with(|state| state.running.values().any(|running| running.is_background))
    }

    /// Blocks the thread until no background task runs. A background task itself does not wait.
    ///
    /// Clients call it whenever they have woken one. No two of their threads then run at the same time, so that a run
    /// replays.
    pub fn wait_for_background(&self) {
        if is_background_thread() {
            return;
        }
        loop {
            let changed = self.listen();
            if !self.is_background_busy() || changed.wait_timeout(STUCK_AFTER).is_none() {
                return;
            }
        }
    }

    /// Returns a listener for the next time that a call or task starts or rests, or that a timer is set.
    #[must_use]
    pub fn listen(&self) -> EventListener {
        self.changed.listen()
    }

    /// Returns a number that no other timer, call or task of the clock has.
    pub(super) fn next_id(&self) -> u64 {
        self.with(|state| {
            state.next += 1;
            state.next
        })
    }

    /// Records whether the call or task `id` runs. The caller drops the previous entry without any lock, and then calls
    /// [`VirtualClock::notify`].
    pub(super) fn set_running(&self, id: u64, running: Option<Running>) -> Option<Running> {
        self.with(|state| match running {
            Some(running) => state.running.insert(id, running),
            None => state.running.remove(&id),
        })
    }

    /// Notifies the listeners that a call or task started or rests.
    pub(super) fn notify(&self) {
        self.changed.notify(usize::MAX);
    }

    /// Calls `change` with the state. Wakers are the executor's code: `change` returns them, so that they are dropped
    /// without the lock.
    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut lock_ignoring_poison(&self.state))
    }
}

impl Running {
    fn waits_for(&self, task: &Waker) -> bool {
        self.woken.as_ref().is_some_and(|woken| woken.will_wake(task))
    }
}

impl Drop for VirtualClock {
    fn drop(&mut self) {
        self.changed.notify(usize::MAX);
    }
}

impl fmt::Debug for VirtualClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualClock").field("elapsed", &self.elapsed()).finish_non_exhaustive()
    }
}

/// Returns whether this is a thread of a client, and not one of the test.
pub(super) fn is_background_thread() -> bool {
    std::thread::current().name().is_some_and(|name| name.starts_with(BACKGROUND))
}

struct VirtualSleep {
    clock: Arc<VirtualClock>,
    at: Timestamp,
    id: u64,
    is_alarm: bool,
}

impl Future for VirtualSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let is_call = !self.is_alarm && !is_background_thread();
        let timer = Timer { waker: cx.waker().clone(), is_call };
        let (is_over, is_abandoned, _previous) = self.clock.with(|state| {
            let (is_over, is_abandoned) =
                (state.now >= self.at, state.is_abandoned && timer.is_call);
            let timer = (!is_over && self.at != Timestamp::NEVER)
                .then(|| state.timers.insert((self.at, self.id), timer));
            (is_over, is_abandoned, timer)
        });
        if is_over {
            return Poll::Ready(());
        }
        assert!(!is_abandoned, "{ABANDONED}");
        self.clock.notify();
        Poll::Pending
    }
}

impl Drop for VirtualSleep {
    fn drop(&mut self) {
        _ = self.clock.with(|state| state.timers.remove(&(self.at, self.id)));
    }
}

#[cfg(test)]
mod tests;
