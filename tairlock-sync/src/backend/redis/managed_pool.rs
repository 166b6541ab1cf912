//! Connections of the client's own: a pool for commands, and a single one for the background.

use std::{
    convert::Infallible,
    fmt,
    ops::DerefMut,
    panic::catch_unwind,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::{Duration, Instant},
};

use once_cell::sync::OnceCell;
use r2d2::{ManageConnection, NopErrorHandler, Pool, PooledConnection};
use scheduled_thread_pool::{OnPoolDropBehavior, ScheduledThreadPool};
use tairlock_core::{
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, Response},
    sync::lock_ignoring_poison,
};

use super::{
    connector::{CallOptions, ConnectionSlot, Connector},
    substitute::Substitute,
};
use crate::{
    BackendError, BackendErrorKind, Confirm,
    backend::{Connection, PendingReply, SharedConnection, Started},
};

/// The time after which an idle connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The manager of slots, which cost nothing to make. The caller that checks a slot out opens its connection.
///
/// If this manager connected, r2d2 would do it on threads of its own. A refused password, or a server that is away, would
/// show as a checkout that timed out, while those threads retry for ever; and a waiter would not be woken when a broken
/// connection leaves the pool. Opened by the caller, a connection fails at once with the cause, and no connect is tried
/// that no caller waits for. `docs/design/pool.md` compares both.
struct SlotManager;

impl ManageConnection for SlotManager {
    type Connection = ConnectionSlot;
    type Error = Infallible;

    fn connect(&self) -> Result<ConnectionSlot, Infallible> {
        Ok(ConnectionSlot::default())
    }

    fn is_valid(&self, _: &mut ConnectionSlot) -> Result<(), Infallible> {
        Ok(())
    }

    fn has_broken(&self, _: &mut ConnectionSlot) -> bool {
        false
    }
}

/// A slot that is checked out.
type Slot = PooledConnection<SlotManager>;

/// The pool for commands. Connections are opened on demand, and the last used is used first.
pub(crate) struct ManagedPool {
    /// Created when it is first used, because it needs a thread.
    pool: OnceCell<Pool<SlotManager>>,
    size: u32,
    connector: Arc<Connector>,
    /// The way of a slot from a caller to the background, if that waits for one. A busy caller would take it again first.
    lent: (mpsc::SyncSender<Slot>, Mutex<mpsc::Receiver<Slot>>),
}

impl ManagedPool {
    pub(crate) fn new(connector: Arc<Connector>, size: u32) -> Self {
        let (sender, receiver) = mpsc::sync_channel(0);
        Self { pool: OnceCell::new(), size, connector, lent: (sender, Mutex::new(receiver)) }
    }

    fn pool(&self) -> Result<&Pool<SlotManager>, BackendError> {
        self.pool.get_or_try_init(|| {
            let no_thread = || {
                let text = "cannot create the pool of connections: the operating system provides no thread; \
                            raise its limit";
                BackendError::new(BackendErrorKind::Config, text)
            };
            // The thread pool panics without a thread, which would end a program that aborts on panics.
            thread::Builder::new().spawn(|| ()).map_err(|_| no_thread())?;
            let size = self.size;
            catch_unwind(move || Self::create(size)).map_err(|_| no_thread())
        })
    }

    fn create(size: u32) -> Pool<SlotManager> {
        // One thread makes slots and closes idle connections, and ends with the pool. The three of r2d2 would stay for
        // half a minute.
        let threads = ScheduledThreadPool::builder()
            .num_threads(1)
            .thread_name_pattern("tairlock-pool")
            .on_drop_behavior(OnPoolDropBehavior::DiscardPendingScheduled)
            .build();
        Pool::builder()
            .max_size(size)
            .min_idle(Some(0))
            .test_on_check_out(false)
            .idle_timeout(Some(IDLE_TIMEOUT))
            .max_lifetime(None)
            .error_handler(Box::new(NopErrorHandler))
            .thread_pool(Arc::new(threads))
            .build_unchecked(SlotManager)
    }

