//! The lease worker of one client: the background thread that drives its lease manager.

use std::{
    convert::Infallible,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use event_listener::{Event, EventListener};
use tairlock_core::{
    client::state::ClientState,
    lease::expiry::Timers,
    op::{Op, Response},
    proto::{self, LeaseChannel, LeaseManager, RequestId, StateMachine},
    sync::lock_ignoring_poison,
    telemetry::{describe, log_worker_restart},
    time::Clock,
};

use crate::{
    BackendError, BackendErrorKind,
    backend::SharedConnection,
    driver::{
        self, Transport,
        listener::Listener,
        send_workers::{Lane, SendWorkers},
    },
};

/// The pause before the worker continues after a panic.
const RESTART_PAUSE: Duration = Duration::from_millis(10);

/// Renews every lease of a client and completes its releases, on a thread of its own.
///
/// A release is never bound to the connection that carried the grant (`Infallible`): a grant whose reply is missing has
/// cost its connection.
pub(crate) struct LeaseWorker {
    manager: Mutex<LeaseManager<Infallible>>,
    clock: Clock,
    connection: SharedConnection,
    send_workers: Arc<SendWorkers>,
    this: Weak<Self>,
    /// Notified when the manager has something to do earlier than it announced.
    wake: Arc<Event>,
    /// Notified when the manager has nothing to do for now, for callers that wait until it is idle.
    progress: Event,
    /// Whether there is a thread. Changed only while the manager is locked.
    is_running: AtomicBool,
}

impl LeaseWorker {
    pub(crate) fn new(
        connection: SharedConnection,
        confirm: Option<SharedConnection>,
        listener: Option<Arc<Listener>>,
        state: &ClientState,
    ) -> Arc<Self> {
        describe();
        let clock = state.clock.clone();
        let nodes = Arc::clone(&connection);
        let watched = listener.as_ref().map(|listener| Arc::clone(listener.watched_keys()));
        let wake = Arc::clone(state.keys.wake_worker());
        let manager = LeaseManager::new(state.timeouts.response)
            .with_fence_retention(state.fence_retention)
            .with_nodes(move |key| nodes.node_of(key))
            .with_timers(Timers { clock: clock.clone(), ..Timers::default() })
            .with_keys(Arc::clone(&state.keys))
            .with_watches(watched);
        Arc::new_cyclic(|this| Self {
            manager: Mutex::new(manager),
            send_workers: SendWorkers::new(
                Arc::clone(&connection),
                confirm,
                listener,
                clock.clone(),
            ),
            clock,
            connection,
            this: Weak::clone(this),
            wake,
            progress: Event::new(),
            is_running: AtomicBool::new(false),
        })
    }

    /// Applies `change` to the manager, and starts or wakes the thread if the manager now has something to do earlier.
    pub(crate) fn with_manager<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut LeaseManager<Infallible>) -> T,
    ) -> T {
        let mut manager = lock_ignoring_poison(&self.manager);
        let output = change(&mut manager);
        let needs_wakeup = manager.needs_wakeup();
        let start = !manager.is_idle() && !self.is_running.swap(true, Ordering::Relaxed);
        let notices = manager.take_notices();
        drop(manager);
        if start {
            // Without a thread, the next change tries again. Until then a lease ends with its TTL.
            _ = self.start();
        } else if needs_wakeup {
            self.wake.notify(1);
        }
        notices.deliver();
        self.clock.run_background();
        output
    }

    /// Starts the thread, unless it runs. Call it before an acquire: a lease without the thread is not renewed.
    pub(crate) fn ensure_running(self: &Arc<Self>) -> Result<(), BackendError> {
        if self.is_running() {
            return Ok(());
        }
        let manager = lock_ignoring_poison(&self.manager);
        let is_running = self.is_running.swap(true, Ordering::Relaxed);
        drop(manager);
        if is_running { Ok(()) } else { self.start() }
    }

    /// Returns whether there is a thread. Without one, nothing is renewed.
    pub(crate) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Relaxed)
    }

    /// Waits until every release is complete, for at most `timeout`. Returns whether it is.
    pub(crate) fn wait_idle(&self, timeout: Duration) -> bool {
        let deadline = self.clock.now() + timeout;
        loop {
            let progress = self.progress.listen();
            if lock_ignoring_poison(&self.manager).is_idle() {
                return true;
            }
            if self.clock.now() >= deadline {
                return false;
            }
            self.clock.wait(progress, deadline);
        }
    }

    /// Releases every lease. The thread ends afterwards.
    pub(crate) fn close(self: &Arc<Self>) {
        self.with_manager(|manager| manager.close(self.clock.now()));
    }

    fn start(self: &Arc<Self>) -> Result<(), BackendError> {
        let (worker, activity) = (Arc::clone(self), self.clock.begin_background());
        let thread = thread::Builder::new().name("tairlock-lease".into());
        thread.spawn(move || activity.run(|| worker.run())).map(drop).map_err(|error| {
            let _manager = lock_ignoring_poison(&self.manager);
            self.is_running.store(false, Ordering::Relaxed);
            let text = format!(
                "cannot renew leases: the operating system provides no thread ({error}); raise its limit"
            );
            BackendError::new(BackendErrorKind::Config, text)
        })
    }

    fn run(&self) {
        loop {
            let notified = self.wake.listen();
            let driving = AssertUnwindSafe(|| {
                driver::drive(&self.manager, self, Some(notified), &self.clock)
            });
            if catch_unwind(driving).is_err() {
                lock_ignoring_poison(&self.manager).interrupt(self.clock.now());
                log_worker_restart();
                self.clock.wait(Event::new().listen(), self.clock.now() + RESTART_PAUSE);
                continue;
            }
            let manager = lock_ignoring_poison(&self.manager);
            // A guard may have registered or released a lease since the manager was done.
            if manager.is_idle() {
                self.is_running.store(false, Ordering::Relaxed);
                break;
            }
        }
        self.on_idle();
    }
}

impl Transport<LeaseChannel<Infallible>> for LeaseWorker {
    fn send(
        &self,
        channel: LeaseChannel<Infallible>,
        op: &Op,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        if channel == LeaseChannel::Tracking {
            // Here, a silent listener would delay the renewals.
            let text = "the operating system provides no thread for the listener";
            return Err(BackendError::new(BackendErrorKind::Config, text));
        }
        self.connection.execute(op, timeout)
    }

    fn send_detached(
        &self,
        id: RequestId,
        channel: &LeaseChannel<Infallible>,
        op: &Op,
        timeout: Duration,
    ) -> bool {
        let lane = match (op, channel) {
            (Op::Confirmed(_), _) if self.send_workers.can_confirm() => Lane::Confirm,
            (_, LeaseChannel::Tracking) => Lane::Tracking,
            (_, LeaseChannel::Node(Some(node))) => Lane::Node(node.clone()),
            _ => return false,
        };
        let Some(worker) = self.this.upgrade() else { return false };
        let on_reply = move |reply| {
            let now = worker.clock.now();
            worker.with_manager(|manager| manager.handle(proto::Event::Reply(id, reply), now));
        };
        self.send_workers.send(lane, op.clone(), timeout, Box::new(on_reply))
    }

    fn listen(&self) -> EventListener {
        self.wake.listen()
    }

    fn pending_event(&self) -> Option<proto::Event> {
        None
    }

    fn on_idle(&self) {
        let notices = lock_ignoring_poison(&self.manager).take_notices();
        notices.deliver();
        self.progress.notify(usize::MAX);
    }
}

impl fmt::Debug for LeaseWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseWorker").field("connection", &self.connection).finish_non_exhaustive()
    }
}
