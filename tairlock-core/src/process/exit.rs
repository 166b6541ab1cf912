//! [`ExitBarrier`]: keeps a program alive until the releases of its dropped guards are complete.
//!
//! `main` drops a guard and returns, and the process ends before the lease worker has sent the
//! release. The drop must not block, so the process waits in a handler of `atexit`. A thread that
//! has dropped a guard also waits when it ends, so that whoever joins it finds the lock free.
//!
//! Thread-locals may be gone at that point, and a panic would abort the process. So the wait
//! logs nothing, and holds no part of the client that it could be the last to drop.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    time::Duration,
};

use event_listener::Event;

use super::{ForkDetector, PerProcess};
use crate::time::{self, Timestamp};

/// The longest time for which a request delays an exit, however long the response timeout is.
const MAX_DELAY: Duration = Duration::from_secs(5);

static OF_PROCESS: OnceLock<ProcessExit> = OnceLock::new();

thread_local! {
    static OF_THREAD: ThreadExit = const { ThreadExit(RefCell::new(Vec::new())) };
}

/// The requests of one client that have no caller any more, and that an exit waits for.
#[derive(Debug)]
pub struct ExitBarrier {
    limit: Duration,
    delays: Mutex<Delays>,
    progress: Event,
    fork: ForkDetector,
}

#[derive(Debug, Default)]
struct Delays {
    count: u64,
    /// Each request has its own deadline, so the waits of several threads and clients do not add up.
    deadlines: BTreeMap<u64, Timestamp>,
}

/// Delays an exit until it is dropped, or until its deadline.
#[derive(Debug)]
#[must_use = "the program may end when this is dropped"]
pub(crate) struct ExitDelay {
    barrier: Arc<ExitBarrier>,
    number: u64,
}

impl ExitBarrier {
    /// Whether the end of the process waits by itself. Windows runs no handler at `process::exit`.
    pub const STOPS_PROCESS: bool = cfg!(unix);

    /// Creates the barrier of a client, at which the calling thread and the process wait when they end.
    pub(crate) fn new(response_timeout: Duration) -> Arc<Self> {
        let barrier = Arc::new(Self {
            limit: response_timeout.saturating_mul(2).min(MAX_DELAY),
            delays: Mutex::default(),
            progress: Event::new(),
            fork: ForkDetector::default(),
        });
        barrier.enlist_thread();
        ProcessExit::enlist(&barrier);
        barrier
    }

    /// Registers a request that the calling thread leaves to the background at `now`.
    pub(crate) fn delay(self: &Arc<Self>, now: Timestamp) -> ExitDelay {
        self.enlist_thread();
        self.delay_process(now)
    }

    /// As [`Self::delay`], for a request that keeps no lock busy, so that the calling thread may end.
    pub(crate) fn delay_process(self: &Arc<Self>, now: Timestamp) -> ExitDelay {
        let mut delays = self.lock();
        delays.count += 1;
        let number = delays.count;
        delays.deadlines.insert(number, now + self.limit);
        ExitDelay { barrier: Arc::clone(self), number }
    }

    /// Blocks until the present requests are complete or overdue. Later ones do not count, because
    /// other threads may go on using the client.
    pub fn wait(&self) {
        // A forked process has no lease worker, and may have inherited a locked mutex.
        if self.fork.is_forked() {
            return;
        }
        let last = self.lock().count;
        loop {
            let progress = self.progress.listen();
            match self.deadline_up_to(last) {
                Some(deadline) if time::now() < deadline => time::wait(progress, deadline),
                _ => return,
            }
        }
    }

    fn deadline_up_to(&self, last: u64) -> Option<Timestamp> {
        self.lock().deadlines.range(..=last).next_back().map(|(_, deadline)| *deadline)
    }

    fn enlist_thread(self: &Arc<Self>) {
        // Windows runs destructors under its loader lock, and starts no thread meanwhile.
        if cfg!(windows) {
            return;
        }
        _ = OF_THREAD.try_with(|exit| {
            let mut barriers = exit.0.borrow_mut();
            if !barriers.iter().any(|known| known.as_ptr() == Arc::as_ptr(self)) {
                barriers.retain(|known| known.strong_count() > 0);
                barriers.push(Arc::downgrade(self));
            }
        });
    }