    /// Checks a slot out, after waiting for a free one for at most `timeout`.
    fn slot(&self, timeout: Duration) -> Result<Slot, BackendError> {
        let is_exhausted = || {
            let size = self.size;
            let text = format!(
                "none of the pool's {size} connections was free within {timeout:?}; raise `pool_size`"
            );
            BackendError::new(BackendErrorKind::Unreachable, text)
        };
        // In an outage, all connections are taken by callers that try to connect.
        let error = |_| self.connector.backoff.outage().unwrap_or_else(is_exhausted);
        let slot = self.pool()?.get_timeout(timeout).map_err(error)?;
        // A slot whose connection was refused is the last used. It would hide the open ones for as long as the server refuses.
        Ok(if slot.has_connection() { slot } else { self.idle_slot().unwrap_or(slot) })
    }

    /// Checks an idle slot out that has a connection.
    fn idle_slot(&self) -> Option<Slot> {
        let (pool, mut empty) = (self.pool.get()?, Vec::new());
        loop {
            let slot = pool.try_get()?;
            if slot.has_connection() {
                return Some(slot);
            }
            empty.push(slot);
        }
    }

    /// Checks an idle slot out whose connection needs no check.
    fn idle_open_slot(&self) -> Option<Slot> {
        self.idle_slot().filter(|slot| self.connector.is_open(slot))
    }

    /// Returns the next slot with a connection that a caller is done with, within `timeout`.
    fn lent_slot(&self, timeout: Duration) -> Option<Slot> {
        let state = self.pool.get()?.state();
        if state.idle_connections == state.connections {
            return self.idle_slot();
        }
        let lent = self.lent.1.try_lock().ok()?.recv_timeout(timeout);
        lent.ok().or_else(|| self.idle_slot())
    }

    /// Uses a slot, after waiting for a free one for at most `timeout`.
    pub(super) fn with_slot<T>(
        &self,
        timeout: Duration,
        use_slot: impl FnOnce(&mut ConnectionSlot) -> Result<T, BackendError>,
    ) -> Result<T, BackendError> {
        let mut slot = self.slot(timeout)?;
        let output = use_slot(&mut slot);
        if slot.has_connection() {
            // Without a waiter, the slot returns to the pool.
            _ = self.lent.0.try_send(slot);
        }
        output
    }

    /// As [`Connection::execute`], with `options`.
    pub(super) fn execute_with(
        &self,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let deadline = Instant::now() + timeout;
        let options = CallOptions { awaits_backoff: true, ..options };
        self.with_slot(op.connect_timeout(timeout), |slot| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            self.connector.execute(slot, op, options, remaining)
        })
    }
}

impl Connection for ManagedPool {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        self.execute_with(op, CallOptions::default(), timeout)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let mut slot = self.idle_open_slot()?;
        Some(self.connector.execute(&mut slot, op, CallOptions::default(), timeout))
    }

    fn execute_as_substitute(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let deadline = Instant::now() + timeout;
        let mut slot =
            self.idle_slot().or_else(|| self.lent_slot(op.connect_timeout(timeout) / 4))?;
        let remaining = deadline.saturating_duration_since(Instant::now());
        Some(self.connector.execute(&mut slot, op, CallOptions::default(), remaining))
    }

    fn is_open(&self) -> bool {
        self.idle_open_slot().is_some()
    }

    fn has_idle_connection(&self) -> bool {
        self.idle_slot().is_some()
    }

    fn connect_within(&self, timeout: Duration) -> Result<(), BackendError> {
        self.with_slot(timeout, |slot| self.connector.connect_within(slot, timeout))
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.with_slot(self.connector.timeout(), |slot| self.connector.ensure_connected(slot))
    }

    fn diagnose(
        &self,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        let deadline = Instant::now() + timeout;
        self.with_slot(timeout, |slot| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            self.connector.diagnose(slot, remaining, confirm)
        })
    }

    fn start(&self, op: Op, timeout: Duration) -> Started<'_> {
        match self.slot(timeout) {
            Ok(slot) => PendingCall::start(slot, &self.connector, op, timeout),
            Err(error) => Started::Done(Err(error)),
        }
    }

    fn server_id(&self) -> Option<Box<str>> {
        self.connector.server_id()
    }
}

