//! [`Participant`]: a call or task of a client, for which a clock that a test moves waits.

use std::{
    cell::RefCell,
    fmt,
    future::Future,
    mem::DropGuard,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Wake, Waker},
};

use event_listener::{Event, EventListener, Listener};

use super::{
    Timestamp,
    machine::Machine,
    virtual_clock::{ABANDONED, Running, STUCK_AFTER, VirtualClock},
};
use crate::sync::lock_ignoring_poison;

thread_local! {
    /// The calls that run on this thread, from the outermost to the innermost.
    static BLOCKING_CALLS: RefCell<Vec<Arc<Shared>>> = const { RefCell::new(Vec::new()) };
}

/// Blocks the thread until the notification, and not beyond `deadline` on `clock`. The calls that run on the thread rest
/// meanwhile.
pub(super) fn wait(
    clock: &Arc<VirtualClock>,
    machine: Option<&Arc<Machine>>,
    notified: EventListener,
    deadline: Timestamp,
) {
    let calls = BLOCKING_CALLS.with_borrow(Clone::clone);
    let is_background = calls.iter().any(|call| call.is_background);
    let waiting = Participant::new(Arc::clone(clock), machine, is_background);
    // At every moment, either the calls run or the wait does.
    waiting.run();
    calls.iter().for_each(|call| drop(call.set_resting()));
    waiting.wait(notified, deadline);
    calls.iter().for_each(|call| drop(call.set_running(None)));
}

/// A call or task of a client of the clock. Dropped, it runs no more.
#[derive(Debug)]
pub(super) struct Participant(Arc<Shared>, Option<Arc<Machine>>);

struct Shared {
    clock: Arc<VirtualClock>,
    id: u64,
    is_background: bool,
    /// Locked before the clock's state, never after it.
    task: Mutex<Task>,
}

/// The task that polls the call.
#[derive(Default)]
struct Task {
    waker: Option<Waker>,
    is_polling: bool,
    /// Whether it was woken since its last poll began.
    is_woken: bool,
    has_ended: bool,
}

impl Participant {
    /// Creates a call or task that rests.
    pub(super) fn new(
        clock: Arc<VirtualClock>,
        machine: Option<&Arc<Machine>>,
        is_background: bool,
    ) -> Self {
        let id = clock.next_id();
        Self(
            Arc::new(Shared { clock, id, is_background, task: Mutex::default() }),
            machine.cloned(),
        )
    }

    /// Marks that it runs.
    pub(super) fn run(&self) {
        drop(self.0.set_running(None));
        self.0.clock.notify();
    }

    /// Marks that it rests until it is woken or polled.
    pub(super) fn rest(&self) {
        drop(self.0.set_resting());
        self.0.clock.notify();
    }

    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.stop_if_crashed(None);
        self.run();
        let waker = cx.waker().clone();
        let previous = {
            let mut task = lock_ignoring_poison(&self.0.task);
            (task.is_polling, task.is_woken) = (true, false);
            task.waker.replace(waker)
        };
        drop(previous);
        let polled = poll(&mut Context::from_waker(&Waker::from(Arc::clone(&self.0))));
        let previous = {
            let mut task = lock_ignoring_poison(&self.0.task);
            task.is_polling = false;
            match (&polled, task.is_woken) {
                (Poll::Ready(_), _) => None,
                (Poll::Pending, true) => self.0.set_running(task.waker.clone()),
                (Poll::Pending, false) => self.0.set_resting(),
            }
        };
        drop(previous);
        self.0.clock.notify();
        if polled.is_pending() {
            self.stop_if_crashed(Some(cx.waker()));
        }
        polled
    }

    fn stop_if_crashed(&self, task: Option<&Waker>) {
        let Some(machine) = &self.1 else { return };
        // A lease outlives the call that has watched it, and the clock must not wait for its poll.
        if machine.has_crashed() {
            self.rest();
        }
        machine.stop_if_crashed(task);
    }

    /// Runs it on this thread. It rests during [`VirtualClock::wait`].
    pub(super) fn run_blocking<T>(&self, run: impl FnOnce() -> T) -> T {
        BLOCKING_CALLS.with_borrow_mut(|calls| calls.push(Arc::clone(&self.0)));
        let _entered = DropGuard::new((), |()| _ = BLOCKING_CALLS.with_borrow_mut(Vec::pop));
        run()
    }

    fn wait(&self, mut notified: EventListener, deadline: Timestamp) {
        let thread = Arc::new(BlockedThread(Event::new()));
        let waker = Waker::from(Arc::clone(&thread));
        let mut sleep = VirtualClock::sleep_until(&self.0.clock, deadline);
        loop {
            let woken = thread.0.listen();
            let polled = self.poll(&mut Context::from_waker(&waker), |cx| {
                match Pin::new(&mut notified).poll(cx) {
                    Poll::Ready(()) => Poll::Ready(()),
                    Poll::Pending => sleep.as_mut().poll(cx),
                }
            });
            if polled.is_ready() {
                return;
            }
            let moves = self.0.clock.moves();
            let is_woken = woken.wait_timeout(STUCK_AFTER).is_some();
            assert!(
                is_woken || self.0.is_background || self.0.clock.moves() != moves,
                "{ABANDONED}"
            );
        }
    }
}

/// Both functions return the previous entry, so that its waker is dropped without any lock.
impl Shared {
    fn set_running(&self, woken: Option<Waker>) -> Option<Running> {
        let running = Running { is_background: self.is_background, woken };
        self.clock.set_running(self.id, Some(running))
    }

    fn set_resting(&self) -> Option<Running> {
        self.clock.set_running(self.id, None)
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let (waker, previous) = {
            let mut task = lock_ignoring_poison(&self.task);
            task.is_woken = true;
            let is_resting = !task.is_polling && !task.has_ended;
            let previous = is_resting.then(|| self.set_running(task.waker.clone()));
            (task.waker.clone(), previous)
        };
        drop(previous);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Participant").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Drop for Participant {
    fn drop(&mut self) {
        let waker = {
            let mut task = lock_ignoring_poison(&self.0.task);
            task.has_ended = true;
            task.waker.take()
        };
        drop(waker);
        self.rest();
    }
}

/// A thread that is blocked until it is woken.
struct BlockedThread(Event);

impl Wake for BlockedThread {
    fn wake(self: Arc<Self>) {
        self.0.notify(usize::MAX);
    }
}
