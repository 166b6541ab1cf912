//! The tasks and timers of a world. The seed chooses among the tasks that are ready.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    pin::{Pin, pin},
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use tokio::{runtime::Builder, sync::oneshot};

use super::{capacity, events, faults, server};
use crate::random::Random;

/// More polls than this at one instant are a busy loop.
const MOST_POLLS_AT_ONCE: u32 = 200_000;
/// A run that takes longer than this waits for something that never happens, while leases are renewed.
const LONGEST_RUN: Duration = Duration::from_secs(86_400);

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static LAST_ID: Cell<u64> = const { Cell::new(0) };
    static RANDOM: RefCell<Random> = const { RefCell::new(Random::new(0)) };
    static TASKS: RefCell<BTreeMap<u64, Task>> = const { RefCell::new(BTreeMap::new()) };
    static READY: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
    static TIMERS: RefCell<BTreeMap<(Duration, u64), Waker>> = const { RefCell::new(BTreeMap::new()) };
}

struct Task {
    future: Pin<Box<dyn Future<Output = ()>>>,
    waker: Waker,
}

struct TaskId(u64);

impl Wake for TaskId {
    fn wake(self: Arc<Self>) {
        READY.with_borrow_mut(|ready| {
            if !ready.contains(&self.0) {
                ready.push(self.0);
            }
        });
    }
}

/// Runs `main` in a new world without faults, and then drops all other tasks. Equal seeds give equal runs.
///
/// # Panics
/// If a task panics or spins, or if `main` never ends.
pub fn simulate<T: 'static>(seed: u64, main: impl Future<Output = T> + 'static) -> T {
    // `on_cancel = finish` hands its call to the runtime of the program.
    let runtime = Builder::new_current_thread().build().expect("a runtime");
    let (_context, _world) = (runtime.enter(), World::new(seed));
    let output = Rc::new(Cell::new(None));
    let written = Rc::clone(&output);
    detach(async move { written.set(Some(main.await)) });
    let mut polls = 0;
    loop {
        if let Some(output) = output.take() {
            return output;
        }
        if READY.with_borrow(Vec::is_empty) && runtime.metrics().num_alive_tasks() > 0 {
            runtime.block_on(tokio::task::yield_now());
        }
        let before = now();
        if !poll_one() {
            let timer = TIMERS.with_borrow_mut(BTreeMap::pop_first);
            let ((at, _), waker) = timer.unwrap_or_else(|| panic!("seed {seed} waits for ever"));
            assert!(at < LONGEST_RUN, "seed {seed} does not end");
            NOW.set(at.max(before));
            waker.wake();
        }
        polls = if now() == before { polls + 1 } else { 0 };
        assert!(polls < MOST_POLLS_AT_ONCE, "seed {seed} spins at {before:?}");
    }
}

/// Polls one task, and returns whether any was ready.
fn poll_one() -> bool {
    let id = READY.with_borrow_mut(|ready| {
        (!ready.is_empty()).then(|| ready.swap_remove(random(|it| it.below(ready.len()))))
    });
    let Some(id) = id else { return false };
    if let Some(mut task) = TASKS.with_borrow_mut(|tasks| tasks.remove(&id))
        && task.future.as_mut().poll(&mut Context::from_waker(&task.waker)).is_pending()
    {
        TASKS.with_borrow_mut(|tasks| tasks.insert(id, task));
    }
    true
}

/// The state of this thread during a run. Its drop leaves nothing for the next run.
struct World;

impl World {
    fn new(seed: u64) -> Self {
        NOW.set(Duration::ZERO);
        // A test that draws from `Random::new(seed)` gets other numbers.
        RANDOM.set(Random::new(!seed));
        READY.take();
        Self
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // The drop of a guard or a call may start a task.
        loop {
            server::reset();
            events::reset();
            faults::reset();
            capacity::reset();
            if TASKS.take().is_empty() {
                break;
            }
        }
        TIMERS.take();
    }
}

/// Returns the true time since the start of the run.
#[must_use]
pub fn now() -> Duration {
    NOW.get()
}

/// Draws from the random numbers of the run.
pub fn random<T>(draw: impl FnOnce(&mut Random) -> T) -> T {
    RANDOM.with_borrow_mut(draw)
}

pub(super) fn next_id() -> u64 {
    LAST_ID.replace(LAST_ID.get() + 1)
}

pub(super) fn detach(future: impl Future<Output = ()> + 'static) {
    let id = next_id();
    let task = Task { future: Box::pin(future), waker: Arc::new(TaskId(id)).into() };
    task.waker.wake_by_ref();
    TASKS.with_borrow_mut(|tasks| tasks.insert(id, task));
}

/// Starts a task that belongs to no machine. The returned future gives its output, and can be dropped without effect.
pub fn spawn<F: Future + 'static>(future: F) -> impl Future<Output = F::Output> + use<F> {
    let (sender, receiver) = oneshot::channel();
    detach(async move { _ = sender.send(future.await) });
    async { receiver.await.expect("a task lives as long as its world") }
}

/// Lets `time` pass in which no other task is polled, as on a starved processor.
pub fn compute(time: Duration) {
    NOW.set(now() + time);
}

/// Sleeps for `time` of true time.
pub fn sleep(time: Duration) -> impl Future<Output = ()> + Send + Sync + Unpin {
    sleep_until(now().saturating_add(time))
}

/// Sleeps until [`now`] has reached `at`.
pub fn sleep_until(at: Duration) -> impl Future<Output = ()> + Send + Sync + Unpin {
    Timer(at, next_id())
}

/// Waits for `future` for at most `limit`, and then drops it.
pub async fn timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    let (mut future, mut over) = (pin!(future), sleep(limit));
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => Pin::new(&mut over).poll(cx).map(|()| None),
    })
    .await
}

struct Timer(Duration, u64);

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if now() >= self.0 {
            return Poll::Ready(());
        }
        TIMERS.with_borrow_mut(|timers| timers.insert((self.0, self.1), cx.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        _ = TIMERS.try_with(|timers| timers.borrow_mut().remove(&(self.0, self.1)));
    }
}