impl fmt::Debug for ManagedPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManagedPool")
            .field("connector", &self.connector)
            .field("size", &self.size)
            .finish()
    }
}

/// An operation that was sent, and whose reply is not read yet. Dropped before that, it closes its connection.
struct PendingCall<'a, S: DerefMut<Target = ConnectionSlot>> {
    slot: S,
    connector: &'a Connector,
    op: Op,
    /// The number of commands that were sent.
    sent: usize,
    is_finished: bool,
}

impl<'a, S: DerefMut<Target = ConnectionSlot> + 'a> PendingCall<'a, S> {
    fn start(mut slot: S, connector: &'a Connector, op: Op, timeout: Duration) -> Started<'a> {
        match connector.start(&mut slot, &op, timeout) {
            Ok(sent) => {
                Started::Pending(Box::new(Self { slot, connector, op, sent, is_finished: false }))
            }
            Err(error) => Started::Done(Err(error)),
        }
    }
}

impl<S: DerefMut<Target = ConnectionSlot>> PendingReply for PendingCall<'_, S> {
    fn wait(&mut self, deadline: Instant) -> Result<Response, BackendError> {
        self.is_finished = true;
        self.connector.finish(&mut self.slot, &self.op, self.sent, deadline)
    }
}

impl<S: DerefMut<Target = ConnectionSlot>> Drop for PendingCall<'_, S> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.slot.close();
        }
    }
}

/// A single connection, which its callers use one after the other.
pub(crate) struct SingleConnection {
    slot: Mutex<ConnectionSlot>,
    connector: Arc<Connector>,
    substitute: Substitute,
}

impl SingleConnection {
    pub(crate) fn new(connector: Arc<Connector>) -> Self {
        Self { slot: Mutex::default(), connector, substitute: Substitute::default() }
    }

    /// Uses idle connections of `pool` while this one cannot be opened: the server may be at its limit of connections.
    pub(crate) fn or_idle_of(self, pool: SharedConnection) -> Self {
        Self { substitute: Substitute(Some(pool)), ..self }
    }

    /// As [`Connection::execute`], with `options`.
    pub(super) fn execute_with(
        &self,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        self.with_slot(|slot| self.substitute.execute(&self.connector, slot, op, options, timeout))
    }

    pub(super) fn with_slot<T>(&self, use_slot: impl FnOnce(&mut ConnectionSlot) -> T) -> T {
        use_slot(&mut lock_ignoring_poison(&self.slot))
    }
}

impl Connection for SingleConnection {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        self.execute_with(op, CallOptions::default(), timeout)
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        let mut slot = self.slot.try_lock().ok()?;
        let options = CallOptions::default();
        let is_open = self.connector.is_open(&slot);
        is_open.then(|| self.connector.execute(&mut slot, op, options, timeout))
    }

    fn is_open(&self) -> bool {
        self.slot.try_lock().is_ok_and(|slot| self.connector.is_open(&slot))
    }

    fn connect_within(&self, timeout: Duration) -> Result<(), BackendError> {
        self.with_slot(|slot| self.substitute.connect(&self.connector, slot, timeout))
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.with_slot(|slot| self.connector.ensure_connected(slot))
    }

    fn start(&self, op: Op, timeout: Duration) -> Started<'_> {
        PendingCall::start(lock_ignoring_poison(&self.slot), &self.connector, op, timeout)
    }

    fn server_id(&self) -> Option<Box<str>> {
        self.connector.server_id()
    }
}

impl fmt::Debug for SingleConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SingleConnection")
            .field("connector", &self.connector)
            .finish_non_exhaustive()
    }
}
