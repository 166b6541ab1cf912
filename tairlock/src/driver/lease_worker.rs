//! The lease worker of one client: the background task that drives its lease manager.

use std::{
    fmt,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use event_listener::{Event, EventListener};
use futures_util::{
    FutureExt,
    future::{Either, select},
};
use tairlock_core::{
    client::invalidations::no_listener,
    client::state::ClientState,
    lease::expiry::Timers,
    op::{Op, Response},
    proto::{LeaseChannel, LeaseManager},
    sync::lock_ignoring_poison,
    telemetry::{describe, log_worker_restart},
    time::Clock,
};

use crate::{
    BackendError,
    backend::{self, Backend, ConnectionRole, SharedConnection},
    driver::{
        self, Transport,
        listener::Listener,
        tracked::{Tracked, spawn_tracked},
    },
    runtime::{BoxFuture, Runtime, ensure_background},
};

/// The pause before the worker continues after a panic.
const RESTART_PAUSE: Duration = Duration::from_millis(10);

/// Renews every lease of a client and completes its releases, on the background thread.
pub(crate) struct LeaseWorker {
    manager: Mutex<LeaseManager<SharedConnection>>,
    clock: Clock,
    backend: Arc<dyn Backend>,
    /// `None` if the client has none. Then no lease is watched.
    listener: Option<Arc<Listener>>,
    /// Notified when the manager has something to do earlier than it announced.
    wake: Arc<Event>,
    /// Notified when the manager has nothing to do for now, for callers that wait until it is idle.
    progress: Event,
    /// Whether there is a task. Changed only while the manager is locked.
    is_running: AtomicBool,
}

impl LeaseWorker {
    pub(crate) fn new(
        backend: Arc<dyn Backend>,
        listener: Option<Arc<Listener>>,
        state: &ClientState,
    ) -> Arc<Self> {
        describe();
        let clock = state.clock.clone();
        let nodes = Arc::clone(&backend);
        let sleep_until = |at| Some(Runtime::current()?.sleep_until(at));
        let timers = Timers { sleep_until, clock: clock.clone() };
        let watched = listener.as_ref().map(|listener| Arc::clone(listener.watched_keys()));
        let wake = Arc::clone(state.keys.wake_worker());
        let manager = LeaseManager::new(state.timeouts.response)
            .with_fence_retention(state.fence_retention)
            .with_nodes(move |key| nodes.node_of(key))
            .with_timers(timers)
            .with_keys(Arc::clone(&state.keys))
            .with_watches(watched);
        Arc::new(Self {
            manager: Mutex::new(manager),
            clock,
            backend,
            listener,
            wake,
            progress: Event::new(),
            is_running: AtomicBool::new(false),
        })
    }

    /// Starts the background thread, unless it runs. Without it, no lease is renewed.
    pub(crate) fn ensure_running(self: &Arc<Self>) -> Result<(), BackendError> {
        ensure_background()?;
        // It also releases the lock of a caller whose future is polled once, and never again.
        if !self.is_running.load(Ordering::Relaxed)
            && !self.is_running.swap(true, Ordering::Relaxed)
        {
            self.start();
        }
        Ok(())
    }

    fn start(self: &Arc<Self>) {
        let worker = Arc::clone(self);
        spawn_tracked(&self.clock, async move { worker.run().await });
    }

    /// Applies `change` to the manager, and starts or wakes the task if the manager now has something to do earlier.
    pub(crate) fn with_manager<T>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut LeaseManager<SharedConnection>) -> T,
    ) -> T {
        let mut manager = lock_ignoring_poison(&self.manager);
        let output = change(&mut manager);
        let needs_wakeup = manager.needs_wakeup();
        let start = !manager.is_idle() && !self.is_running.swap(true, Ordering::Relaxed);
        let notices = manager.take_notices();
        drop(manager);
        if start {
            self.start();
        } else if needs_wakeup {
            self.wake.notify(1);
        }
        notices.deliver();
        self.clock.run_background();
        output
    }

    async fn run(&self) {
        if let Some(runtime) = Runtime::current() {
            loop {
                let notified = self.listen();
                let driving = driver::drive(&self.manager, self, notified, (runtime, &self.clock));
                if AssertUnwindSafe(driving).catch_unwind().await.is_err() {
                    lock_ignoring_poison(&self.manager).interrupt(self.clock.now());
                    log_worker_restart();
                    let restart_at = self.clock.now() + RESTART_PAUSE;
                    runtime.sleep_until_on(&self.clock, restart_at).await;
                    continue;
                }
                let manager = lock_ignoring_poison(&self.manager);
                // A guard may have registered or released a lease since the manager was done.
                if manager.is_idle() {
                    self.is_running.store(false, Ordering::Relaxed);
                    break;
                }
            }
        }
        self.on_idle();
    }

    /// Waits until every release is complete, for at most `timeout`. Returns whether it is.
    pub(crate) async fn wait_idle(&self, runtime: Runtime, timeout: Duration) -> bool {
        let idle = async {
            loop {
                let progress = self.progress.listen();
                if lock_ignoring_poison(&self.manager).is_idle() {
                    return;
                }
                progress.await;
            }
        };
        let over = pin!(runtime.sleep_past(&self.clock, self.clock.now() + timeout));
        let idle = pin!(idle);
        let first = Tracked::new(&self.clock, select(idle, over)).await;
        matches!(first, Either::Left(_))
    }

    /// Releases every lease. The task ends afterwards.
    pub(crate) fn close(self: &Arc<Self>) {
        self.with_manager(|manager| manager.close(self.clock.now()));
    }
}

impl Transport<LeaseChannel<SharedConnection>> for LeaseWorker {
    fn send(
        &self,
        channel: LeaseChannel<SharedConnection>,
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        Box::pin(async move {
            match channel {
                LeaseChannel::Acquire(connection) => connection.execute(&op, timeout).await,
                LeaseChannel::Tracking => match &self.listener {
                    Some(listener) => listener.send(&op, timeout).await,
                    None => Err(no_listener()),
                },
                LeaseChannel::Node(_) => {
                    let role = ConnectionRole::Background;
                    backend::execute(&*self.backend, role, &op, timeout).await
                }
            }
        })
    }

    fn listen(&self) -> Option<EventListener> {
        Some(self.wake.listen())
    }

    fn on_idle(&self) {
        let notices = lock_ignoring_poison(&self.manager).take_notices();
        notices.deliver();
        self.progress.notify(usize::MAX);
    }
}

impl fmt::Debug for LeaseWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseWorker").field("backend", &self.backend).finish_non_exhaustive()
    }
}
