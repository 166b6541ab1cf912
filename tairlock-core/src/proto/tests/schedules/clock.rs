//! A logical clock for shuttle's threads, which jumps to the next deadline when all of them wait.
//!
//! A lost wake-up therefore costs time, which a test can assert. The mutex is that of the standard library: an event wakes its
//! listeners under its own lock, where shuttle must not switch threads.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use event_listener::{Event, EventListener};
use shuttle::{future::block_on, thread};

use super::at;
use crate::time::Timestamp;

pub(super) struct LogicalClock(Mutex<Timeline>);

struct Timeline {
    now: Timestamp,
    /// The number of threads that have not ended.
    threads: usize,
    sleepers: Vec<Arc<Sleeper>>,
}

struct Sleeper {
    until: Timestamp,
    is_woken: AtomicBool,
    waker: Waker,
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.waker.wake_by_ref();
    }
}

impl Timeline {
    /// Jumps to the next deadline if all threads wait, and wakes those that are due. Without one, shuttle reports a deadlock.
    fn settle(&mut self) {
        self.sleepers.retain(|sleeper| !sleeper.is_woken.load(Ordering::SeqCst));
        let next = self.sleepers.iter().map(|sleeper| sleeper.until).min();
        if let Some(next) = next.filter(|next| *next != Timestamp::NEVER)
            && self.sleepers.len() == self.threads
        {
            self.now = self.now.max(next);
        }
        let now = self.now;
        self.sleepers.extract_if(.., |sleeper| sleeper.until <= now).for_each(Wake::wake);
    }
}

impl LogicalClock {
    /// Creates the clock of the calling thread, at `at(0)`.
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Timeline { now: at(0), threads: 1, sleepers: Vec::new() })))
    }

    fn change(&self, change: impl FnOnce(&mut Timeline)) {
        let mut timeline = self.0.lock().unwrap();
        change(&mut timeline);
        timeline.settle();
    }

    pub(super) fn now(&self) -> Timestamp {
        self.0.lock().unwrap().now
    }

    /// Moves the time although other threads have work to do, as if the system had not run them.
    pub(super) fn skip(&self, time: Duration) {
        self.change(|timeline| timeline.now = timeline.now + time);
    }

    /// Starts a thread, and returns a listener for its end.
    pub(super) fn spawn(self: &Arc<Self>, run: impl FnOnce() + Send + 'static) -> EventListener {
        self.change(|timeline| timeline.threads += 1);
        let (clock, ended) = (Arc::clone(self), Event::new());
        let listener = ended.listen();
        thread::spawn(move || {
            run();
            ended.notify(1);
            clock.change(|timeline| timeline.threads -= 1);
        });
        listener
    }

    /// Waits for the notification, and not beyond `until`.
    pub(super) fn wait(&self, mut notified: EventListener, until: Timestamp) {
        // A notification may come between the caller's last step and its wait.
        thread::sleep(Duration::ZERO);
        let mut last: Option<Arc<Sleeper>> = None;
        block_on(poll_fn(|cx| {
            let (is_woken, waker) = (AtomicBool::new(false), cx.waker().clone());
            let sleeper = Arc::new(Sleeper { until, is_woken, waker });
            if let Some(last) = last.replace(Arc::clone(&sleeper)) {
                last.is_woken.store(true, Ordering::SeqCst);
            }
            let waker = Waker::from(Arc::clone(&sleeper));
            let polled = Pin::new(&mut notified).poll(&mut Context::from_waker(&waker));
            if polled.is_ready() || self.now() >= until {
                return Poll::Ready(());
            }
            self.change(|timeline| timeline.sleepers.push(sleeper));
            Poll::Pending
        }));
    }

    pub(super) fn sleep(&self, time: Duration) {
        self.wait(Event::new().listen(), self.now() + time);
    }
}