    fn lock(&self) -> MutexGuard<'_, Delays> {
        self.delays.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ExitDelay {
    fn drop(&mut self) {
        self.barrier.lock().deadlines.remove(&self.number);
        self.barrier.progress.notify(usize::MAX);
    }
}

/// The barriers at which a thread waits when it ends.
struct ThreadExit(RefCell<Vec<Weak<ExitBarrier>>>);

impl Drop for ThreadExit {
    fn drop(&mut self) {
        self.0.get_mut().iter().filter_map(Weak::upgrade).for_each(|barrier| barrier.wait());
    }
}

/// The barriers at which a process waits when it ends.
#[derive(Default)]
struct ProcessExit {
    /// A forked process has a list of its own. Otherwise one thread builds a client and locks the
    /// mutex, another one forks, and the child waits for that mutex for ever.
    barriers: PerProcess<Mutex<Vec<Weak<ExitBarrier>>>>,
}

impl ProcessExit {
    fn enlist(barrier: &Arc<ExitBarrier>) {
        let first = OF_PROCESS.get_or_init(|| {
            #[cfg(unix)]
            super::at_exit::register(Self::wait);
            Self::default()
        });
        let mut barriers = first.lock();
        barriers.retain(|known| known.strong_count() > 0);
        barriers.push(Arc::downgrade(barrier));
    }

    #[cfg(unix)]
    extern "C" fn wait() {
        let barriers = OF_PROCESS.get().map(|first| first.lock().clone()).unwrap_or_default();
        barriers.iter().filter_map(Weak::upgrade).for_each(|barrier| barrier.wait());
    }

    /// Locks the list of the calling process.
    fn lock(&self) -> MutexGuard<'_, Vec<Weak<ExitBarrier>>> {
        self.barriers.own().lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn exit_waits_only_for_earlier_requests_that_are_pending() {
        let (barrier, now) = (ExitBarrier::new(SECOND), Timestamp::default());
        assert_eq!(barrier.deadline_up_to(u64::MAX), None);
        let [first, second, _later] = [0, 1, 2].map(|n| barrier.delay(now + SECOND * n));
        assert_eq!(barrier.deadline_up_to(2), Some(now + SECOND * 3));
        drop(second);
        assert_eq!(barrier.deadline_up_to(2), Some(now + SECOND * 2));
        drop(first);
        assert_eq!(barrier.deadline_up_to(2), None);
    }

    #[test]
    fn long_response_timeout_delays_an_exit_for_five_seconds() {
        assert_eq!(ExitBarrier::new(Duration::MAX).limit, SECOND * 5);
    }

    #[test]
    fn request_that_never_ends_is_awaited_until_its_deadline() {
        let (barrier, began) = (ExitBarrier::new(SECOND / 100), time::now());
        let _delay = barrier.delay(began);
        barrier.wait();
        assert!(time::now() >= began + SECOND / 50);
    }

    #[test]
    #[cfg(unix)]
    fn forked_process_waits_for_its_own_requests_only() {
        let (barrier, began) = (ExitBarrier::new(SECOND), time::now());
        let _of_parent = barrier.delay(began + SECOND * 86_400);
        let locked = OF_PROCESS.get().expect("a barrier").lock();
        let fork::Fork::Parent(child) = fork::fork().expect("a process") else {
            let _own = ExitBarrier::new(SECOND / 10).delay(began);
            OF_THREAD.with(|exit| exit.0.take());
            std::process::exit(0);
        };
        drop(locked);
        assert_eq!(fork::waitpid(child).expect("a status"), 0);
        assert!(time::now() >= began + SECOND / 5);
    }

    #[test]
    #[cfg(not(windows))]
    fn thread_forgets_clients_that_have_ended() {
        (0..100).for_each(|_| drop(ExitBarrier::new(SECOND)));
        assert_eq!(OF_THREAD.with(|exit| exit.0.borrow().len()), 1);
    }
}
