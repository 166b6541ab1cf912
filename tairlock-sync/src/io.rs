//! [`BlockingIo`]: the timers and tasks of the core's async functions, made of threads and without a runtime.

use std::{
    cell::Cell,
    collections::VecDeque,
    fmt,
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    thread,
    time::Duration,
};

use event_listener::Event;
use tairlock_core::{
    driver::{BoxFuture, Io},
    sync::lock_ignoring_poison,
    time::{self, Clock, Sleep, Timestamp},
};

/// The time for which a thread waits for another task before it ends. Starting one takes longer than a round trip on
/// loopback.
const LINGER: Duration = Duration::from_millis(500);

thread_local! {
    /// The earliest end of the sleeps that the current poll has found pending.
    static WAKEUP_AT: Cell<Timestamp> = const { Cell::new(Timestamp::NEVER) };
    /// Whether this thread is the client's own, and not a caller's.
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
    /// The waker of the last call on this thread, which saves the next one an allocation.
    static SIGNAL: Cell<Option<(Arc<Signal>, Waker)>> = const { Cell::new(None) };
}

/// Wakes a thread in [`block_on`].
#[derive(Default)]
struct Signal {
    is_woken: AtomicBool,
    event: Event,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.event.notify(usize::MAX);
    }
}

/// Runs `future` to its end on this thread, which rests on `clock` while the future is pending.
///
/// A poll may call this again, for example if it drops a guard. The inner call has a waker and a timer of its own.
pub(crate) fn block_on<F: Future>(clock: &Clock, future: F) -> F::Output {
    let (signal, waker) = SIGNAL.try_with(Cell::take).ok().flatten().unwrap_or_else(|| {
        let signal = Arc::<Signal>::default();
        (Arc::clone(&signal), signal.into())
    });
    let (mut future, outer) = (pin!(future), WAKEUP_AT.get());
    let output = loop {
        WAKEUP_AT.set(Timestamp::NEVER);
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            break output;
        }
        // The listener comes first, so that a wake after the check is not missed.
        let woken = signal.event.listen();
        if signal.is_woken.swap(false, Ordering::SeqCst) {
            thread::yield_now();
        } else {
            clock.wait(woken, WAKEUP_AT.get());
            signal.is_woken.swap(false, Ordering::SeqCst);
        }
    };
    WAKEUP_AT.set(outer);
    _ = SIGNAL.try_with(|kept| kept.set(Some((signal, waker))));
    output
}

/// The timers and threads of one client.
#[derive(Default)]
pub(crate) struct BlockingIo(Arc<Threads>);

/// The threads that run short tasks. There is one for each task under way.
#[derive(Default)]
struct Threads {
    state: Mutex<Waiting>,
    task_added: Condvar,
}

#[derive(Default)]
struct Waiting {
    tasks: VecDeque<BoxFuture<'static, ()>>,
    threads: usize,
}

impl Threads {
    fn work(&self) {
        IS_BACKGROUND.set(true);
        while let Some(task) = self.next_task() {
            // The tasks behind one that panics count on this thread.
            _ = catch_unwind(AssertUnwindSafe(|| block_on(&Clock::system(), task)));
            lock_ignoring_poison(&self.state).threads += 1;
        }
    }

    fn next_task(&self) -> Option<BoxFuture<'static, ()>> {
        let state = lock_ignoring_poison(&self.state);
        let waited = self.task_added.wait_timeout_while(state, LINGER, |it| it.tasks.is_empty());
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.threads -= 1;
        state.tasks.pop_front()
    }
}

impl Io for BlockingIo {
    fn may_block(&self) -> bool {
        !IS_BACKGROUND.get()
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        Box::pin(poll_fn(move |_| {
            if time::now() >= at {
                return Poll::Ready(());
            }
            WAKEUP_AT.set(WAKEUP_AT.get().min(at));
            Poll::Pending
        }))
    }

    fn spawn_background(&self, task: BoxFuture<'static, ()>) {
        let mut state = lock_ignoring_poison(&self.0.state);
        if state.threads == state.tasks.len() {
            let (threads, thread) = (Arc::clone(&self.0), thread::Builder::new());
            if thread.name("tairlock-send".into()).spawn(move || threads.work()).is_err() {
                drop(state);
                // The operating system provides no thread. A late renewal is better than none.
                return block_on(&Clock::system(), task);
            }
            state.threads += 1;
        }
        state.tasks.push_back(task);
        drop(state);
        self.0.task_added.notify_one();
    }
}

impl fmt::Debug for BlockingIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BlockingIo")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn nested_call_keeps_the_timer_of_the_outer_one() {
        let (done, finished) = mpsc::channel();
        thread::spawn(move || {
            let (io, clock) = (BlockingIo::default(), Clock::system());
            let mut sleep = io.sleep_until(time::now() + Duration::from_millis(200));
            let outer = poll_fn(|cx| {
                let slept = sleep.as_mut().poll(cx);
                block_on(&clock, async {});
                slept
            });
            block_on(&clock, outer);
            done.send(())
        });
        finished.recv_timeout(Duration::from_secs(10)).expect("the outer sleep ends");
    }

    #[test]
    fn blocked_task_delays_no_other() {
        let (io, (done, finished)) = (BlockingIo::default(), mpsc::channel());
        // The second round finds the threads of the first.
        for count in [3, 5] {
            let all = Arc::new(Barrier::new(count));
            for _ in 0..count {
                let (all, done) = (Arc::clone(&all), done.clone());
                io.spawn_background(Box::pin(async move { _ = done.send(all.wait()) }));
            }
            for _ in 0..count {
                finished.recv_timeout(Duration::from_secs(10)).expect("all run at once");
            }
        }
    }
}
